//! Shared ports under seeded churn, on the active node and on its standby.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use nat::{Nat, PortBlock, PortLimits, ReserveOutcome, Settings, SourcePort};
use types::digest::splitmix64;
use types::{Endpoint, FlowKey, Instant, Protocol};

#[test]
fn replies_on_shared_ports_reach_their_inside_endpoint_and_no_port_leaks() {
    let external = IpAddr::from([203, 0, 113, 1]);
    let mut nodes = [1, 2].map(|seed| Nat::new(Settings::with_seed(seed), &[external]));
    for nat in &mut nodes {
        nat.grant_block(external, PortBlock::new(0).unwrap());
    }
    let (mut live, mut now) = (BTreeMap::new(), Instant::START);
    for step in 0..60_000 {
        now += Duration::from_millis(10);
        let [host, port, server, ..] = splitmix64(step).to_be_bytes();
        let key = FlowKey {
            src: Endpoint::new([192, 0, 2, host % 4].into(), 40_000 + u16::from(port)),
            dst: Endpoint::new([203, 0, 113, 10 + server % 3].into(), 53),
            protocol: Protocol::UDP,
        };
        if let Some(outside) = live.remove(&key) {
            for nat in &mut nodes {
                let reply = FlowKey {
                    dst: outside,
                    ..key.reversed()
                };
                assert_eq!(
                    nat.outside_to_inside_map().inside_endpoint_of_reply(&reply),
                    Some(key.src),
                    "step {step}"
                );
                nat.release_flow(&key, outside, now);
            }
        } else if let Ok(outside) = nodes[0].map_flow(&key, external, now) {
            assert!(matches!(
                nodes[1].record_flow_mapping(&key, outside, now),
                ReserveOutcome::Created | ReserveOutcome::Shared
            ));
            live.insert(key, outside);
        }
        if step % 10_000 == 0 {
            nodes.swap(0, 1);
        }
    }
    assert!(
        live.len() > 2 * usize::from(PortBlock::PORTS),
        "{}",
        live.len()
    );
    for nat in &mut nodes {
        for (key, outside) in &live {
            nat.release_flow(key, *outside, now);
        }
        assert_eq!(nat.ports_in_use(), 0);
        for outside in live.values() {
            let lingers = nat.inside_endpoint(Protocol::UDP, *outside).is_some();
            assert_eq!(
                nat.outside_to_inside_map()
                    .is_mapped(Protocol::UDP, *outside),
                lingers
            );
        }
    }
}

fn flow_to_one_server(source_port: u16) -> FlowKey {
    FlowKey {
        src: Endpoint::new([192, 0, 2, 1].into(), source_port),
        dst: Endpoint::new([203, 0, 113, 10].into(), 53),
        protocol: Protocol::UDP,
    }
}

#[test]
fn reserved_ports_do_not_hide_the_free_ports_of_other_blocks() {
    let external = IpAddr::from([203, 0, 113, 1]);
    // BFD's ports are in blocks 5 and 7, which therefore never fill.
    let is_allowed = |port| ![3_784, 4_784].contains(&port);
    for seed in 0..10 {
        let mut nat = Nat::new(Settings::with_seed(seed), &[external]);
        for index in 5..9 {
            nat.grant_block(external, PortBlock::new(index).unwrap());
        }
        for count in 1..=4 * PortBlock::PORTS - 2 {
            let key = flow_to_one_server(count);
            nat.map_flow_where(
                &key,
                external,
                Instant::START,
                SourcePort::Replace,
                is_allowed,
            )
            .unwrap();
            // A session that shared a port instead would hide a shortage.
            assert_eq!(
                nat.free_port_count(external),
                u32::from(4 * PortBlock::PORTS - count)
            );
        }
    }
}

#[test]
fn free_port_that_is_shared_for_the_destination_is_passed_over() {
    let external = IpAddr::from([203, 0, 113, 1]);
    let mut nat = Nat::new(Settings::with_seed(1), &[external]);
    for index in 0..2 {
        nat.grant_block(external, PortBlock::new(index).unwrap());
    }
    for port in 1_024..1_024 + PortBlock::PORTS {
        assert!(
            nat.try_map_flow_to_shared_port(
                &flow_to_one_server(port),
                Endpoint::new(external, port)
            )
        );
    }
    for count in 1..=PortBlock::PORTS {
        let key = flow_to_one_server(count);
        let outside =
            nat.map_flow_where(&key, external, Instant::START, SourcePort::Replace, |_| {
                true
            });
        assert_eq!(
            nat.inside_endpoint(Protocol::UDP, outside.unwrap()),
            Some(key.src)
        );
    }
}

#[test]
fn two_nodes_without_contact_never_give_out_the_same_port() {
    let external = IpAddr::from([203, 0, 113, 1]);
    let blocks = |node: u16| (0..16).filter(move |it| it % 2 == node);
    let limits = [
        PortLimits::beside_peer_with_blocks(blocks(1)),
        PortLimits::KEEP_NO_PORT,
    ];
    let [kept, allocated] = [0_u8, 1].map(|node| {
        let mut nat = Nat::new(Settings::with_seed(node.into()), &[external]);
        for index in blocks(node.into()) {
            nat.grant_block(external, PortBlock::new(index).unwrap());
        }
        nat.set_limits(limits[usize::from(node)]);
        let map = |port| {
            let key = FlowKey {
                src: Endpoint::new([192, 0, 2, 10 + node].into(), port),
                dst: Endpoint::new([203, 0, 113, 10].into(), 5_060),
                protocol: Protocol::UDP,
            };
            (
                nat.map_flow(&key, external, Instant::START).unwrap().port,
                port,
            )
        };
        let ports = [123, 5_060, 40_000]
            .into_iter()
            .chain((1_025..10_000).step_by(4));
        ports.map(map).collect::<BTreeMap<_, _>>()
    });
    assert!(allocated.len() > 2_000 && allocated.keys().all(|it| !kept.contains_key(it)));
    assert!([123, 5_060, 40_000].iter().all(|it| kept[it] == *it));
}
