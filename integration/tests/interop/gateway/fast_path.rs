//! The fast path with default offloads and shapers, and the settings of devices.

use anyhow::{Context, Result, ensure};
use integration::sockets::{tcp_pair, transfer_bulk};
use integration::{Pair, PairOptions, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER, SERVER_V6};
use serde_json::Value;

use super::{run, with_fast_path};
use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[
    case!(large_frames_stay_in_the_kernel_across_a_failover),
    case!(flows_from_xdp_pass_through_a_shaper),
    case!(a_disabled_port_stays_closed),
    case!(device_settings_are_enforced_and_restored),
];

fn sum(rows: &[Value], key: &str) -> u64 {
    let number = |it: &Value| it.as_u64().or_else(|| it.as_str()?.parse().ok());
    rows.iter().filter_map(|row| number(row.get(key)?)).sum()
}

fn interfaces(pair: &Pair, side: Side) -> Result<Vec<Value>> {
    pair.list(side, "interfaces", "interfaces")
}

fn all_have(rows: &[Value], key: &str, text: &str) -> bool {
    rows.iter().all(|row| {
        row.get(key)
            .and_then(Value::as_str)
            .is_some_and(|it| it.contains(text))
    })
}

/// A lab in a user namespace cannot load BPF programs.
fn is_unprivileged(rows: &[Value]) -> bool {
    all_have(rows, "fast_path_missing", "Operation not permitted")
}

/// The packets that a node has forwarded in the kernel and in user space.
fn forwarded(pair: &Pair, side: Side) -> Result<(u64, u64)> {
    let processors = pair.list(side, "system utilization session-processors", "processors")?;
    Ok((
        sum(&interfaces(pair, side)?, "fast_path_packets"),
        sum(&processors, "forwarded"),
    ))
}

/// Checks the packets since `before`. How many packets of a new connection precede its offload depends on the scheduler.
fn ensure_mostly_fast(pair: &Pair, side: Side, level: &str, before: (u64, u64)) -> Result<()> {
    let rows = interfaces(pair, side)?;
    let after = forwarded(pair, side)?;
    let (fast, slow) = (after.0 - before.0, after.1 - before.1);
    println!("{fast} packets in the kernel, {slow} in user space, after {before:?}");
    let is_fast = all_have(&rows, "fast_path", level) && fast * 100 > (fast + slow) * 95;
    ensure!(
        is_fast || is_unprivileged(&rows),
        "{fast} in the kernel, {slow} in user space: {rows:?}"
    );
    Ok(())
}

fn large_frames_stay_in_the_kernel_across_a_failover(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_all(sandbox, TANDEM, PairOptions::default())?;
    let network = &pair.network;
    let nodes = Side::BOTH.map(|side| &network.node(side).host);
    for host in nodes
        .into_iter()
        .chain([&network.client, &network.server, network.switch.host()])
    {
        let links: Vec<Value> = serde_json::from_str(&run(host, "ip -json link show type veth")?)?;
        for name in links.iter().filter_map(|it| it.get("ifname")?.as_str()) {
            run(host, &format!("ethtool -K {name} tx on tso on gso on"))?;
        }
    }
    let mut connections = [
        tcp_pair(network, SERVER.into())?,
        tcp_pair(network, SERVER_V6.into())?,
    ];
    for (client, server, _) in &mut connections {
        transfer_bulk(client, server)?;
    }
    let mut transfer = |pair: &Pair, side| {
        let before = forwarded(pair, side)?;
        for (client, server, _) in &mut connections {
            (0..30).try_for_each(|_| transfer_bulk(client, server))?;
        }
        let rows = interfaces(pair, side)?;
        ensure!(
            sum(&rows, "tx_bytes") > 3_000 * sum(&rows, "tx_packets"),
            "frames were segmented: {rows:?}"
        );
        ensure_mostly_fast(pair, side, "tc", before)
    };
    transfer(&pair, active)?;
    pair.wait_for_replication(2)?;
    pair.fail(active)?;
    transfer(&pair, active.other())
}

fn flows_from_xdp_pass_through_a_shaper(sandbox: &Sandbox) -> Result<()> {
    const ROUNDS: u64 = 4;
    let edit = |name: &str, text: &str| with_fast_path("xdp", name, text);
    let mut pair = Pair::prepare(
        sandbox,
        TANDEM,
        PairOptions {
            edit: &edit,
            ..PairOptions::default()
        },
    )?;
    pair.network.enable_xdp_redirect()?;
    for side in Side::BOTH {
        run(
            &pair.network.node(side).host,
            "tc qdisc add dev wan0 root tbf rate 1gbit burst 1mb limit 4mb",
        )?;
    }
    for member in Member::ALL {
        pair.start(member)?;
    }
    let active = pair.wait_until_ready()?;
    let (mut client, mut server, _) = tcp_pair(&pair.network, SERVER.into())?;
    transfer_bulk(&mut client, &mut server)?;
    let before = forwarded(&pair, active)?;
    (0..ROUNDS).try_for_each(|_| transfer_bulk(&mut client, &mut server))?;
    let shown = run(
        &pair.network.node(active).host,
        "tc -json -stats qdisc show dev wan0 root",
    )?;
    let shaped = sum(&serde_json::from_str::<Vec<Value>>(&shown)?, "bytes");
    ensure!(shaped > (ROUNDS + 1) * 512 * 1024, "{shown}");
    ensure_mostly_fast(&pair, active, "xdp", before)
}

fn settings(host: &Host) -> Result<String> {
    let mut all = run(host, "ethtool -k dmz0")?;
    for (family, name) in [
        ("ipv4", "forwarding"),
        ("ipv4", "arp_ignore"),
        ("ipv4", "send_redirects"),
        ("ipv6", "disable_ipv6"),
    ] {
        all += &sysctl(host, &format!("{family}/conf/dmz0/{name}"))?;
    }
    Ok(all)
}

fn sysctl(host: &Host, path: &str) -> Result<String> {
    host.run(|| std::fs::read_to_string(format!("/proc/sys/net/{path}")))?
        .context("sysctl")
}

fn device_settings_are_enforced_and_restored(sandbox: &Sandbox) -> Result<()> {
    const DEVICE: &str = "router pair node b device-interface dmz";
    let edit = |name: &str, text: &str| with_fast_path("xdp", name, text);
    let (mut pair, _) = Pair::start_all(
        sandbox,
        TANDEM,
        PairOptions {
            edit: &edit,
            ..PairOptions::default()
        },
    )?;
    let host = &pair.network.node(Side::B).host;
    host.set_sysctl("ipv4.ip_forward", "0")?;
    host.set_sysctl("ipv4.ip_forward", "1")?;
    for device in ["lan0", "wan0"] {
        wait::until_true("kernel forwarding to be disabled", || {
            Ok(sysctl(host, &format!("ipv4/conf/{device}/forwarding"))? == "0\n")
        })?;
    }

    run(host, "ip link add dmz0 up type veth peer name dmz1")?;
    run(host, "ip link set dmz1 up")?;
    let original = settings(host)?;
    pair.configure(
        Side::A,
        &[
            &format!("{DEVICE} interface-name dmz0"),
            &format!("{DEVICE} network-interface dmz global-id 9"),
            &format!("{DEVICE} network-interface dmz address 198.51.100.1 prefix-length 24"),
        ],
    )?;
    pair.wait_for_same_config()?;
    ensure!(settings(host)? != original);

    pair.terminate(Member::Node(Side::B))?;
    pair.start(Member::Node(Side::B))?;
    pair.wait_until_ready()?;
    let host = &pair.network.node(Side::B).host;
    ensure!(settings(host)? != original);
    pair.run_cli(
        Side::A,
        &[
            "shell",
            &format!("delete config authority {DEVICE}"),
            "commit",
        ],
    )?
    .expect_success("is committed")?;
    wait::until_true("the original settings", || Ok(settings(host)? == original))
}

/// Waits until `device` of node b is closed or open, both now and at the next boot.
fn has_state(pair: &Pair, device: &str, is_closed: bool) -> Result<()> {
    let file = pair.home(Member::Node(Side::B)).join("node.sysctl");
    wait::until_true(&format!("{device} closed: {is_closed}"), || {
        let host = &pair.network.node(Side::B).host;
        let line = format!("-net/ipv6/conf/{device}/disable_ipv6 = 1\n");
        let found = [
            sysctl(host, &format!("ipv4/conf/{device}/arp_ignore"))? == "8\n",
            sysctl(host, &format!("ipv6/conf/{device}/disable_ipv6"))? == "1\n",
            std::fs::read_to_string(&file)?.contains(&line),
        ];
        Ok(found == [is_closed; 3])
    })
}

fn a_disabled_port_stays_closed(sandbox: &Sandbox) -> Result<()> {
    const NODE: &str = "router pair node b device-interface";
    let (mut pair, _) = Pair::start_all(sandbox, TANDEM, PairOptions::default())?;
    let create = |pair: &Pair, device: &str| {
        let host = &pair.network.node(Side::B).host;
        host.set_sysctl("ipv6.conf.default.disable_ipv6", "0")?;
        run(host, &format!("ip link add {device} up type veth"))
    };
    for device in ["dmz0", "own4", "own6"] {
        create(&pair, device)?;
    }
    let host = &pair.network.node(Side::B).host;
    run(host, "ip address add 198.19.7.1/24 dev own4")?;
    run(host, "ip address add 2001:db8:7::1/64 dev own6")?;
    pair.configure(
        Side::B,
        &[
            &format!("{NODE} dmz interface-name dmz0"),
            &format!("{NODE} dmz network-interface dmz global-id 9"),
            &format!("{NODE} dmz network-interface dmz address 198.51.100.1 prefix-length 24"),
        ],
    )?;
    has_state(&pair, "dmz0", true)?;

    let edit = |pair: &Pair, lines: &[String]| {
        let mut words = vec!["shell"];
        words.extend(lines.iter().map(String::as_str).chain(["commit"]));
        pair.run_cli(Side::B, &words)
    };
    let mut lines = vec![format!("config authority {NODE} dmz enabled false")];
    for (id, device) in [(10, "own4"), (11, "own6"), (12, "late0")] {
        let network = format!("network-interface {device}");
        let settings = [
            format!("interface-name {device}"),
            "enabled false".to_owned(),
            format!("{network} global-id {id}"),
            format!("{network} address 198.19.{id}.1 prefix-length 24"),
        ];
        lines.extend(settings.map(|it| format!("config authority {NODE} {device} {it}")));
    }
    edit(&pair, &lines)?.expect_success("is committed")?;
    // The node has run its periodic check with this configuration once the late device is closed.
    create(&pair, "late0")?;
    for (device, is_closed) in [
        ("late0", true),
        ("dmz0", true),
        ("own4", false),
        ("own6", false),
    ] {
        has_state(&pair, device, is_closed)?;
    }

    pair.terminate(Member::Node(Side::B))?;
    run(&pair.network.node(Side::B).host, "ip link delete late0")?;
    create(&pair, "late0")?;
    pair.start(Member::Node(Side::B))?;
    pair.wait_until_ready()?;
    has_state(&pair, "late0", true)?;
    has_state(&pair, "dmz0", true)?;

    edit(&pair, &[format!("delete config authority {NODE} dmz")])?
        .expect_success("Linux takes back dmz0 of node b")?;
    has_state(&pair, "dmz0", false)
}
