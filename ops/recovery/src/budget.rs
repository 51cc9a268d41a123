//! Bounds the work done for one session at a time.
//!
//! A hundred subscriptions can request a million log entries or as many table snapshots, and one thread
//! serves all clients.

/// Cost in steps of sequencing one message. A snapshot row costs `STEPS_PER_ROW`, and examining an entry or row costs
/// one step.
const STEPS_PER_MESSAGE: usize = 16;
const STEPS_PER_ROW: usize = 8;
/// Each step is charged once more for every this many bytes of the query, because entries are matched against the query
/// and messages repeat it.
const QUERY_BYTES_PER_EXTRA_STEP: usize = 256;

/// The remaining work budget, in steps.
#[derive(Debug)]
pub(crate) struct Budget {
    steps: usize,
    is_exceeded: bool,
}

impl Budget {
    /// The budget of a detached session, whose work can wait in the backlog.
    pub(crate) const NONE: Self = Self::of(0);
    /// The budget of an attached session for each event that affects it. Enough for live traffic.
    pub(crate) const PER_EVENT: Self = Self::of(32);
    /// The budget of one round over all backlogged sessions, and of one session's table update. It fills a resend
    /// cache, in a few milliseconds.
    pub(crate) const PER_ROUND: Self = Self::of(1_200);
    /// The budget for the messages that precede a recovery response: about as many rows as fit in a resend cache.
    pub(crate) const RECOVERY: Self = Self::of(8_000);

    const fn of(messages: usize) -> Self {
        Self {
            steps: messages * STEPS_PER_MESSAGE,
            is_exceeded: false,
        }
    }

    /// Charges for examining one item, for a subscription whose query has `weight` bytes. Returns `false` if the budget
    /// was already spent.
    pub(crate) const fn try_examine(&mut self, weight: usize) -> bool {
        self.is_exceeded = self.is_spent();
        self.spend(1, weight);
        !self.is_exceeded
    }

    pub(crate) const fn charge_message(&mut self, weight: usize) {
        self.spend(STEPS_PER_MESSAGE, weight);
    }

    pub(crate) const fn charge_filtering(&mut self, rows: usize, weight: usize) {
        self.spend(rows, weight);
    }

    pub(crate) const fn charge_rows(&mut self, rows: usize, weight: usize) {
        self.spend(rows * STEPS_PER_ROW, weight);
    }

    pub(crate) const fn is_spent(&self) -> bool {
        self.steps == 0
    }

    /// Whether work was left undone because the budget ran out.
    pub(crate) const fn is_exceeded(&self) -> bool {
        self.is_exceeded
    }

    const fn spend(&mut self, steps: usize, weight: usize) {
        self.steps = self
            .steps
            .saturating_sub(steps * (1 + weight / QUERY_BYTES_PER_EXTRA_STEP));
    }
}
