//! `tandem trace`, recent drops, hit counts and `delete sessions`.

mod seeded;

use std::io::{Read as _, Write as _};
use std::net::UdpSocket;

use anyhow::{Context, Result, bail, ensure};
use integration::reply::{string_field, u64_field};
use integration::sockets::{bind_udp, check_two_way_bulk_transfer, connect_client_to_server};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::sandbox::Sandbox;
use lab::site::Fault;
use lab::topology::Side;
use lab::topology::pair_witness::{CLIENT, SERVER};

use crate::TANDEM_BINARY;
use seeded::trace_command_agrees_with_1000_real_flows;

pub(crate) const CASES: &[Case] = &[
    case!(trace_explains_drops_by_policy_and_routing),
    case!(trace_reports_exhausted_nat_ports).mark_as_slow(),
    case!(trace_command_agrees_with_1000_real_flows).mark_as_slow(),
    case!(deleted_sessions_stay_deleted_after_a_failover),
];

const MISCONFIGURED_POLICY: &str = "\
service blocked address 203.0.113.20
service blocked access-policy lan
service blocked access-policy 192.0.2.96/28 permission deny
router pair service-route blocked service-name blocked
router pair service-route blocked use-learned-routes true
tenant staff
service payroll address 203.0.113.10
service payroll transport udp port-range 99
service payroll access-policy staff
router pair service-route payroll service-name payroll
router pair service-route payroll use-learned-routes true
router pair sessions dns-timeout 600000
";

fn trace_explains_drops_by_policy_and_routing(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::start_with_settings(sandbox, TANDEM_BINARY, MISCONFIGURED_POLICY)?;
    pair.commit_settings(active, &["router pair routing default-instance static-route 198.51.100.0/25 1 next-hop 203.0.113.77"])?;
    let client = bind_udp(&pair.network.client, CLIENT.into())?;
    for (target, reason, cause) in [
        (
            "203.0.113.20",
            "access-denied",
            "by the rule 'deny 192.0.2.96/28'",
        ),
        (
            "198.51.100.200",
            "no-route",
            "The FIB has no route to 198.51.100.200",
        ),
        (
            "198.51.100.7",
            "neighbor-unreachable",
            "Next hop 203.0.113.77 on wan does not answer",
        ),
        (
            "203.0.113.10",
            "access-denied",
            "in tenant lan by the rule 'deny by default'.\nRules that admit other sources: allow staff.\n\
             To connect the networks, add a firewall rule with 'ingress-interface lan', 'destination subnet:wan'",
        ),
    ] {
        client.send_to(b"x", (target, 99))?;
        pair.expect_cli(
            active,
            &format!("trace {CLIENT} {target} --protocol udp --port 99"),
            0,
            &[reason, cause],
        )?;
        let view = format!("drops recent --address {target} --reason {reason}");
        wait::until(&view, || {
            pair.show_nonempty_array(active, &view, "drops").map(Some)
        })?;
    }
    check_show_and_trace_output(&pair, active)?;
    check_trace_of_uncommitted_config(&pair, active)
}

fn check_show_and_trace_output(pair: &Pair, active: Side) -> Result<()> {
    for (line, exit, expected) in [
        ("show drops recent", 0, "deny 192.0.2.96/28"),
        ("show service", 0, "allow staff"),
        ("show tenant", 0, "<global>"),
        ("show service none", 1, "no service 'none'"),
        ("trace 192.0.2.100 192.0.2.1", 0, "The router itself"),
        ("trace 192.0.2.100 192.0.2.1 port 22", 0, "No host-service"),
        (
            "trace 192.0.2.100 192.0.2.1 interface none",
            1,
            "no network-interface",
        ),
    ] {
        pair.expect_cli(active, line, exit, &[expected])?;
    }
    pair.expect_cli(
        active.other(),
        "trace 192.0.2.100 203.0.113.20",
        0,
        &["access-denied", "standby"],
    )
}

fn check_trace_of_uncommitted_config(pair: &Pair, active: Side) -> Result<()> {
    let (fix, flow) = (
        "config authority service payroll access-policy lan",
        "trace 192.0.2.100 203.0.113.10:99 protocol udp",
    );
    pair.run_cli(active, &["shell", fix, &format!("{flow} candidate"), flow])?
        .expect_exit(0, &["leaves by wan", "access-denied"])
}

fn trace_reports_exhausted_nat_ports(sandbox: &Sandbox) -> Result<()> {
    let settings = [
        integration::flows::RANDOM_NAT_PORTS_CONFIG,
        MISCONFIGURED_POLICY,
    ]
    .concat();
    let (mut pair, active) = Pair::start_with_settings(sandbox, TANDEM_BINARY, &settings)?;
    // Resolves the next hop.
    pair.run_trace_command(active, "192.0.2.100 203.0.113.10", None)?;
    // The rest needs no quorum, and is faster without replication.
    pair.kill(Member::Node(active.other()))?;
    pair.kill(Member::Witness)?;
    exhaust_nat_ports(&pair, active)?;
    let cause = "203.0.113.1 has no free port for UDP 203.0.113.10:53";
    pair.expect_cli(
        active,
        "trace 192.0.2.100:999 203.0.113.10:53 --protocol udp",
        0,
        &["nat-exhausted", cause],
    )?;
    pair.expect_cli(
        active,
        "trace 192.0.2.100:999 203.0.113.10:54 --protocol udp",
        0,
        &["leaves by wan"],
    )?;
    pair.expect_cli(
        active,
        "delete sessions --port 2000",
        6,
        &["did not confirm"],
    )?;
    wait::until_true("the released port", || {
        let trace = pair.run_trace_command(
            active,
            "192.0.2.100:999 203.0.113.10:53 --protocol udp",
            None,
        )?;
        Ok(string_field(&trace, "verdict") == "forward")
    })
}

/// Exhausts the NAT ports by opening sessions to one destination until two batches in a row are refused.
fn exhaust_nat_ports(pair: &Pair, active: Side) -> Result<()> {
    const SESSIONS_PER_BATCH: u16 = 500;
    let (batches, mut refused) = ((1_000..65_500).step_by(SESSIONS_PER_BATCH.into()), 0);
    let send = |port: u16| UdpSocket::bind((CLIENT, port))?.send_to(b"x", (SERVER, 53));
    let _sink = pair
        .network
        .server
        .run(|| UdpSocket::bind((SERVER, 53)))??;
    let mut before = 0;
    for first in batches.cycle().take(400) {
        pair.network.client.run(|| {
            (first..first + SESSIONS_PER_BATCH).try_for_each(|port| send(port).map(drop))
        })??;
        let sessions = wait::until("the queue to drain", || {
            let processors = pair.show_nonempty_array(active, "processors", "processors")?;
            let sum = |name: &str| processors.iter().map(|it| u64_field(it, name)).sum::<u64>();
            Ok((sum("queue_depth") == 0).then(|| sum("sessions")))
        })?;
        if std::mem::replace(&mut before, sessions) == sessions && sessions > 55_000 {
            let count = pair.drop_count(active, "nat-exhausted")?;
            // One shortage may end with the next port block.
            if refused > 0 && count > refused {
                return Ok(());
            }
            refused = count;
        } else {
            refused = 0;
        }
    }
    bail!("the ports did not run out: {}", pair.show(active, "drops")?)
}

fn deleted_sessions_stay_deleted_after_a_failover(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, active) = Pair::start_with_settings(sandbox, TANDEM_BINARY, "")?;
    let open = || -> Result<_> {
        let (mut client, mut server, _) = connect_client_to_server(&pair.network, SERVER.into())?;
        check_two_way_bulk_transfer(&mut client, &mut server)?;
        Ok((client, server))
    };
    let [mut first, mut second, mut kept] = [open()?, open()?, open()?];
    pair.wait_for_replication(3)?;
    pair.expect_cli(active, "delete sessions", 5, &["--force"])?;
    pair.expect_cli(active, "delete sessions --service typo", 1, &["no service"])?;
    let [one, two] = [first.1.local_addr()?.port(), second.1.local_addr()?.port()];
    pair.expect_cli(
        active.other(),
        &format!("delete sessions --port {one}"),
        0,
        &["deleted: 1"],
    )?;
    pair.run_cli(active, &["shell", &format!("delete sessions port {two}")])?
        .expect_success("deleted: 1")?;
    for side in Side::BOTH {
        let left = pair.show_nonempty_array(side, "sessions", "sessions")?;
        ensure!(left.len() == 1, "node {} has {left:?}", side.name());
    }
    wait::until_true("the audit record", || {
        let events = pair.show_nonempty_array(active, "events audit", "events")?;
        Ok(events
            .iter()
            .any(|it| string_field(it, "message") == format!("DeleteSessions port={two}")))
    })?;
    expect_connection_reset(&mut first.0)?;
    pair.fail_over(active, Fault::PowerCut)?;
    check_two_way_bulk_transfer(&mut kept.0, &mut kept.1)?;
    expect_connection_reset(&mut second.0)
}

fn expect_connection_reset(stream: &mut std::net::TcpStream) -> Result<()> {
    let result = stream
        .write_all(b"x")
        .and_then(|()| stream.read_exact(&mut [0]));
    let error = result.err().context("the connection is alive")?;
    ensure!(
        error.kind() == std::io::ErrorKind::ConnectionReset,
        "{error}"
    );
    Ok(())
}
