//! Runs the scripts of `integration/onlookers`, which test the API, web page and telemetry with third-party clients.
//!
//! Each script has its own router, runs on the witness's host, and requests node failures over a socket.

mod fast_clock;

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use fast_clock::FastClockServer;
use integration::{Pair, api, packages, release, wait};
use lab::cluster::Member;
use lab::harness::Case;
use lab::sandbox::Sandbox;
use lab::topology::{Arbiter, Side};
use nix::sys::signal::Signal;

use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[
    Case::new("a_collector_gets_one_trace_of_both_nodes", |it| {
        run(it, "collector")
    }),
    Case::new("otlp_authenticates_retries_and_traces_commits", |it| {
        run(it, "otlp")
    }),
    Case::new(
        "alert_rules_and_dashboard_work_with_scraped_metrics",
        |it| run(it, "prometheus_scrape"),
    ),
    Case::new("victoria_metrics_receives_otlp", |it| {
        run(it, "victoria_metrics")
    })
    .slow(),
    Case::new(
        "rest_is_what_its_description_says_and_lets_each_role_do_its_own",
        |it| run(it, "rest"),
    ),
    Case::new("websocket_conforms_on_one_node", |it| {
        run_with(it, "conformance", Arbiter::Alone)
    })
    .slow(),
    Case::new("websocket_conforms_on_a_node_of_a_pair", |it| {
        run(it, "conformance")
    })
    .slow(),
    Case::new("websocket_conforms_across_nodes", |it| run(it, "cluster")),
    Case::new(
        "websocket_loses_nothing_when_nodes_are_killed_under_load",
        |it| run(it, "rounds"),
    )
    .exclusive(),
    Case::new("websocket_streams_outlive_their_owner", |it| {
        run(it, "streams")
    })
    .slow(),
    Case::new("websocket_sessions_go_by_no_wall_clock", |it| {
        run(it, "clocks")
    })
    .slow(),
    Case::new("websocket_outlasts_bad_clients", |it| run(it, "abuse")).slow(),
    Case::new("the_page_shows_each_view_and_outlives_its_node", |it| {
        run(it, "page")
    })
    .exclusive(),
    Case::new("traffic_follows_the_forms_of_the_page", |it| {
        run(it, "forms")
    })
    .exclusive(),
    Case::new("the_page_edits_merges_and_troubleshoots", |it| {
        run(it, "page_tools")
    })
    .slow(),
    Case::new("one_command_enables_the_first_login", |it| {
        run(it, "first_login")
    }),
    Case::new("websocket_sessions_pass_between_versions", |it| {
        run(it, "skew")
    })
    .slow(),
];

fn program() -> String {
    std::env::var("TANDEM_PROGRAM").unwrap_or(TANDEM.to_owned())
}

fn run(sandbox: &Sandbox, script: &str) -> Result<()> {
    run_with(sandbox, script, Arbiter::Witness)
}

fn run_with(sandbox: &Sandbox, script: &str, arbiter: Arbiter) -> Result<()> {
    packages::installed(&[("chromium", "chromium")])?;
    let target = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let python = target.join("python/bin/python");
    ensure!(
        python.exists(),
        "the Python clients are missing: install them with '.ci/run tools'"
    );
    let scripts = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../integration/onlookers");
    let users = std::fs::read_to_string(scripts.join("users.conf"))?;
    let lines: Vec<_> = users
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(str::to_owned)
        .collect();
    let (mut pair, mut fast_clock) = (start(sandbox, script, arbiter, &lines)?, None);
    let vlan = matches!(script, "forms" | "page_tools")
        .then(|| vlan_host(&pair))
        .transpose()?;
    let listener = UnixListener::bind(pair.directory().join("orders"))?;
    listener.set_nonblocking(true)?;
    let mut command = Command::new(python);
    command
        .args(["-B", "-u"])
        .arg(scripts.join(script).with_extension("py"))
        .current_dir(pair.directory());
    command
        .env("TANDEM_PROGRAM", program())
        .env("TANDEM_SCREENSHOTS", target.join("screenshots"));
    command.envs(
        vlan.iter()
            .map(|(_, host)| ("TANDEM_VLAN_HOST", host.netns().path())),
    );
    let mut child = pair.network.witness.spawn(command)?;
    let (orders, _) = wait::until("the script to begin", || Ok(Some(listener.accept()?)))?;
    for order in BufReader::new(&orders).lines() {
        let answer = follow(&mut pair, &mut fast_clock, &order?)
            .unwrap_or_else(|error| format!("failed: {error:#}"));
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

/// Makes the LAN a trunk, and adds an unconfigured host in VLAN 30.
fn vlan_host(pair: &Pair) -> Result<(lab::Trunk, lab::host::Host)> {
    pair.has_cluster_version(types::ClusterVersion::NEWEST)?;
    let trunk = lab::Trunk::new(&pair.network.switch, "lan", &[30])?;
    let host = trunk.host(&pair.network.switch, "guest", 30)?;
    Ok((trunk, host))
}

fn start(sandbox: &Sandbox, script: &str, arbiter: Arbiter, lines: &[String]) -> Result<Pair> {
    if script != "skew" {
        return api::start_with(sandbox, &program(), arbiter, lines);
    }
    // The release can take part only in a cluster that is still at its version.
    let mut pair = api::start_with(sandbox, &release::FIRST.program()?, arbiter, lines)?;
    pair.use_program(&program());
    pair.terminate(Member::Node(Side::A))?;
    pair.start(Member::Node(Side::A))?;
    pair.ready()?;
    Ok(pair)
}

fn follow(
    pair: &mut Pair,
    fast_clock: &mut Option<FastClockServer>,
    order: &str,
) -> Result<String> {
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
        ("start-adrift", _) => pair.start_with_fake_clock(member)?,
        ("start-with-environment", _) => {
            let variables = std::fs::read_to_string(pair.home(member).join("environment"))?;
            let mut command = Command::new(program());
            command.envs(variables.lines().filter_map(|line| line.split_once('=')));
            pair.start_by(member, command)?;
        }
        ("start-previous", _) => pair.start_by(member, Command::new(release::FIRST.program()?))?,
        ("hasten", Member::Witness) => {
            *fast_clock = Some(FastClockServer::start(pair.host(member), pair.directory())?);
        }
        ("leap", Member::Witness) => fast_clock
            .as_ref()
            .context("no fast-clock server runs")?
            .leap(),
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
        ("server", _) => return Ok(pair.network.server.netns().path().display().to_string()),
        ("client", _) => return Ok(pair.network.client.netns().path().display().to_string()),
        _ => bail!("no such order"),
    }
    Ok("done".to_owned())
}
