//! The `main` of test targets that need the lab (`harness = false`).
//!
//! The kernel refuses a user namespace to a process with threads, so libtest cannot run these tests.
//! This harness starts its own executable once per case, and each of those processes enters a sandbox.

mod child;
mod cpu;
mod options;
mod runner;

use std::process::ExitCode;

use clap::Parser as _;

pub use crate::case;
use crate::sandbox::Sandbox;
use options::HarnessOptions;

/// Environment variable that selects the test case that a child process runs.
const SELECTED_CASE_ENV_VAR: &str = "TANDEM_LAB_CASE";
/// libtest's exit code for failed tests.
const EXIT_TESTS_FAILED: u8 = 101;

/// A test suite: a module's name and its test cases. A test is named `suite::case`.
pub type Suite = (&'static str, &'static [Case]);

/// An end-to-end test case. It fails by an error, a panic or a timeout.
#[derive(Debug)]
pub struct Case {
    name: &'static str,
    body: fn(&Sandbox) -> anyhow::Result<()>,
    is_slow: bool,
    is_exclusive: bool,
    with_timeout: Option<core::time::Duration>,
}

/// Makes a [`Case`] that is named after its function.
#[macro_export]
macro_rules! case {
    ($body:path) => {
        $crate::harness::Case::new(stringify!($body), $body)
    };
}

impl Case {
    /// Creates a test case that runs by default, in parallel with others.
    pub const fn new(name: &'static str, body: fn(&Sandbox) -> anyhow::Result<()>) -> Self {
        Self {
            name,
            body,
            is_slow: false,
            is_exclusive: false,
            with_timeout: None,
        }
    }

    /// Marks the test case as slow, so that it runs only with `--ignored` or `--include-ignored`.
    #[must_use]
    pub const fn mark_as_slow(mut self) -> Self {
        self.is_slow = true;
        self
    }

    /// Replaces the test case's default time limit with `timeout`.
    #[must_use]
    pub const fn with_timeout(mut self, timeout: core::time::Duration) -> Self {
        self.with_timeout = Some(timeout);
        self
    }

    /// Marks the test case to run alone, for tests that saturate the CPUs or need them idle.
    #[must_use]
    pub const fn run_alone(mut self) -> Self {
        self.is_exclusive = true;
        self
    }
}

/// Runs the cases that the command line selects. Call it before starting any thread.
pub fn main(suites: &[Suite]) -> ExitCode {
    let mut tests = suites.iter().flat_map(|(suite, cases)| {
        cases
            .iter()
            .map(move |case| (format!("{suite}::{}", case.name), case))
    });
    if let Ok(wanted) = std::env::var(SELECTED_CASE_ENV_VAR) {
        let Some((_, case)) = tests.find(|(name, _)| *name == wanted) else {
            eprintln!("error: {SELECTED_CASE_ENV_VAR} names no test: {wanted}");
            return ExitCode::from(EXIT_TESTS_FAILED);
        };
        return child::run_case(case);
    }
    let options = HarnessOptions::parse();
    let (selected, filtered_out): (Vec<_>, Vec<_>) =
        tests.partition(|(name, case)| options.filters_match_test(name, case.is_slow));
    if options.list {
        for (name, _) in selected {
            println!("{name}: test");
        }
        return ExitCode::SUCCESS;
    }
    runner::run_tests(selected, filtered_out.len(), &options)
}
