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

use super::options::Options;
use super::{CASE_VARIABLE, Case, EXIT_TESTS_FAILED, cpu};
use crate::{sandbox, sys};

/// Cases mostly wait for timers. With more per core, nodes miss heartbeats and fail over.
const CASES_PER_CORE: usize = 3;
/// All namespaces share the kernel's neighbour table, which holds 1,024 entries by default.
const MAX_CASES: usize = 12;

/// A case under its full name.
pub(super) type Test = (String, &'static Case);

/// Runs `tests`: the ordinary ones in parallel, then the exclusive ones one by one.
pub(super) fn run(tests: Vec<Test>, filtered_out: usize, options: &Options) -> ExitCode {
    let clock = Clock::start();
    let start = clock.now();
    println!("\nrunning {} tests", tests.len());
    let (ignored, tests): (Vec<_>, Vec<_>) = tests
        .into_iter()
        .partition(|(_, case)| case.is_slow && !options.runs_slow());
    for (name, _) in &ignored {
        println!("test {name} ... ignored, full tier");
    }
    let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let default_jobs = (cores * CASES_PER_CORE).min(MAX_CASES);
    let jobs = options.test_threads.map_or(default_jobs, NonZeroUsize::get);
    let (exclusive, parallel): (Vec<_>, Vec<_>) =
        tests.iter().partition(|(_, case)| case.is_exclusive);
    let mut failed = run_pool(&parallel, jobs, options);
    failed.extend(run_pool(&exclusive, 1, options));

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
fn run_pool<'a>(tests: &[&'a Test], jobs: usize, options: &Options) -> Vec<&'a str> {
    let failed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        let mut running: Vec<ScopedJoinHandle<'_, ()>> = Vec::new();
        for (name, _) in tests {
            while !running.is_empty() {
                let has_headroom = cpu::has_headroom();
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

fn run_and_report(name: &str, options: &Options) -> bool {
    let clock = Clock::start();
    let start = clock.now();
    let outcome = run_process(name).unwrap_or_else(|error| Outcome {
        passed: false,
        output: format!("cannot run the test process: {error}"),
        cpu: Duration::ZERO,
    });
    let line = format!(
        "test {name} ... {} <{:.1}s, {:.1}s CPU>",
        if outcome.passed { "ok" } else { "FAILED" },
        (clock.now() - start).as_secs_f64(),
        outcome.cpu.as_secs_f64(),
    );
    if outcome.passed && !options.show_output {
        // A passing case shows only the checks that it could not make.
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

struct Outcome {
    passed: bool,
    /// Standard output and standard error, interleaved.
    output: String,
    cpu: Duration,
}

fn run_process(name: &str) -> io::Result<Outcome> {
    /// The kernel adds a child's CPU time to one sum when the child is reaped.
    static REAPING: Mutex<()> = Mutex::new(());

    let (mut reader, writer) = io::pipe()?;
    let mut command = sandbox::nested(std::env::current_exe()?);
    command
        .env(CASE_VARIABLE, name)
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer);
    sys::die_with_parent(&mut command);
    let mut child = command.spawn()?;
    // The command holds the write ends of the pipe.
    drop(command);
    let mut output = Vec::new();
    reader.read_to_end(&mut output)?;

    let _reaping = REAPING.lock();
    let before = cpu_time_of_children()?;
    let passed = child.wait()?.success();
    Ok(Outcome {
        passed,
        output: String::from_utf8_lossy(&output).into_owned(),
        cpu: cpu_time_of_children()?.saturating_sub(before),
    })
}

fn cpu_time_of_children() -> io::Result<Duration> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    let time = usage.user_time() + usage.system_time();
    Ok(Duration::from_micros(
        time.num_microseconds().unsigned_abs(),
    ))
}
