//! The API, its WebSocket, the web page and the telemetry, tried by other people's clients: the scripts of `integration/onlookers`.
//!
//! Each has a pair of its own, runs on the witness's host, and says on a socket what is to happen to the nodes.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result, bail, ensure};
use integration::{Pair, api, packages, wait};
use lab::cluster::Member;
use lab::harness::{self, Case};
use lab::sandbox::Sandbox;
use lab::topology::Side;
use nix::sys::signal::Signal;

const TANDEM: &str = env!("CARGO_BIN_EXE_tandem");

const CASES: &[(&str, Case)] = &[
    (
        "rest_is_what_its_description_says_and_lets_each_role_do_its_own",
        |it| run(it, "rest"),
    ),
    ("websocket_conforms_on_one_node", |it| {
        run(it, "conformance")
    }),
    ("websocket_conforms_across_nodes", |it| run(it, "cluster")),
    (
        "websocket_loses_nothing_when_nodes_are_killed_under_load",
        |it| run(it, "rounds"),
    ),
    ("websocket_outlasts_bad_clients", |it| run(it, "abuse")),
    ("the_page_shows_each_view_and_outlives_its_node", |it| {
        run(it, "page")
    }),
    ("a_collector_gets_one_trace_of_both_nodes", |it| {
        run(it, "collector")
    }),
];

fn main() -> ExitCode {
    harness::main(CASES)
}

fn run(sandbox: &Sandbox, script: &str) -> Result<()> {
    packages::installed(&[("chromium", "chromium")])?;
    let target = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let python = target.join("python/bin/python");
    ensure!(
        python.exists(),
        "the Python clients are missing: install them with '.ci/run python'"
    );
    let scripts = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../integration/onlookers");
    let users = std::fs::read_to_string(scripts.join("users.conf"))?;
    let lines: Vec<_> = users
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(str::to_owned)
        .collect();
    let program = std::env::var("TANDEM_PROGRAM").unwrap_or(TANDEM.to_owned());
    let mut pair = api::start(sandbox, &program, &lines)?;
    let listener = UnixListener::bind(pair.directory().join("orders"))?;
    listener.set_nonblocking(true)?;
    let mut command = Command::new(python);
    command
        .args(["-B", "-u"])
        .arg(scripts.join(script).with_extension("py"))
        .current_dir(pair.directory());
    command
        .env("TANDEM_PROGRAM", program)
        .env("TANDEM_SCREENSHOTS", target.join("screenshots"));
    let mut child = pair.network.witness.spawn(command)?;
    let (orders, _) = wait::until("the script to begin", || Ok(Some(listener.accept()?)))?;
    for order in BufReader::new(&orders).lines() {
        let answer =
            follow(&mut pair, &order?).unwrap_or_else(|error| format!("failed: {error:#}"));
        writeln!(&orders, "{}", answer.replace('\n', " | "))?;
    }
    let words = Side::BOTH.map(|side| pair.last_words(Member::Node(side), 15));
    ensure!(
        child.wait()?.success(),
        "{script}.py has failed\nlog of a:\n{}\nlog of b:\n{}",
        words[0],
        words[1]
    );
    pair.check_running()
}

fn follow(pair: &mut Pair, order: &str) -> Result<String> {
    let (verb, name) = order
        .split_once(' ')
        .context("an order is a verb and a member")?;
    let member = Member::ALL
        .into_iter()
        .find(|it| it.name() == name)
        .context("no such member")?;
    match (verb, member) {
        ("ready", _) => return Ok(pair.ready()?.name().to_owned()),
        ("pid", _) => return Ok(pair.process_id(member)?.to_string()),
        ("start", _) => pair.start(member)?,
        ("kill", _) => pair.kill(member)?,
        ("stop", _) => ensure!(
            pair.terminate(member)?.success(),
            "it has failed at its end"
        ),
        ("pause", _) => pair.signal(member, Signal::SIGSTOP)?,
        ("resume", _) => pair.signal(member, Signal::SIGCONT)?,
        ("power-off", Member::Node(side)) => pair.fail(side)?,
        ("plug-in", Member::Node(side)) => pair.network.plug_in(side)?,
        // A network namespace, for `nsenter`.
        ("host", _) => return Ok(pair.host(member).netns().path().display().to_string()),
        ("client", _) => return Ok(pair.network.client.netns().path().display().to_string()),
        _ => bail!("no such order"),
    }
    Ok("done".to_owned())
}
