//! How much of the log is read in one go. A hundred subscriptions with a `since` can ask for a million messages, and the hub has
//! one thread for all its clients.

/// Steps of numbering a message; a look at an entry is one.
const MESSAGE: usize = 16;
/// For so many bytes of a query each step counts once more: entries are held against it, and messages repeat it.
const QUERY: usize = 256;

/// Steps that may still be made.
#[derive(Debug)]
pub(crate) struct Allowance {
    steps: usize,
    is_exceeded: bool,
}

impl Allowance {
    /// For a session without a client: it is in no hurry.
    pub(crate) const NONE: Self = Self::of(0);
    /// For one with a client, whenever something happens to it: enough for what comes live.
    pub(crate) const SHARE: Self = Self::of(32);
    /// For all that have more to read, together; and for a recovery. It fills a cache, in some milliseconds.
    pub(crate) const TURN: Self = Self::of(1_200);

    const fn of(messages: usize) -> Self {
        Self {
            steps: messages * MESSAGE,
            is_exceeded: false,
        }
    }

    /// Whether a subscription of this `weight` may look at one more entry.
    pub(crate) const fn look(&mut self, weight: usize) -> bool {
        self.is_exceeded = self.steps == 0;
        self.spend(1, weight);
        !self.is_exceeded
    }

    /// It has made a message of that.
    pub(crate) const fn told(&mut self, weight: usize) {
        self.spend(MESSAGE, weight);
    }

    /// Whether somebody had more to read than it allowed.
    pub(crate) const fn is_exceeded(&self) -> bool {
        self.is_exceeded
    }

    const fn spend(&mut self, steps: usize, weight: usize) {
        self.steps = self.steps.saturating_sub(steps * (1 + weight / QUERY));
    }
}
