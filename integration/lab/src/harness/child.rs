//! The child process that runs one test case.

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};

use super::{Case, EXIT_TESTS_FAILED};
use crate::sandbox::{self, EnterOutcome, Sandbox};

/// The default time limit of one test case. The longest ones take over two minutes on two shared cores.
const DEFAULT_CASE_TIMEOUT: Duration = Duration::from_mins(8);
/// Name of the environment variable that overrides the time limit of every test case, in minutes.
const TIMEOUT_MINUTES_ENV_VAR: &str = "TANDEM_CASE_MINUTES";

/// Runs `case` in a new sandbox. A failure prints its cause and the end of each log.
pub(super) fn run_case(case: &Case) -> ExitCode {
    match sandbox::enter() {
        Ok(EnterOutcome::Outside(code)) => return code,
        Ok(EnterOutcome::Inside(sandbox)) => {
            let sandbox = Arc::new(sandbox);
            match run_with_timeout(case, Arc::clone(&sandbox)) {
                Ok(()) => return ExitCode::SUCCESS,
                Err(error) => eprintln!("{error:#}{}", sandbox.log_tails()),
            }
        }
        Err(error) => eprintln!("error: {error}"),
    }
    ExitCode::from(EXIT_TESTS_FAILED)
}

fn run_with_timeout(case: &Case, sandbox: Arc<Sandbox>) -> Result<()> {
    let timeout = match std::env::var(TIMEOUT_MINUTES_ENV_VAR) {
        Ok(text) => {
            Duration::from_mins(text.parse::<u32>().context(TIMEOUT_MINUTES_ENV_VAR)?.into())
        }
        Err(_) => case.with_timeout.unwrap_or(DEFAULT_CASE_TIMEOUT),
    };
    let (sender, result) = sync_channel(1);
    let body = case.body;
    std::thread::spawn(move || sender.send(body(&sandbox)));
    match result.recv_timeout(timeout) {
        Ok(result) => result,
        Err(RecvTimeoutError::Timeout) => bail!("still running after {timeout:?}"),
        Err(RecvTimeoutError::Disconnected) => bail!("the test panicked"),
    }
}
