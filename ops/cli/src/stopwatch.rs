//! Measures the elapsed time of a command.

use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

pub(crate) struct Stopwatch(Instant);

impl Stopwatch {
    #[expect(
        clippy::disallowed_methods,
        reason = "the CLI has no runtime::Clock, and nothing but `Completed in …` depends on this"
    )]
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }
}

/// Awaits `work`. If it takes more than a second and standard error is a terminal, prints `message` there.
pub(crate) async fn with_progress<T>(work: impl Future<Output = T>, message: &str) -> T {
    let mut work = std::pin::pin!(work);
    if let Ok(done) = tokio::time::timeout(Duration::from_secs(1), &mut work).await {
        return done;
    }
    if std::io::stderr().is_terminal() {
        eprintln!("{message}");
    }
    work.await
}
