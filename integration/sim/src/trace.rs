//! The event log of a run, for debugging and for checking determinism.

use crate::clock::Millis;

/// The event log of a run. Recording is optional, since most runs need only their result.
#[derive(Debug, Default)]
pub struct Trace {
    lines: Option<Vec<String>>,
    now: Millis,
}

impl Trace {
    /// A trace that records its lines.
    pub const fn recording() -> Self {
        Self {
            lines: Some(Vec::new()),
            now: Millis(0),
        }
    }

    pub(crate) const fn set_time(&mut self, now: Millis) {
        self.now = now;
    }

    /// Appends a timestamped line, if recording is enabled.
    pub(crate) fn record(&mut self, line: impl FnOnce() -> String) {
        if let Some(lines) = &mut self.lines {
            lines.push(format!("{} {}", self.now, line()));
        }
    }

    /// The recorded lines as one text.
    pub fn into_text(self) -> String {
        let mut text = self.lines.unwrap_or_default().join("\n");
        text.push('\n');
        text
    }
}
