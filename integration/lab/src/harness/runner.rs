//! Starts one process per case, several at a time, and reports in libtest's format.

use std::io::{self, Read as _};
use std::num::NonZeroUsize;
use std::process::{ExitCode, Stdio};
use std::thread::ScopedJoinHandle;
use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;
use parking_lot::Mutex;
use runtime::Clock;

use super::options::HarnessOptions;
use super::{Case, EXIT_TESTS_FAILED, SELECTED_CASE_ENV_VAR, cpu};
use crate::{sandbox, sys};

/// Default number of concurrent test cases per CPU core. Cases mostly wait for timers; with more, nodes miss heartbeats
/// and fail over.
const CASES_PER_CORE: usize = 3;
/// Upper limit on the default number of concurrent test cases. All namespaces share the kernel's neighbour table, which
/// holds 1,024 entries by default.
const MAX_CONCURRENT_CASES: usize = 12;

/// A test case with its full name, `suite::case`.
pub(super) type NamedCase = (String, &'static Case);

/// Runs `tests`: the ordinary ones in parallel, then the exclusive ones one by one.
pub(super) fn run_tests(
    tests: Vec<NamedCase>,
    filtered_out: usize,
    options: &HarnessOptions,
) -> ExitCode {
    let clock = Clock::start();
    let start = clock.now();
    println!("\nrunning {} tests", tests.len());
    let (ignored, tests): (Vec<_>, Vec<_>) = tests
        .into_iter()
        .partition(|(_, case)| case.is_slow && !options.should_run_slow_tests());
    for (name, _) in &ignored {
        println!("test {name} ... ignored, full tier");
    }
    let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let default_jobs = (cores * CASES_PER_CORE).min(MAX_CONCURRENT_CASES);
    let jobs = options.test_threads.map_or(default_jobs, NonZeroUsize::get);
    let (exclusive, parallel): (Vec<_>, Vec<_>) =
        tests.iter().partition(|(_, case)| case.is_exclusive);
    let mut failed = run_and_collect_failures(&parallel, jobs, options);
    failed.extend(run_and_collect_failures(&exclusive, 1, options));

    let (result, code) = if failed.is_empty() {
        ("ok", ExitCode::SUCCESS)
    } else {
        println!("\nfailures:\n    {}", failed.join("\n    "));
        ("FAILED", ExitCode::from(EXIT_TESTS_FAILED))
    };
    println!(
        "\ntest result: {result}. {} passed; {} failed; {} ignored; 0 measured; {filtered_out} filtered out; finished in {:.2}s\n",
        tests.len() - failed.len(),
        failed.len(),
        ignored.len(),
        (clock.now() - start).as_secs_f64(),
    );
    code
}

/// Runs up to `jobs` tests at a time, as the CPU load allows. Returns the names of those that failed.
fn run_and_collect_failures<'a>(
    tests: &[&'a NamedCase],
    jobs: usize,
    options: &HarnessOptions,
) -> Vec<&'a str> {
    let failed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        let mut running: Vec<ScopedJoinHandle<'_, ()>> = Vec::new();
        for (name, _) in tests {
            while !running.is_empty() {
                let has_headroom = cpu::has_cpu_headroom();
                running.retain(|thread| !thread.is_finished());
                if has_headroom && running.len() < jobs {
                    break;
                }
            }
            running.push(scope.spawn(|| {
                if !run_and_report(name, options) {
                    failed.lock().push(name.as_str());
                }
            }));
        }
    });
    failed.into_inner()
}

fn run_and_report(name: &str, options: &HarnessOptions) -> bool {
    let clock = Clock::start();
    let start = clock.now();
    let outcome = run_case_process(name).unwrap_or_else(|error| CaseOutcome {
        passed: false,
        output: format!("cannot run the test process: {error}"),
        cpu_time: Duration::ZERO,
    });
    let line = format!(
        "test {name} ... {} <{:.1}s, {:.1}s CPU>",
        if outcome.passed { "ok" } else { "FAILED" },
        (clock.now() - start).as_secs_f64(),
        outcome.cpu_time.as_secs_f64(),
    );
    if outcome.passed && !options.show_output {
        // For a passing case, print only the lines that report skipped checks.
        let skipped = outcome
            .output
            .lines()
            .filter(|it| it.starts_with("skipped: "));
        let lines: Vec<_> = [line.as_str()].into_iter().chain(skipped).collect();
        println!("{}", lines.join("\n"));
    } else {
        println!("{line}\n---- {name} ----\n{}", outcome.output);
    }
    outcome.passed
}

struct CaseOutcome {
    passed: bool,
    /// Standard output and standard error, interleaved.
    output: String,
    cpu_time: Duration,
}

fn run_case_process(name: &str) -> io::Result<CaseOutcome> {
    /// Lock that serializes the reaping of child processes, because the kernel adds each child's CPU time to one shared
    /// total.
    static CHILD_CPU_ACCOUNTING_LOCK: Mutex<()> = Mutex::new(());

    let (mut reader, writer) = io::pipe()?;
    let mut command = sandbox::command_for_new_sandbox(std::env::current_exe()?);
    command
        .env(SELECTED_CASE_ENV_VAR, name)
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer);
    sys::die_with_parent(&mut command);
    let mut child = command.spawn()?;
    // The command holds the write ends of the pipe.
    drop(command);
    let mut output = Vec::new();
    reader.read_to_end(&mut output)?;

    let _reaping = CHILD_CPU_ACCOUNTING_LOCK.lock();
    let before = cpu_time_of_children()?;
    let passed = child.wait()?.success();
    Ok(CaseOutcome {
        passed,
        output: String::from_utf8_lossy(&output).into_owned(),
        cpu_time: cpu_time_of_children()?.saturating_sub(before),
    })
}

fn cpu_time_of_children() -> io::Result<Duration> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    let time = usage.user_time() + usage.system_time();
    Ok(Duration::from_micros(
        time.num_microseconds().unsigned_abs(),
    ))
}
