//! Runs the scripts of `integration/onlookers`, which test the API, web page and telemetry with third-party clients.
//!
//! Each script has its own router, runs on the witness's host or in the LAN, and requests node failures over a socket.

mod fast_clock;
mod sites;

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use fast_clock::SimulatedClockApiServer;
use integration::{Pair, api, packages, release, wait};
use lab::cluster::Member;
use lab::harness::Case;
use lab::sandbox::Sandbox;
use lab::topology::{QuorumMode, Side};
use nix::sys::signal::Signal;

use crate::TANDEM_BINARY;

/// The VLANs of the LAN that have a host.
const VLANS: [u16; 3] = [30, 40, 50];

pub(crate) const CASES: &[Case] = &[
    Case::new(
        "otlp_collector_receives_one_trace_with_spans_of_both_nodes",
        |it| run_api_client_script(it, "collector"),
    )
    .mark_as_slow(),
    Case::new("otlp_authenticates_retries_and_traces_commits", |it| {
        run_api_client_script(it, "otlp")
    }),
    Case::new(
        "alert_rules_and_dashboard_work_with_scraped_metrics",
        |it| run_api_client_script(it, "prometheus_scrape"),
    ),
    Case::new("victoria_metrics_receives_otlp", |it| {
        run_api_client_script(it, "victoria_metrics")
    })
    .mark_as_slow(),
    Case::new(
        "rest_api_matches_its_description_and_enforces_roles",
        |it| run_api_client_script(it, "rest"),
    ),
    Case::new("rest_api_handles_generated_requests", |it| {
        run_api_client_script(it, "rest_fuzz")
    })
    .mark_as_slow(),
    Case::new(
        "websocket_protocol_conformance_passes_on_a_single_node",
        |it| run_script_in_quorum_mode(it, "conformance", QuorumMode::SingleNode),
    )
    .mark_as_slow(),
    Case::new(
        "websocket_protocol_conformance_passes_on_a_node_of_a_pair",
        |it| run_api_client_script(it, "conformance"),
    )
    .mark_as_slow(),
    Case::new("websocket_protocol_conformance_passes_across_nodes", |it| {
        run_api_client_script(it, "cluster")
    })
    .mark_as_slow(),
    Case::new(
        "websocket_loses_nothing_when_nodes_are_killed_under_load",
        |it| run_api_client_script(it, "rounds"),
    )
    .run_alone()
    .mark_as_slow(),
    Case::new("websocket_streams_survive_failure_of_their_node", |it| {
        run_api_client_script(it, "streams")
    })
    .mark_as_slow(),
    Case::new("websocket_sessions_do_not_depend_on_the_wall_clock", |it| {
        run_api_client_script(it, "clocks")
    })
    .mark_as_slow(),
    Case::new("websocket_server_tolerates_misbehaving_clients", |it| {
        run_api_client_script(it, "abuse")
    })
    .mark_as_slow(),
    Case::new("web_page_shows_each_view_and_survives_node_failure", |it| {
        run_api_client_script(it, "page")
    })
    .run_alone()
    .mark_as_slow(),
    Case::new("changes_in_web_page_forms_affect_traffic", |it| {
        run_api_client_script(it, "forms")
    })
    .run_alone(),
    Case::new(
        "web_page_supports_editing_merging_and_troubleshooting",
        |it| run_api_client_script(it, "page_tools"),
    )
    .mark_as_slow(),
    Case::new("web_page_does_everyday_tasks_through_a_failover", |it| {
        run_api_client_script(it, "page_tasks")
    })
    .mark_as_slow()
    .run_alone(),
    Case::new("web_page_works_at_both_widths_and_by_keyboard", |it| {
        run_api_client_script(it, "page_screens")
    })
    .mark_as_slow()
    .run_alone(),
    Case::new("web_page_tables_hold_5000_rows", |it| {
        run_api_client_script(it, "page_scale")
    })
    .mark_as_slow()
    .run_alone(),
    Case::new("objects_come_and_go_on_an_imported_site", |it| {
        run_api_client_script(it, "objects imported")
    })
    .run_alone(),
    Case::new("objects_come_and_go_on_the_site_of_setup", |it| {
        run_api_client_script(it, "objects setup")
    })
    .mark_as_slow(),
    Case::new("objects_come_and_go_in_the_office_example", |it| {
        run_api_client_script(it, "objects office")
    })
    .mark_as_slow(),
    Case::new("web_page_serves_a_team", |it| {
        run_api_client_script(it, "page_team")
    })
    .mark_as_slow()
    .run_alone(),
    Case::new(
        "logins_work_with_codes_openldap_and_an_openid_provider",
        |it| run_api_client_script(it, "logins"),
    ),
    Case::new("web_process_is_confined_and_restarted", |it| {
        run_api_client_script(it, "web_process")
    }),
    Case::new("ansible_changes_nothing_on_its_second_run", |it| {
        run_api_client_script(it, "ansible_role")
    }),
    Case::new("one_cli_command_enables_the_first_web_login", |it| {
        run_api_client_script(it, "first_login")
    }),
    Case::new(
        "websocket_sessions_recover_between_nodes_of_different_versions",
        |it| run_api_client_script(it, "skew"),
    )
    .mark_as_slow(),
];

fn tandem_binary_path() -> String {
    std::env::var("TANDEM_PROGRAM").unwrap_or(TANDEM_BINARY.to_owned())
}

fn run_api_client_script(sandbox: &Sandbox, script: &str) -> Result<()> {
    run_script_in_quorum_mode(sandbox, script, QuorumMode::Witness)
}

fn run_script_in_quorum_mode(
    sandbox: &Sandbox,
    script: &str,
    quorum_mode: QuorumMode,
) -> Result<()> {
    packages::check_installed(&[("chromium", "chromium")])?;
    let (target, python) = (
        Path::new(env!("CARGO_TARGET_TMPDIR")),
        python_with_clients()?,
    );
    let scripts = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../integration/onlookers");
    let (script, site) = sites::script_and_site(script);
    let (mut pair, _provider) = match site {
        Some(site) => sites::start(sandbox, site).map(|(pair, provider)| (pair, Some(provider)))?,
        None => (start_pair_for_script(sandbox, script, quorum_mode)?, None),
    };
    let (is_in_lan, mut fast_clock) = (site.is_some(), None);
    let vlans = (is_in_lan || matches!(script, "forms" | "page_tools" | "page_team" | "logins"))
        .then(|| add_vlan_hosts(&pair))
        .transpose()?;
    let listener = UnixListener::bind(pair.directory().join("orders"))?;
    listener.set_nonblocking(true)?;
    let mut command = Command::new(python);
    command
        .args(["-B", "-u"])
        .arg(scripts.join(script).with_extension("py"))
        .args(site)
        .current_dir(pair.directory());
    command
        .env("TANDEM_PROGRAM", tandem_binary_path())
        .env("TANDEM_SCREENSHOTS", target.join("screenshots"));
    let hosts = vlans.iter().flat_map(|(_, hosts)| VLANS.iter().zip(hosts));
    command.envs(hosts.map(|(vlan, host)| (format!("TANDEM_VLAN_{vlan}"), host.netns().path())));
    let host = if is_in_lan {
        &pair.network.client
    } else {
        &pair.network.witness
    };
    let mut child = host.spawn(command)?;
    let (requests, _) = wait::until("the script to begin", || Ok(Some(listener.accept()?)))?;
    for request in BufReader::new(&requests).lines() {
        let answer = execute_command_from_script(&mut pair, &mut fast_clock, &request?)
            .unwrap_or_else(|error| format!("failed: {error:#}"));
        writeln!(&requests, "{}", answer.replace('\n', " | "))?;
    }
    let logs = Side::BOTH.map(|side| pair.log_tail(Member::Node(side), 15));
    ensure!(
        child.wait()?.success(),
        "{script}.py has failed\nlog of a:\n{}\nlog of b:\n{}",
        logs[0],
        logs[1]
    );
    pair.check_running()
}

fn python_with_clients() -> Result<PathBuf> {
    let python = Path::new(env!("CARGO_TARGET_TMPDIR")).join("python/bin/python");
    ensure!(
        python.exists(),
        "the Python clients are missing: install them with '.ci/run tools'"
    );
    Ok(python)
}

/// Makes the LAN a trunk, and adds an unconfigured host in each of [`VLANS`].
fn add_vlan_hosts(pair: &Pair) -> Result<(lab::VlanTrunk, Vec<lab::host::Host>)> {
    pair.wait_for_cluster_version(types::ClusterVersion::NEWEST_SUPPORTED)?;
    let trunk = lab::VlanTrunk::new(&pair.network.switch, "lan", &VLANS)?;
    let hosts =
        VLANS.map(|it| trunk.create_host_in_vlan(&pair.network.switch, &format!("vlan{it}"), it));
    Ok((trunk, hosts.into_iter().collect::<Result<_>>()?))
}

fn start_pair_for_script(sandbox: &Sandbox, script: &str, quorum_mode: QuorumMode) -> Result<Pair> {
    let users = include_str!("../../onlookers/users.conf").lines();
    let lines = &users
        .filter(|line| !line.starts_with('#'))
        .map(str::to_owned)
        .collect::<Vec<_>>();
    if script != "skew" {
        return api::start_api_pair_in_quorum_mode(
            sandbox,
            &tandem_binary_path(),
            quorum_mode,
            lines,
        );
    }
    // The earlier release can join only a cluster that still runs at its cluster version.
    let mut pair = api::start_api_pair_in_quorum_mode(
        sandbox,
        &release::THIRD_RELEASE.binary_path()?,
        quorum_mode,
        lines,
    )?;
    pair.set_executable(&tandem_binary_path());
    pair.terminate(Member::Node(Side::A))?;
    pair.start(Member::Node(Side::A))?;
    pair.wait_until_ready()?;
    Ok(pair)
}

fn execute_command_from_script(
    pair: &mut Pair,
    fast_clock: &mut Option<SimulatedClockApiServer>,
    request: &str,
) -> Result<String> {
    let (verb, name) = request
        .split_once(' ')
        .context("an order is a verb and a member")?;
    let member = Member::ALL
        .into_iter()
        .find(|it| it.name() == name)
        .context("no such member")?;
    match (verb, member) {
        ("ready", _) => return Ok(pair.wait_until_ready()?.name().to_owned()),
        ("pid", _) => return Ok(pair.process_id(member)?.to_string()),
        ("start", _) => pair.start(member)?,
        ("start-adrift", _) => pair.start_with_fake_clock(member)?,
        ("start-with-environment", _) => {
            let variables = std::fs::read_to_string(pair.member_dir(member).join("environment"))?;
            let mut command = Command::new(tandem_binary_path());
            command.envs(variables.lines().filter_map(|line| line.split_once('=')));
            pair.start_with_command(member, command)?;
        }
        ("start-previous", _) => {
            pair.start_with_command(member, Command::new(release::THIRD_RELEASE.binary_path()?))?;
        }
        ("hasten", Member::Witness) => {
            *fast_clock = Some(SimulatedClockApiServer::start(
                pair.host(member),
                pair.directory(),
            )?);
        }
        ("leap", Member::Witness) => fast_clock
            .as_ref()
            .context("no fast-clock server runs")?
            .advance_clock(),
        ("kill", _) => pair.kill(member)?,
        ("stop", _) => ensure!(
            pair.terminate(member)?.success(),
            "it has failed at its end"
        ),
        ("pause", _) => pair.signal(member, Signal::SIGSTOP)?,
        ("resume", _) => pair.signal(member, Signal::SIGCONT)?,
        ("power-off", Member::Node(side)) => pair.power_off(side)?,
        ("plug-in", Member::Node(side)) => pair.network.restore_all_node_links(side)?,
        // These return the path of a network namespace, for `nsenter`.
        ("host", _) => return Ok(pair.host(member).netns().path().display().to_string()),
        ("server", _) => return Ok(pair.network.server.netns().path().display().to_string()),
        ("client", _) => return Ok(pair.network.client.netns().path().display().to_string()),
        _ => bail!("no such order"),
    }
    Ok("done".to_owned())
}
