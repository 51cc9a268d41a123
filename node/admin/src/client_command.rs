//! Runs a client command on a single-threaded Tokio runtime.

use std::process::ExitCode;

use anyhow::Context;

pub fn run_client_command(work: impl Future<Output = ExitCode>) -> ExitCode {
    block_on_client(async { Ok(work.await) }).unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}

pub(crate) fn block_on_client<T>(
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the async runtime")?
        .block_on(work)
}
