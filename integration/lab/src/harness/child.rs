//! The child process that runs one test case.

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};

use super::{Case, EXIT_TESTS_FAILED};
use crate::sandbox::{self, Sandbox, SandboxSide};

/// The default time limit of one test case. The longest ones take over two minutes on two shared cores.
const DEFAULT_CASE_TIMEOUT: Duration = Duration::from_mins(8);
/// Name of the environment variable that overrides the time limit of every test case, in minutes.
const TIMEOUT_VARIABLE: &str = "TANDEM_CASE_MINUTES";

/// Runs `case` in a new sandbox. A failure prints its cause and the end of each log.
pub(super) fn run_case(case: &Case) -> ExitCode {
    match sandbox::enter() {
        Ok(SandboxSide::Outside(code)) => return code,
        Ok(SandboxSide::Inside(sandbox)) => {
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
    let timeout = match std::env::var(TIMEOUT_VARIABLE) {
        Ok(text) => Duration::from_mins(text.parse::<u32>().context(TIMEOUT_VARIABLE)?.into()),
        Err(_) => case.timeout.unwrap_or(DEFAULT_CASE_TIMEOUT),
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
