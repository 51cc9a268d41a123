//! Bounds the work done for one session at a time.
//!
//! A hundred subscriptions can request a million log entries or as many table snapshots, and one thread
//! serves all clients.

/// Steps of numbering a message, and of a row in a snapshot; a look at an entry or a row is one.
const MESSAGE: usize = 16;
const ROW: usize = 8;
/// For so many bytes of a query each step counts once more: entries are held against it, and messages repeat it.
const QUERY: usize = 256;

/// The remaining work budget, in steps.
#[derive(Debug)]
pub(crate) struct Budget {
    steps: usize,
    is_exceeded: bool,
}

impl Budget {
    /// For a session without a client: it is in no hurry.
    pub(crate) const NONE: Self = Self::of(0);
    /// For one with a client, whenever something happens to it: enough for what comes live.
    pub(crate) const SHARE: Self = Self::of(32);
    /// For all that have more to get, together; and for one session's changes of a table. It fills a cache, in some milliseconds.
    pub(crate) const TURN: Self = Self::of(1_200);
    /// For what belongs before the response to a recovery: about the rows that a cache has room for.
    pub(crate) const RECOVERY: Self = Self::of(8_000);

    const fn of(messages: usize) -> Self {
        Self {
            steps: messages * MESSAGE,
            is_exceeded: false,
        }
    }

    /// Whether a subscription of this `weight` may look at one more thing.
    pub(crate) const fn look(&mut self, weight: usize) -> bool {
        self.is_exceeded = self.is_spent();
        self.spend(1, weight);
        !self.is_exceeded
    }

    /// It has made a message of that.
    pub(crate) const fn told(&mut self, weight: usize) {
        self.spend(MESSAGE, weight);
    }

    /// It has held so many `rows` against its query.
    pub(crate) const fn sifted(&mut self, rows: usize, weight: usize) {
        self.spend(rows, weight);
    }

    /// It has put so many `rows` into messages.
    pub(crate) const fn showed(&mut self, rows: usize, weight: usize) {
        self.spend(rows * ROW, weight);
    }

    pub(crate) const fn is_spent(&self) -> bool {
        self.steps == 0
    }

    /// Whether somebody had more to get than it allowed.
    pub(crate) const fn is_exceeded(&self) -> bool {
        self.is_exceeded
    }

    const fn spend(&mut self, steps: usize, weight: usize) {
        self.steps = self.steps.saturating_sub(steps * (1 + weight / QUERY));
    }
}
