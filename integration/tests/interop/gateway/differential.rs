//! Sends the same seeded scenarios through Linux with conntrack and through Tandem, and compares what arrives.
//!
//! The hosts use raw sockets, so their kernels fragment and reassemble but never reply. All flows advance together, one packet
//! per round. Translated ports are the router's choice; only their consistency is compared.

mod flow;
mod trains;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::{Pair, wait};
use lab::harness::Case;
use lab::sandbox::Sandbox;
use lab::topology::{PairNetwork, Side};
use socket2::{Domain, SockRef, Socket, Type};

use self::flow::{Flow, HOSTS_PER_SIDE, PACKETS_PER_FLOW, Packet, host_address, is_client_address};
use super::run_on_host;
use crate::router;

pub(crate) const CASES: &[Case] = &[
    Case::new(
        "forwarding_matches_linux_conntrack_with_the_fast_path",
        |sandbox| compare_with_linux(sandbox, "auto", 1, true),
    )
    .run_alone(),
    Case::new("forwarding_matches_linux_conntrack_with_xdp", |sandbox| {
        compare_with_linux(sandbox, "xdp", 9, false)
    })
    .run_alone(),
    Case::new(
        "forwarding_matches_linux_conntrack_without_the_fast_path",
        |sandbox| compare_with_linux(sandbox, "off", 2, true),
    )
    .run_alone(),
    Case::new(
        "forwarding_matches_linux_conntrack_for_more_seeds",
        |sandbox| {
            (3..9)
                .zip(["tc", "xdp", "off"].repeat(2))
                .try_for_each(|(seed, mode)| compare_with_linux(sandbox, mode, seed, seed > 5))
        },
    )
    .mark_as_slow()
    .run_alone(),
];

const FLOW_COUNT: u8 = 100;
/// A round of packets is complete when nothing has arrived for this long.
const ROUND_RECEIVE_IDLE_TIMEOUT: Duration = Duration::from_millis(60);

/// Sends the same random flows through a Linux router and through a Tandem pair, with a failover halfway, and checks
/// that the same packets arrive.
///
/// With `has_gro`, GRO is enabled on the routers' ports, and the test ends with bursts of packets that GRO can merge.
fn compare_with_linux(sandbox: &Sandbox, fast_path: &str, seed: u64, has_gro: bool) -> Result<()> {
    let linux = linux_router()?;
    let mut reference = TestFlowSockets::new(&linux, seed)?;
    let spec = router()
        .fast_path(fast_path)
        .settings("router pair node NODE session-processor-mode manual")
        .settings("router pair node NODE session-processor-count 3");
    let (mut pair, mut active) = Pair::launch(sandbox, spec)?;
    pair.network.enable_xdp_redirect()?;
    if has_gro {
        trains::enable_gro(&linux)?;
        trains::enable_gro(&pair.network)?;
    }
    let mut hosts = TestFlowSockets::new(&pair.network, seed)?;
    for round in 0..PACKETS_PER_FLOW {
        if round == PACKETS_PER_FLOW / 2 {
            pair.wait_for_replication((FLOW_COUNT / 2).into())?;
            pair.power_off(active)?;
            active = active.other();
            pair.wait_until_active(active)?;
        }
        // Every flow opens with a packet that passes, and half of the later ones pass at least.
        let least = usize::from(if round < 2 {
            FLOW_COUNT
        } else {
            FLOW_COUNT / 2
        });
        let expected = reference.exchange_one_packet_per_flow(round, least)?;
        ensure!(
            expected.len() >= least,
            "round {round}: Linux delivered only {expected:#?}"
        );
        let arrived = hosts.exchange_one_packet_per_flow(round, expected.len())?;
        let missing: Vec<_> = expected.iter().filter(|it| !arrived.contains(it)).collect();
        let extra: Vec<_> = arrived.iter().filter(|it| !expected.contains(it)).collect();
        ensure!(
            arrived == expected,
            "seed {seed}, round {round}: only Linux delivers {missing:#?}, only Tandem {extra:#?}\n{}",
            pair.run_cli(active, &["show", "drops"])?.text
        );
    }
    if has_gro {
        trains::check_gro_merged_forwarding(&linux, Side::A).context("through Linux")?;
        trains::check_gro_merged_forwarding(&pair.network, active).with_context(|| {
            let drops = pair.run_cli(active, &["show", "drops"]).map(|it| it.text);
            format!("{}\nthrough Tandem", drops.unwrap_or_default())
        })?;
    }
    Ok(())
}

/// The lab network with node a as a Linux router that has the policy of the lab's configuration.
fn linux_router() -> Result<PairNetwork> {
    let network = PairNetwork::build()?;
    let router = &network.node(Side::A).host;
    for setting in [
        "ipv6.conf.all.disable_ipv6",
        "ipv4.icmp_ratemask",
        "ipv6.icmp.ratelimit",
    ] {
        router.set_sysctl(setting, "0")?;
    }
    router.enable_forwarding()?;
    for line in [
        "ip address add 192.0.2.1/24 dev lan0",
        "ip address add 2001:db8:1::1/64 dev lan0",
        "ip address add 203.0.113.1/24 dev wan0",
        "ip address add 2001:db8:2::1/64 dev wan0",
        "nft table inet site { chain out { type nat hook postrouting priority 100; meta nfproto ipv4 oif wan0 masquerade; }; \
         chain through { type filter hook forward priority 0; policy drop; ct state established,related accept; \
         iif lan0 ct state new accept; }; chain in { type filter hook input priority 0; meta nfproto ipv4 drop; }; }",
    ] {
        run_on_host(router, line)?;
    }
    Ok(network)
}

/// The client and server hosts of one lab network, with their test flows and raw sockets.
struct TestFlowSockets {
    flows: Vec<Flow>,
    /// Raw sockets, by address and protocol.
    sockets: BTreeMap<(IpAddr, u8), UdpSocket>,
}

impl TestFlowSockets {
    fn new(network: &PairNetwork, seed: u64) -> Result<Self> {
        for (host, device, inside) in [
            (&network.client, "lan0", true),
            (&network.server, "wan0", false),
        ] {
            run_on_host(
                host,
                "nft table inet mute { chain out { type filter hook output priority 0; policy drop; mark 1 accept; \
                       icmpv6 type 135-136 accept; }; }",
            )?;
            for number in 0..=HOSTS_PER_SIDE {
                for (is_v6, length) in [(false, 24), (true, 64)] {
                    host.add_address(
                        device,
                        format!("{}/{length}", host_address(inside, is_v6, number)),
                    )?;
                }
            }
        }
        let flows: Vec<_> = (0..FLOW_COUNT)
            .map(|number| Flow::new(seed, number))
            .collect();
        let mut sockets = BTreeMap::new();
        for (ip, protocol) in flows
            .iter()
            .flat_map(Flow::required_sockets)
            .collect::<std::collections::BTreeSet<_>>()
        {
            let (host, local) = (
                if is_client_address(ip) {
                    &network.client
                } else {
                    &network.server
                },
                SocketAddr::new(ip, 0),
            );
            let socket = host.run(|| {
                Socket::new(
                    Domain::for_address(local),
                    Type::RAW,
                    Some(i32::from(protocol).into()),
                )
            })??;
            socket.bind(&local.into())?;
            socket.set_mark(1)?;
            socket.set_nonblocking(true)?;
            sockets.insert((ip, protocol), socket.into());
        }
        Ok(Self { flows, sockets })
    }

    /// Sends one packet of each flow, waits for at least `least` packets, and returns a description of each that
    /// arrived.
    fn exchange_one_packet_per_flow(&mut self, round: u8, least: usize) -> Result<Vec<String>> {
        for flow in &mut self.flows {
            let packet = flow.packet_for_round(round);
            let socket = self
                .sockets
                .get(&(packet.src, packet.protocol))
                .context("socket")?;
            match packet.src {
                IpAddr::V4(_) => socket.set_ttl(packet.ttl.into())?,
                IpAddr::V6(_) => SockRef::from(socket).set_unicast_hops_v6(packet.ttl.into())?,
            }
            socket.send_to(&packet.ip_payload, (packet.dst, 0))?;
        }
        let (mut arrived, mut heard_at, mut buffer) =
            (Vec::new(), wait::monotonic_now(), vec![0; 65_536]);
        while wait::monotonic_now()
            < heard_at
                + if arrived.len() < least {
                    ROUND_RECEIVE_IDLE_TIMEOUT * 50
                } else {
                    ROUND_RECEIVE_IDLE_TIMEOUT
                }
        {
            std::thread::sleep(ROUND_RECEIVE_IDLE_TIMEOUT / 6);
            for (&(dst, protocol), socket) in &self.sockets {
                while let Ok((length, source)) = socket.recv_from(&mut buffer) {
                    let packet = Packet::from_raw_socket(
                        source.ip(),
                        dst,
                        protocol,
                        buffer.get(..length).unwrap_or_default(),
                    );
                    arrived.extend(flow::describe_packet(&mut self.flows, packet));
                    heard_at = wait::monotonic_now();
                }
            }
        }
        arrived.sort();
        Ok(arrived)
    }
}
