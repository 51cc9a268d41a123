//! Bounds the work done for one session at a time.
//!
//! A hundred subscriptions can request a million log entries or as many table snapshots, and one thread
//! serves all clients.

/// The cost, in steps of the work budget, of adding one message to a session's output. For comparison, examining a log
/// entry or a snapshot row costs one step.
const WORK_STEPS_PER_MESSAGE: usize = 16;
const WORK_STEPS_PER_ROW: usize = 8;
/// The cost of parsing a log entry that a query then filters out. The cost of a message includes parsing.
const WORK_STEPS_PER_FILTERED_ENTRY: usize = 4;
/// The cost of work for a subscription is multiplied by 1 + (query length in bytes) / this value. A long query is more
/// expensive, because entries are matched against it and messages repeat it.
const QUERY_BYTES_PER_EXTRA_STEP: usize = 256;

/// The work that may still be done for a WebSocket session, in steps.
#[derive(Debug)]
pub(crate) struct WorkBudget {
    steps_left: usize,
    has_deferred_work: bool,
}

impl WorkBudget {
    /// The empty work budget of a detached session, whose work can wait in the backlog.
    pub(crate) const EMPTY: Self = Self::for_messages(0);
    /// The work budget of an attached session for each event that affects it. Enough for live traffic.
    pub(crate) const PER_EVENT: Self = Self::for_messages(32);
    /// The work budget of one pass over all backlogged sessions, and of one session's table update. It is enough to
    /// fill a resend cache, and takes a few milliseconds.
    pub(crate) const PER_BACKLOG_ROUND: Self = Self::for_messages(1_200);
    /// The budget for the messages that precede a recovery response: about as many rows as fit in a resend cache.
    pub(crate) const PER_RECOVERY: Self = Self::for_messages(8_000);

    const fn for_messages(messages: usize) -> Self {
        Self {
            steps_left: messages * WORK_STEPS_PER_MESSAGE,
            has_deferred_work: false,
        }
    }

    /// Charges for examining one item, for a subscription whose query has `query_len` bytes. Returns `false` if the
    /// budget was already spent.
    pub(crate) const fn try_charge_for_examined_item(&mut self, query_len: usize) -> bool {
        self.has_deferred_work = self.is_spent();
        self.spend(1, query_len);
        !self.has_deferred_work
    }

    pub(crate) const fn charge_for_filtered_entry(&mut self) {
        self.spend(WORK_STEPS_PER_FILTERED_ENTRY, 0);
    }

    pub(crate) const fn charge_message(&mut self, query_len: usize) {
        self.spend(WORK_STEPS_PER_MESSAGE, query_len);
    }

    pub(crate) const fn charge_for_filtering_rows(&mut self, rows: usize, query_len: usize) {
        self.spend(rows, query_len);
    }

    pub(crate) const fn charge_for_sending_rows(&mut self, rows: usize, query_len: usize) {
        self.spend(rows * WORK_STEPS_PER_ROW, query_len);
    }

    pub(crate) const fn is_spent(&self) -> bool {
        self.steps_left == 0
    }

    /// Whether work was left undone because the budget ran out.
    pub(crate) const fn has_deferred_work(&self) -> bool {
        self.has_deferred_work
    }

    const fn spend(&mut self, steps: usize, query_len: usize) {
        let cost = steps * (1 + query_len / QUERY_BYTES_PER_EXTRA_STEP);
        self.steps_left = self.steps_left.saturating_sub(cost);
    }
}
