//! The fast path with default offloads and shapers, and the settings of devices.

use anyhow::{Context, Result, ensure};
use integration::sockets::{check_two_way_bulk_transfer, connect_client_to_server};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::{SERVER, SERVER_V6};
use serde_json::Value;

use super::run_on_host;
use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(gso_frames_are_forwarded_by_the_tc_fast_path_across_a_failover),
    case!(short_connections_stay_in_the_kernel_and_their_close_is_replicated),
    case!(flows_received_by_xdp_pass_through_a_tc_shaper),
    case!(disabled_interface_keeps_kernel_arp_and_ipv6_turned_off),
    case!(device_settings_are_enforced_and_restored),
];

fn sum_field(rows: &[Value], key: &str) -> u64 {
    let number = |it: &Value| it.as_u64().or_else(|| it.as_str()?.parse().ok());
    rows.iter().filter_map(|row| number(row.get(key)?)).sum()
}

fn show_interfaces(pair: &Pair, side: Side) -> Result<Vec<Value>> {
    pair.show_nonempty_array(side, "interfaces", "interfaces")
}

fn all_fields_contain(rows: &[Value], key: &str, text: &str) -> bool {
    rows.iter().all(|row| {
        row.get(key)
            .and_then(Value::as_str)
            .is_some_and(|it| it.contains(text))
    })
}

/// Whether the `show interfaces` rows report that BPF programs may not be loaded, as in a user namespace.
fn is_bpf_loading_denied(rows: &[Value]) -> bool {
    all_fields_contain(rows, "fast_path_missing", "Operation not permitted")
}

/// The numbers of packets that a node has forwarded in the kernel and in user space.
pub(crate) fn kernel_and_user_space_packets(pair: &Pair, side: Side) -> Result<(u64, u64)> {
    let processors =
        pair.show_nonempty_array(side, "system utilization session-processors", "processors")?;
    Ok((
        sum_field(&show_interfaces(pair, side)?, "fast_path_packets"),
        sum_field(&processors, "forwarded"),
    ))
}

/// Checks that the fast path `level` forwarded over 95 % of the packets since the counts `before`. A new connection's
/// first packets precede its offload.
pub(crate) fn expect_mostly_offloaded(
    pair: &Pair,
    side: Side,
    level: &str,
    before: (u64, u64),
) -> Result<()> {
    let rows = show_interfaces(pair, side)?;
    let after = kernel_and_user_space_packets(pair, side)?;
    let (fast, slow) = (after.0 - before.0, after.1 - before.1);
    println!("{fast} packets in the kernel, {slow} in user space, after {before:?}");
    let is_fast = all_fields_contain(&rows, "fast_path", level) && fast * 100 > (fast + slow) * 95;
    ensure!(
        is_fast || is_bpf_loading_denied(&rows),
        "{fast} in the kernel, {slow} in user space: {rows:?}"
    );
    Ok(())
}

fn gso_frames_are_forwarded_by_the_tc_fast_path_across_a_failover(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::launch(sandbox, router())?;
    let network = &pair.network;
    let nodes = Side::BOTH.map(|side| &network.node(side).host);
    for host in nodes
        .into_iter()
        .chain([&network.client, &network.server, network.switch.host()])
    {
        let links: Vec<Value> =
            serde_json::from_str(&run_on_host(host, "ip -json link show type veth")?)?;
        for name in links.iter().filter_map(|it| it.get("ifname")?.as_str()) {
            run_on_host(host, &format!("ethtool -K {name} tx on tso on gso on"))?;
        }
    }
    let mut connections = [
        connect_client_to_server(network, SERVER.into())?,
        connect_client_to_server(network, SERVER_V6.into())?,
    ];
    for (client, server, _) in &mut connections {
        check_two_way_bulk_transfer(client, server)?;
    }
    let mut transfer = |pair: &Pair, side| {
        let before = kernel_and_user_space_packets(pair, side)?;
        for (client, server, _) in &mut connections {
            (0..30).try_for_each(|_| check_two_way_bulk_transfer(client, server))?;
        }
        let rows = show_interfaces(pair, side)?;
        ensure!(
            sum_field(&rows, "tx_bytes") <= 1_514 * sum_field(&rows, "tx_packets"),
            "merged frames were counted as packets: {rows:?}"
        );
        // The kernel's counters of a veth count frames.
        let links = run_on_host(&pair.network.node(side).host, "ip -json -stats link")?;
        let sent: Vec<Value> = serde_json::from_str::<Vec<Value>>(&links)?
            .iter()
            .filter(|it| {
                it.get("ifname")
                    .is_some_and(|it| it == "lan0" || it == "wan0")
            })
            .filter_map(|it| it.pointer("/stats64/tx").cloned())
            .collect();
        ensure!(
            sum_field(&sent, "bytes") > 3_000 * sum_field(&sent, "packets"),
            "frames were segmented: {sent:?}"
        );
        expect_mostly_offloaded(pair, side, "tc", before)
    };
    transfer(&pair, active)?;
    pair.wait_for_replication(2)?;
    pair.power_off(active)?;
    transfer(&pair, active.other())
}

fn short_connections_stay_in_the_kernel_and_their_close_is_replicated(
    sandbox: &Sandbox,
) -> Result<()> {
    const CONNECTIONS: usize = 20;
    let (pair, active) = Pair::launch(sandbox, router())?;
    let (_, before) = kernel_and_user_space_packets(&pair, active)?;
    for server in [SERVER.into(), SERVER_V6.into()].repeat(CONNECTIONS / 2) {
        drop(connect_client_to_server(&pair.network, server)?);
    }
    for side in Side::BOTH {
        wait::until_true("all connections to be in time-wait", || {
            let reply = pair.show(side, "sessions")?;
            let sessions = reply.get("sessions").and_then(Value::as_array);
            let states = sessions
                .into_iter()
                .flatten()
                .filter_map(|it| it.get("state"));
            Ok(states.filter(|it| *it == "time-wait").count() >= CONNECTIONS)
        })?;
    }
    // A connection has at least six segments. The first of each family may precede neighbour resolution.
    let slow = kernel_and_user_space_packets(&pair, active)?.1 - before;
    ensure!(
        slow < 3 * CONNECTIONS as u64 || is_bpf_loading_denied(&show_interfaces(&pair, active)?),
        "{slow} packets in user space"
    );
    Ok(())
}

fn flows_received_by_xdp_pass_through_a_tc_shaper(sandbox: &Sandbox) -> Result<()> {
    const BULK_TRANSFERS: u64 = 4;
    let mut pair = Pair::build(sandbox, router().fast_path("xdp"))?;
    pair.network.enable_xdp_redirect()?;
    for side in Side::BOTH {
        run_on_host(
            &pair.network.node(side).host,
            "tc qdisc add dev wan0 root tbf rate 1gbit burst 1mb limit 4mb",
        )?;
    }
    let active = pair.start_and_wait()?;
    let (mut client, mut server, _) = connect_client_to_server(&pair.network, SERVER.into())?;
    check_two_way_bulk_transfer(&mut client, &mut server)?;
    let before = kernel_and_user_space_packets(&pair, active)?;
    (0..BULK_TRANSFERS).try_for_each(|_| check_two_way_bulk_transfer(&mut client, &mut server))?;
    let shown = run_on_host(
        &pair.network.node(active).host,
        "tc -json -stats qdisc show dev wan0 root",
    )?;
    let shaped = sum_field(&serde_json::from_str::<Vec<Value>>(&shown)?, "bytes");
    ensure!(shaped > (BULK_TRANSFERS + 1) * 512 * 1024, "{shown}");
    expect_mostly_offloaded(&pair, active, "xdp", before)
}

fn dmz_device_settings(host: &Host) -> Result<String> {
    let mut all = run_on_host(host, "ethtool -k dmz0")?;
    for (family, name) in [
        ("ipv4", "forwarding"),
        ("ipv4", "arp_ignore"),
        ("ipv4", "send_redirects"),
        ("ipv6", "disable_ipv6"),
    ] {
        all += &read_sysctl(host, &format!("{family}/conf/dmz0/{name}"))?;
    }
    Ok(all)
}

fn read_sysctl(host: &Host, path: &str) -> Result<String> {
    host.run(|| std::fs::read_to_string(format!("/proc/sys/net/{path}")))?
        .context("sysctl")
}

fn device_settings_are_enforced_and_restored(sandbox: &Sandbox) -> Result<()> {
    const DMZ_DEVICE_PATH: &str = "router pair node b device-interface dmz";
    let (mut pair, _) = Pair::launch(sandbox, router().fast_path("xdp"))?;
    let host = &pair.network.node(Side::B).host;
    host.set_sysctl("ipv4.ip_forward", "0")?;
    host.set_sysctl("ipv4.ip_forward", "1")?;
    for device in ["lan0", "wan0"] {
        wait::until_true("kernel forwarding to be disabled", || {
            Ok(read_sysctl(host, &format!("ipv4/conf/{device}/forwarding"))? == "0\n")
        })?;
    }

    run_on_host(host, "ip link add dmz0 up type veth peer name dmz1")?;
    run_on_host(host, "ip link set dmz1 up")?;
    let original = dmz_device_settings(host)?;
    pair.commit_settings(
        Side::A,
        &[
            &format!("{DMZ_DEVICE_PATH} interface-name dmz0"),
            &format!("{DMZ_DEVICE_PATH} network-interface dmz global-id 9"),
            &format!(
                "{DMZ_DEVICE_PATH} network-interface dmz address 198.51.100.1 prefix-length 24"
            ),
        ],
    )?;
    pair.wait_for_same_config()?;
    ensure!(dmz_device_settings(host)? != original);

    pair.terminate(Member::Node(Side::B))?;
    pair.start(Member::Node(Side::B))?;
    pair.wait_until_ready()?;
    let host = &pair.network.node(Side::B).host;
    ensure!(dmz_device_settings(host)? != original);
    pair.commit_lines(
        Side::A,
        &format!("delete config authority {DMZ_DEVICE_PATH}"),
    )?;
    ensure!(release_port(&pair, "dmz0")?.status.success());
    wait::until_true("the original settings", || {
        Ok(dmz_device_settings(host)? == original)
    })
}

/// Runs `tandem release-port` on the machine of node b.
fn release_port(pair: &Pair, device: &str) -> Result<std::process::Output> {
    let member = Member::Node(Side::B);
    let mut command = pair.cli_command(&["release-port", device, "--config"]);
    command.arg(pair.member_dir(member).join("node.toml"));
    Ok(pair.host(member).run(|| command.output())??)
}

/// Waits until the kernel's ARP and IPv6 on `device` of node b are disabled (`is_closed`) or enabled, both now and in
/// the sysctl file for the next boot.
fn wait_for_kernel_ip_disabled(pair: &Pair, device: &str, is_closed: bool) -> Result<()> {
    let file = pair.member_dir(Member::Node(Side::B)).join("node.sysctl");
    wait::until_true(&format!("{device} closed: {is_closed}"), || {
        let host = &pair.network.node(Side::B).host;
        let line = format!("-net/ipv6/conf/{device}/disable_ipv6 = 1\n");
        let found = [
            read_sysctl(host, &format!("ipv4/conf/{device}/arp_ignore"))? == "8\n",
            read_sysctl(host, &format!("ipv6/conf/{device}/disable_ipv6"))? == "1\n",
            std::fs::read_to_string(&file)?.contains(&line),
        ];
        Ok(found == [is_closed; 3])
    })
}

fn disabled_interface_keeps_kernel_arp_and_ipv6_turned_off(sandbox: &Sandbox) -> Result<()> {
    const DEVICE_PATH_PREFIX: &str = "router pair node b device-interface";
    let (mut pair, _) = Pair::launch(sandbox, router())?;
    let create = |pair: &Pair, device: &str| {
        let host = &pair.network.node(Side::B).host;
        host.set_sysctl("ipv6.conf.default.disable_ipv6", "0")?;
        run_on_host(host, &format!("ip link add {device} up type veth"))
    };
    for device in ["dmz0", "own4", "own6"] {
        create(&pair, device)?;
    }
    let host = &pair.network.node(Side::B).host;
    run_on_host(host, "ip address add 198.19.7.1/24 dev own4")?;
    run_on_host(host, "ip address add 2001:db8:7::1/64 dev own6")?;
    pair.commit_settings(
        Side::B,
        &[
            &format!("{DEVICE_PATH_PREFIX} dmz interface-name dmz0"),
            &format!("{DEVICE_PATH_PREFIX} dmz network-interface dmz global-id 9"),
            &format!("{DEVICE_PATH_PREFIX} dmz network-interface dmz address 198.51.100.1 prefix-length 24"),
        ],
    )?;
    wait_for_kernel_ip_disabled(&pair, "dmz0", true)?;

    let edit = |pair: &Pair, lines: &[String]| {
        let mut words = vec!["shell"];
        words.extend(lines.iter().map(String::as_str).chain(["commit"]));
        pair.run_cli(Side::B, &words)
    };
    let disable = format!("config authority {DEVICE_PATH_PREFIX} dmz enabled false");
    let mut lines = vec![disable];
    for (id, device) in [(10, "own4"), (11, "own6"), (12, "late0")] {
        let network = format!("network-interface {device}");
        let settings = [
            format!("interface-name {device}"),
            "enabled false".to_owned(),
            format!("{network} global-id {id}"),
            format!("{network} address 198.19.{id}.1 prefix-length 24"),
        ];
        lines.extend(
            settings.map(|it| format!("config authority {DEVICE_PATH_PREFIX} {device} {it}")),
        );
    }
    edit(&pair, &lines)?.expect_success("is committed")?;
    // The node has run its periodic check with this configuration once the late device is closed.
    create(&pair, "late0")?;
    wait_for_kernel_ip_disabled(&pair, "late0", true)?;
    wait_for_kernel_ip_disabled(&pair, "dmz0", true)?;
    wait_for_kernel_ip_disabled(&pair, "own4", false)?;
    wait_for_kernel_ip_disabled(&pair, "own6", false)?;

    pair.terminate(Member::Node(Side::B))?;
    run_on_host(&pair.network.node(Side::B).host, "ip link delete late0")?;
    create(&pair, "late0")?;
    pair.start(Member::Node(Side::B))?;
    pair.wait_until_ready()?;
    wait_for_kernel_ip_disabled(&pair, "late0", true)?;
    wait_for_kernel_ip_disabled(&pair, "dmz0", true)?;

    let delete = format!("delete config authority {DEVICE_PATH_PREFIX} dmz");
    let is_released = release_port(&pair, "dmz0")?.status.success();
    ensure!(!is_released, "a configured port was released");
    edit(&pair, &[delete])?.expect_success("Linux cannot use dmz0 of node b")?;
    check_removed_port_stays_closed_until_released(&pair, "dmz0")
}

fn check_removed_port_stays_closed_until_released(pair: &Pair, device: &str) -> Result<()> {
    let (host, span) = (
        &pair.network.node(Side::B).host,
        std::time::Duration::from_secs(3),
    );
    let expect_ipv6_disabled = |value: &str| {
        wait::check_repeatedly_for(span, || {
            ensure!(
                read_sysctl(host, &format!("ipv6/conf/{device}/disable_ipv6"))?.trim() == value
            );
            Ok(())
        })
    };
    expect_ipv6_disabled("1")?;
    // A recreated device starts with the kernel's defaults.
    run_on_host(host, &format!("ip link delete {device}"))?;
    run_on_host(host, &format!("ip link add {device} up type veth"))?;
    wait_for_kernel_ip_disabled(pair, device, true)?;
    ensure!(release_port(pair, device)?.status.success());
    wait_for_kernel_ip_disabled(pair, device, false)?;
    expect_ipv6_disabled("0")
}
