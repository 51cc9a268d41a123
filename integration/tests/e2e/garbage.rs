//! Malformed input on every socket and link of a running pair.

use std::io::Write as _;
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{frame_sender, seeded_bytes};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use serde_json::Value;
use socket2::{Domain, Socket, Type};

use crate::router;
use crate::support::under_load;

pub(crate) const CASES: &[Case] = &[
    case!(malformed_input_on_every_socket_is_counted_and_harmless),
    case!(idle_connection_flood_does_not_exhaust_descriptors_or_affect_readiness).mark_as_slow(),
];

fn malformed_input_on_every_socket_is_counted_and_harmless(sandbox: &Sandbox) -> Result<()> {
    under_load(router(), 20).run(sandbox, |pair, active, load| {
        let epoch = pair.ha_status(active)?.epoch;
        let before = (
            invalid_advert_count(pair, active)?,
            pair.drop_count(active, "malformed")?,
        );

        for side in Side::BOTH {
            send_garbage_to_raft(
                &pair.network.witness,
                (side.switched_ha_address(), 7400).into(),
            )?;
            send_garbage_heartbeats(
                &pair.network.witness,
                (side.switched_ha_address(), 7401).into(),
            )?;
        }
        send_garbage_adverts(&pair.network.client)?;
        send_garbage_frames(&pair.network.client)?;

        wait::until_true("the counters to move", || {
            let after = (
                invalid_advert_count(pair, active)?,
                pair.drop_count(active, "malformed")?,
            );
            Ok(after.0 > before.0 && after.1 > before.1)
        })?;
        pair.expect_no_failover(active, Duration::from_millis(500))?;
        load.wait_until_flowing()?;
        ensure!(
            pair.ha_status(active)?.epoch == epoch,
            "the epoch has moved"
        );
        ensure!(pair.wait_until_ready()? == active, "the role has moved");
        load.stop_and_verify()
    })
}

/// Checks that 600 idle TCP connections to the nodes' Raft ports neither exhaust file descriptors nor affect readiness.
fn idle_connection_flood_does_not_exhaust_descriptors_or_affect_readiness(
    sandbox: &Sandbox,
) -> Result<()> {
    const CONNECTIONS_PER_NODE: usize = 300;
    under_load(router(), 20).run(sandbox, |pair, active, load| {
        let flood = pair.network.witness.run(|| -> Result<Vec<TcpStream>> {
            let targets =
                Side::BOTH.map(|side| SocketAddr::from((side.switched_ha_address(), 7400)));
            let connect = |target: &SocketAddr| Ok(TcpStream::connect(target)?);
            targets
                .iter()
                .cycle()
                .take(2 * CONNECTIONS_PER_NODE)
                .map(connect)
                .collect()
        })??;

        for side in Side::BOTH {
            let open = open_descriptor_count(pair, side)?;
            ensure!(
                open < CONNECTIONS_PER_NODE,
                "node {} has {open} descriptors",
                side.name()
            );
        }
        pair.expect_no_failover(active, Duration::from_millis(500))?;
        ensure!(pair.wait_until_ready()? == active, "the role has moved");
        load.wait_until_flowing()?;
        drop(flood);
        load.stop_and_verify()
    })
}

/// The number of open file descriptors of a node's process.
fn open_descriptor_count(pair: &Pair, side: Side) -> Result<usize> {
    let id = pair.process_id(Member::Node(side))?;
    Ok(std::fs::read_dir(format!("/proc/{id}/fd"))?.count())
}

fn invalid_advert_count(pair: &Pair, side: Side) -> Result<u64> {
    let reply = pair.show(side, "vrrp")?;
    let routers = reply.get("virtual_routers").and_then(Value::as_array);
    let invalid = |router: &Value| router.get("adverts_invalid").and_then(Value::as_u64);
    Ok(routers.into_iter().flatten().filter_map(invalid).sum())
}

/// Opens four connections that send random bytes, HTTP/1.1, an HTTP/2 preface followed by noise, and nothing.
fn send_garbage_to_raft(host: &Host, target: SocketAddr) -> Result<()> {
    let preface = [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        seeded_bytes(5, 4_096),
    ]
    .concat();
    let payloads = [
        seeded_bytes(1, 65_536),
        b"GET / HTTP/1.1\r\nHost: a\r\n\r\n".to_vec(),
        preface,
        Vec::new(),
    ];
    host.run(|| -> Result<()> {
        for payload in &payloads {
            let mut stream = TcpStream::connect(target)?;
            // The node may close the connection before it has read everything.
            let _hung_up = stream.write_all(payload);
        }
        Ok(())
    })?
}

fn send_garbage_heartbeats(host: &Host, target: SocketAddr) -> Result<()> {
    host.run(|| -> Result<()> {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        for length in (0..1_400).step_by(7) {
            socket.send_to(&seeded_bytes(9, length), target)?;
        }
        Ok(())
    })?
}

/// Sends malformed VRRP advertisements of many lengths, with valid and invalid TTL, from a LAN host.
fn send_garbage_adverts(host: &Host) -> Result<()> {
    let group = SocketAddr::from(([224, 0, 0, 18], 0)).into();
    let socket = host.run(|| Socket::new(Domain::IPV4, Type::RAW, Some(112.into())))??;
    for (seed, ttl) in [(1, 255), (2, 64)] {
        socket.set_multicast_ttl_v4(ttl)?;
        for length in 0..64 {
            // Version 3, type advertisement and the pair's VRID, followed by random bytes.
            let mut advert = vec![0x31, 10];
            advert.extend(seeded_bytes(seed, length));
            socket.send_to(&advert, &group)?;
        }
    }
    Ok(())
}

/// Sends frames of every Ethernet type that the gateway parses, with random bytes after the Ethernet header.
fn send_garbage_frames(host: &Host) -> Result<()> {
    const DESTINATION_MACS: [[u8; 6]; 4] = [
        [0x00, 0x00, 0x5e, 0x00, 0x01, 0x0a],
        [0x00, 0x00, 0x5e, 0x00, 0x02, 0x0a],
        [0xff; 6],
        [0x33, 0x33, 0, 0, 0, 0x12],
    ];
    const ETHER_TYPES: [[u8; 2]; 5] = [
        [0x08, 0x00],
        [0x86, 0xdd],
        [0x08, 0x06],
        [0x81, 0x00],
        [0x12, 0x34],
    ];
    let mut sender = frame_sender(host, "lan0")?;
    for (seed, length) in (0..=255).cycle().zip((0..1_486).step_by(3)) {
        for destination in DESTINATION_MACS {
            for kind in ETHER_TYPES {
                let noise = seeded_bytes(seed, length);
                let source = [0x02, 0, 0, 0, 9, 9];
                let frame = [&destination[..], &source, &kind, &noise].concat();
                let sent = sender.send_to(&frame, None).context("the link is open")?;
                sent?;
            }
        }
    }
    Ok(())
}
