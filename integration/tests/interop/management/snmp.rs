//! SNMP, polled with Net-SNMP's tools.

use std::fmt::Display;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use integration::reply::{string_field, u64_field};
use integration::sockets::{check_two_way_bulk_transfer, connect_client_to_server};
use integration::{Pair, packages, wait};
use lab::cluster::Member;
use lab::sandbox::Sandbox;
use lab::site::authority_config;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, LAN_GATEWAY, SERVER};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{LAN, start_pair};

/// A secret with the characters that are special in snmpd.conf.
const SECRET: &str = r#"-e a"b\ #c' .1"#;
const V2C: &[&str] = &["-v2c", "-c", SECRET];
const SYS_NAME: &str = ".1.3.6.1.2.1.1.5.0";
const SYS_LOCATION: &str = ".1.3.6.1.2.1.1.6.0";
const IF_HC_IN_OCTETS: &str = ".1.3.6.1.2.1.31.1.1.1.6";
const VRRP_STATUS: &str = ".1.3.6.1.2.1.207.1.1.1.1.6";
const VERDICT: &str = ".1.3.6.1.4.1.8072.9999.9999.1.1.0";
const ENGINE_ID: &str = ".1.3.6.1.6.3.10.2.1.1.0";
const HASHES: [&str; 3] = ["sha", "sha-256", "sha-512"];

/// The arguments for the user who is named after `hash`.
const fn v3<'a>(hash: &'a str, level: &'a str, password: &'a str) -> [&'a str; 13] {
    [
        "-v3",
        "-u",
        hash,
        "-a",
        hash,
        "-l",
        level,
        "-A",
        password,
        "-x",
        "AES",
        "-X",
        "lab-privacy",
    ]
}

/// Runs one of Net-SNMP's tools on the LAN, and returns its output and errors.
fn poll(
    pair: &Pair,
    tool: &str,
    credentials: &[&str],
    agent: impl Display,
    objects: &str,
) -> Result<String> {
    let mut command = Command::new(packages::find_program(tool)?);
    command
        .env("SNMP_PERSISTENT_DIR", pair.directory().join("poller"))
        .env("MIBS", "");
    command
        .args(["-On", "-r1"])
        .args(credentials)
        .arg(agent.to_string())
        .args(objects.split(' '));
    let output = pair.network.client.run(|| command.output())??;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

/// Repeats `attempt` until its output contains `expected`, and returns that output.
fn expect(expected: &str, attempt: impl Fn() -> Result<String>) -> Result<String> {
    wait::until(expected, || {
        let text = attempt()?;
        ensure!(text.contains(expected), "{text}");
        Ok(Some(text))
    })
}

fn enable_snmp(pair: &Pair) -> Result<()> {
    let secret = config::quote(SECRET);
    let mut lines = vec![
        format!("router pair system snmp v2c-community {secret}"),
        "router pair system snmp location cellar".to_owned(),
        format!("{LAN} address 2001:db8:1::1 prefix-length 64"),
        format!("{LAN} host-service snmp access-policy lan permission allow"),
    ];
    for hash in HASHES {
        let settings = [
            format!("authentication-protocol {hash}"),
            format!("authentication-password {secret}"),
            "privacy-password lab-privacy".to_owned(),
        ];
        lines.extend(settings.map(|it| format!("router pair system snmp user {hash} {it}")));
    }
    pair.commit_lines(Side::A, &authority_config(&lines.join("\n")))
}

pub(super) fn snmp_serves_each_node_read_only_to_allowed_pollers(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = start_pair(sandbox)?;
    ensure!(snmpd_process(&pair, active)?.is_none());
    enable_snmp(&pair)?;
    let mut engines = Vec::new();
    for (side, state) in [(active, 3), (active.other(), 2)] {
        let walk = || poll(&pair, "snmpwalk", V2C, side.lan_address(), ".1");
        let text = expect(&format!("{VERDICT} = INTEGER: 1"), walk)?;
        ensure!(
            text.contains(&format!("{SYS_NAME} = STRING: \"{}.pair\"", side.name())),
            "{text}"
        );
        let states = text.lines().filter(|it| it.starts_with(VRRP_STATUS));
        ensure!(
            states
                .filter(|it| it.ends_with(&format!("INTEGER: {state}")))
                .count()
                == 3,
            "{text}"
        );
        engines.push(
            text.lines()
                .find(|it| it.starts_with(ENGINE_ID))
                .map(str::to_owned),
        );
    }
    ensure!(engines.first() != engines.last());
    for hash in HASHES {
        expect(VERDICT, || {
            poll(
                &pair,
                "snmpbulkwalk",
                &v3(hash, "authPriv", SECRET),
                "udp6:[2001:db8:1::1]",
                ".1",
            )
        })?;
    }
    expect_counters_follow_traffic(&pair, active)?;
    expect_access_control(&pair, active)
}

/// Tries writes and wrong credentials, and then closes the service step by step.
fn expect_access_control(pair: &Pair, active: Side) -> Result<()> {
    let read = |credentials: &[&str]| poll(pair, "snmpget", credentials, LAN_GATEWAY, SYS_LOCATION);
    for credentials in [V2C, &v3("sha", "authPriv", SECRET)] {
        expect("noAccess", || {
            poll(
                pair,
                "snmpset",
                credentials,
                LAN_GATEWAY,
                &format!("{SYS_LOCATION} s attic"),
            )
        })?;
    }
    expect("Authentication failure", || {
        read(&v3("sha", "authPriv", "another-password"))
    })?;
    expect("authorizationError", || {
        read(&v3("sha", "authNoPriv", SECRET))
    })?;
    ensure!(read(&["-v2c", "-c", "public"])?.contains("Timeout"));
    expect("cellar", || read(V2C))?;
    let shown = pair.running_config(active)? + &pair.log_tail(Member::Node(active), 10_000);
    ensure!(!shown.contains("lab-privacy") && !shown.contains("#c'"));

    pair.commit_settings(active, &["router pair system snmp v2c-community changed"])?;
    let changed = ["-v2c", "-c", "changed"];
    expect("cellar", || read(&changed))?;
    let process = snmpd_process(pair, active)?.context("no snmpd")?;
    pair.commit_settings(
        active,
        &[&format!(
            "{LAN} host-service snmp access-policy {CLIENT}/32 permission deny"
        )],
    )?;
    expect("Timeout", || read(&changed))?;
    ensure!(
        pair.drop_count(active, "host-service-denied")? > 0
            && snmpd_process(pair, active)? == Some(process)
    );
    pair.commit_settings(active, &[&format!("{LAN} host-service snmp enabled false")])?;
    wait::until_true("snmpd to stop", || {
        Ok(snmpd_process(pair, active)?.is_none())
    })
}

fn expect_counters_follow_traffic(pair: &Pair, active: Side) -> Result<()> {
    let (mut client, mut server, _) = connect_client_to_server(&pair.network, SERVER.into())?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    let wan = || -> Result<(u64, u64)> {
        let all = pair.show_nonempty_array(active, "interfaces", "interfaces")?;
        let wan = all
            .iter()
            .find(|it| string_field(it, "name") == "wan")
            .context("no wan")?;
        Ok((
            u64_field(wan, "giid"),
            string_field(wan, "rx_bytes").parse()?,
        ))
    };
    let (index, before) = wan()?;
    ensure!(before > 500_000, "{before}");
    wait::until_true("the counter of show interfaces", || {
        let text = poll(
            pair,
            "snmpget",
            V2C,
            LAN_GATEWAY,
            &format!("{IF_HC_IN_OCTETS}.{index}"),
        )?;
        let (_, octets) = text
            .trim()
            .split_once("Counter64: ")
            .context(text.clone())?;
        Ok((before..=wan()?.1).contains(&octets.parse()?))
    })
}

/// The running snmpd that the node on `side` has started.
fn snmpd_process(pair: &Pair, side: Side) -> Result<Option<Pid>> {
    let parent = pair.process_id(Member::Node(side))?.to_string();
    let is_snmpd = |id: &i32| {
        let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).unwrap_or_default();
        matches!(stat.split(' ').collect::<Vec<_>>()[..], [_, "(snmpd)", state, of, ..] if state != "Z" && of == parent)
    };
    let mut ids =
        std::fs::read_dir("/proc")?.filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok());
    Ok(ids.find(is_snmpd).map(Pid::from_raw))
}

pub(super) fn a_missing_killed_or_hung_snmpd_is_reported_and_restarted(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, active) = start_pair(sandbox)?;
    let (side, member) = (active.other(), Member::Node(active.other()));
    let program = pair.member_dir(member).join("snmpd");
    pair.terminate(member)?;
    pair.instance(member).edit_file("node.toml", |text| {
        format!("snmpd-program = \"{}\"\n{text}", program.display())
    })?;
    pair.start(member)?;
    pair.wait_until_ready()?;
    enable_snmp(&pair)?;
    let status = || Ok(pair.show(active, "ha")?.to_string());
    expect("is missing; install the package snmpd", status)?;
    pair.wait_for_alarm(active, "snmp-down")?;
    expect("INTEGER: 2", || {
        poll(&pair, "snmpget", V2C, LAN_GATEWAY, VERDICT)
    })?;

    std::os::unix::fs::symlink("/bin/false", &program)?;
    expect("snmpd exited with", status)?;
    std::fs::remove_file(&program)?;
    std::os::unix::fs::symlink(packages::find_program("snmpd")?, &program)?;
    let verdict = || {
        poll(
            &pair,
            "snmpget",
            &v3("sha-256", "authPriv", SECRET),
            side.lan_address(),
            VERDICT,
        )
    };
    for signal in [Signal::SIGKILL, Signal::SIGSTOP] {
        expect("INTEGER: 1", verdict)?;
        kill(snmpd_process(&pair, side)?.context("no snmpd")?, signal)?;
    }
    expect("INTEGER: 1", verdict)?;
    ensure!(
        pair.log_tail(member, 100)
            .contains("snmpd does not work: it does not answer")
    );
    pair.wait_until_active(active).map(drop)
}
