//! Compares traces with what happens to the packets of Linux hosts, under a seeded policy.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};

use anyhow::{Context, Result, ensure};
use integration::reply::{array_field, string_field, u64_field};
use integration::{Pair, wait};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::site::authority_config;
use lab::topology::Side;
use lab::topology::pair_witness::ip_prefix;
use serde_json::Value;
use socket2::{Domain, Socket, Type};

use crate::TANDEM_BINARY;

const LAN_ADDRESSES: [&str; 5] = [
    "192.0.2.25",
    "192.0.2.40",
    "192.0.2.70",
    "192.0.2.130",
    "2001:db8:1::40",
];
const WAN_ADDRESSES: [&str; 5] = [
    "203.0.113.11",
    "203.0.113.12",
    "203.0.113.13",
    "203.0.113.70",
    "2001:db8:2::40",
];
const DESTINATION_PORTS: [u16; 4] = [80, 81, 443, 8080];

/// The configuration shared by all seeds: a port forward, a 1:1 NAT mapping, a NAT pool, a tenant with members, and two
/// session processors.
const BASE_CONFIG: &str = "\
tenant partner member outside address 203.0.113.12/30
router pair node NODE device-interface wan network-interface wan neighborhood outside
service web interface-address wan
service web access-policy partner
service web transport tcp port-range 80
service web transport udp port-range 443
router pair service-route web service-name web
router pair service-route web nat-target 192.0.2.40
router pair service-route web port-target 8080
service mail address 192.0.2.25
service mail scope public
service mail access-policy partner@203.0.113.13/32 permission deny
router pair service-route mail service-name mail
router pair service-route mail use-learned-routes true
router pair node NODE device-interface lan network-interface lan bidirectional-nat 192.0.2.25 remote-ip 203.0.113.25
service pooled address 203.0.113.11
service pooled access-policy lan
router pair nat-pool office address-pool 203.0.113.32/30 pool-type dynamic
router pair service-route pooled service-name pooled
router pair service-route pooled next-hop a wan source-nat-pool office
router pair node NODE session-processor-mode manual
router pair node NODE session-processor-count 2
";

struct Random(u64);

impl Random {
    fn pick<T: Copy + Default>(&mut self, choices: &[T]) -> T {
        self.0 += 1;
        let [index, ..] = types::digest::splitmix64(self.0).to_be_bytes();
        choices
            .get(usize::from(index) % choices.len())
            .copied()
            .unwrap_or_default()
    }
}

/// Generates a configuration with overlapping services that have random transports, scopes and access rules.
fn random_policy(random: &mut Random) -> Result<String> {
    let mut text = BASE_CONFIG.to_owned();
    let prefixes = [
        "203.0.113.8/29",
        "203.0.113.12/31",
        "203.0.113.13",
        "203.0.113.64/26",
        "198.51.100.0/24",
        "2001:db8:2::40",
    ];
    for (index, (prefix, protocol)) in prefixes
        .into_iter()
        .flat_map(|it| [(it, "tcp"), (it, "udp")])
        .enumerate()
    {
        let (service, route) = (
            format!("service s{index}"),
            format!("router pair service-route s{index}"),
        );
        writeln!(
            text,
            "{service} address {prefix}\n{service} scope {}",
            random.pick(&["public", "private"])
        )?;
        writeln!(
            text,
            "{service} transport {protocol} port-range 80 end-port {}",
            random.pick(&DESTINATION_PORTS)
        )?;
        writeln!(
            text,
            "{route} service-name s{index}\n{route} use-learned-routes true"
        )?;
        for sources in [
            ["lan", "partner"],
            ["192.0.2.0/26", "lan@192.0.2.0/25"],
            ["192.0.2.40/32", "192.0.2.128/25"],
        ] {
            writeln!(
                text,
                "{service} access-policy {} permission {}",
                random.pick(&sources),
                random.pick(&["allow", "deny"])
            )?;
        }
    }
    Ok(authority_config(&text))
}

struct Flow<'a> {
    host: &'a Host,
    source: SocketAddr,
    destination: SocketAddr,
    is_tcp: bool,
}

impl<'a> Flow<'a> {
    fn new(pair: &'a Pair, random: &mut Random, port: u16) -> Result<Self> {
        let is_outbound = random.pick(&[true, true, false]);
        let source: IpAddr = random
            .pick(if is_outbound {
                &LAN_ADDRESSES
            } else {
                &WAN_ADDRESSES
            })
            .parse()?;
        let destinations: &[&str] = match (is_outbound, source.is_ipv4()) {
            (true, true) => &[
                "203.0.113.11",
                "203.0.113.12",
                "203.0.113.13",
                "203.0.113.70",
                "198.51.100.7",
                "192.0.2.1",
            ],
            (true, false) => &["2001:db8:2::40", "2001:db8:9::1"],
            (false, true) => &["203.0.113.1", "203.0.113.25"],
            (false, false) => &["2001:db8:1::40"],
        };
        Ok(Self {
            host: if is_outbound {
                &pair.network.client
            } else {
                &pair.network.server
            },
            source: SocketAddr::new(source, port),
            destination: SocketAddr::new(
                random.pick(destinations).parse()?,
                random.pick(&DESTINATION_PORTS),
            ),
            is_tcp: random.pick(&[true, false]),
        })
    }

    fn trace_arguments(&self) -> String {
        format!(
            "{} {} --protocol {}",
            self.source,
            self.destination,
            if self.is_tcp { "tcp" } else { "udp" }
        )
    }

    fn send_first_packet(&self) -> Result<Socket> {
        let kind = if self.is_tcp {
            Type::STREAM
        } else {
            Type::DGRAM
        };
        let domain = Domain::for_address(self.source);
        let socket = self.host.run(|| Socket::new(domain, kind, None))??;
        socket.set_nonblocking(true)?;
        socket.bind(&self.source.into())?;
        let _in_progress = socket.connect(&self.destination.into());
        if !self.is_tcp {
            socket.send(b"x")?;
        }
        Ok(socket)
    }
}

/// A TCP listener and a UDP socket on each test address and port of the client and the server.
struct DestinationSockets(Vec<(SocketAddr, TcpListener, UdpSocket)>);

impl DestinationSockets {
    fn bind(pair: &Pair) -> Result<Self> {
        let mut all = Vec::new();
        for (host, device, addresses) in [
            (&pair.network.client, "lan0", LAN_ADDRESSES),
            (&pair.network.server, "wan0", WAN_ADDRESSES),
        ] {
            for address in addresses {
                let ip: IpAddr = address.parse()?;
                host.add_address(device, ip_prefix(ip, if ip.is_ipv4() { 24 } else { 64 }))?;
                for local in DESTINATION_PORTS.map(|port| SocketAddr::new(ip, port)) {
                    let tcp = wait::until("the address", || {
                        Ok(Some(host.run(|| TcpListener::bind(local))??))
                    })?;
                    let udp = host.run(|| UdpSocket::bind(local))??;
                    tcp.set_nonblocking(true)?;
                    udp.set_nonblocking(true)?;
                    all.push((local, tcp, udp));
                }
            }
        }
        Ok(Self(all))
    }

    /// Describes a flow that has arrived at any socket as `SOURCE -> DESTINATION`, or returns `None`.
    fn describe_next_arrived_flow(&self) -> Option<String> {
        self.0.iter().find_map(|(local, tcp, udp)| {
            let from = tcp
                .accept()
                .map(|it| it.1)
                .or_else(|_| udp.recv_from(&mut [0]).map(|it| it.1));
            Some(format!("{} -> {local}", from.ok()?.ip()))
        })
    }
}

fn describe_drop(entry: &Value) -> String {
    ["reason", "tenant", "service", "rule"]
        .map(|it| string_field(entry, it))
        .join("/")
}

fn predicted_outcome(flow: &Flow<'_>, trace: &Value) -> String {
    if string_field(trace, "verdict") == "drop" {
        return describe_drop(trace);
    }
    let or = |name: &str, original: String| {
        Some(string_field(trace, name))
            .filter(|it| !it.is_empty())
            .unwrap_or(original)
    };
    format!(
        "{} -> {}",
        or("nat_source", flow.source.ip().to_string()),
        or("nat_destination", flow.destination.to_string())
    )
}

/// Sends the flow's first packet and describes its arrival, or its drop with the expected `reason`.
fn observed_outcome(
    pair: &Pair,
    active: Side,
    receivers: &DestinationSockets,
    flow: &Flow<'_>,
    reason: &str,
) -> Result<String> {
    let _open = flow.send_first_packet()?;
    wait::until("the packet's arrival or drop", || {
        let arrival = receivers.describe_next_arrived_flow();
        if arrival.is_some() || reason.is_empty() {
            return Ok(arrival);
        }
        let reply = pair.show(
            active,
            &format!(
                "drops recent --reason {reason} --address {}",
                flow.source.ip()
            ),
        )?;
        let entry = array_field(&reply, "drops")
            .iter()
            .find(|it| string_field(it, "source") == flow.source.to_string());
        Ok(entry.map(describe_drop))
    })
}

pub(super) fn trace_command_agrees_with_1000_real_flows(sandbox: &Sandbox) -> Result<()> {
    let (pair, active) = Pair::start_with_settings(sandbox, TANDEM_BINARY, "")?;
    let (receivers, mut random) = (DestinationSockets::bind(&pair)?, Random(1));
    let candidate = pair.running_config(active)? + &random_policy(&mut random)?;
    let flows: Vec<_> = (20_000..21_000)
        .map(|port| Flow::new(&pair, &mut random, port))
        .collect::<Result<_>>()?;
    let before_commit = flows
        .iter()
        .take(20)
        .map(|it| pair.run_trace_command(active, &it.trace_arguments(), Some(&candidate)));
    let mut before_commit = before_commit.collect::<Result<Vec<_>>>()?.into_iter();
    pair.wait_for_cluster_version(types::ClusterVersion::NEWEST_SUPPORTED)?;
    pair.commit(active, &candidate)?
        .expect_success("is committed")?;
    wait::until_true("the commit", || {
        Ok(pair.running_config(active)?.contains("partner"))
    })?;
    let (mut kinds, mut hits) = (BTreeMap::<_, u64>::new(), BTreeMap::<_, u64>::new());
    for flow in &flows {
        let trace = pair.run_trace_command(active, &flow.trace_arguments(), None)?;
        let reason = string_field(&trace, "reason");
        let real = observed_outcome(&pair, active, &receivers, flow, &reason)
            .with_context(|| trace.to_string())?;
        for trace in before_commit.next().iter().chain([&trace]) {
            ensure!(
                predicted_outcome(flow, trace) == real,
                "the packet: {real}\nthe trace: {trace}"
            );
        }
        if ["", "access-denied"].contains(&reason.as_str()) {
            *hits
                .entry((
                    string_field(&trace, "service"),
                    string_field(&trace, "rule"),
                ))
                .or_default() += 1;
        }
        *kinds
            .entry(["reason", "nat_source", "nat_destination"].map(|it| string_field(&trace, it)))
            .or_default() += 1;
    }
    println!("{kinds:?}");
    ensure!(kinds.len() >= 12, "the flows cover too few outcomes");
    check_rule_hits(&pair, active, &hits)
}

/// Checks the hit counters of the access rules against the `expected` flow counts. Deny rules may count more, because
/// of retransmitted SYNs.
fn check_rule_hits(
    pair: &Pair,
    active: Side,
    expected: &BTreeMap<(String, String), u64>,
) -> Result<()> {
    pair.commit_settings(active, &["tenant unrelated"])?;
    let services = pair.show_nonempty_array(active, "service", "services")?;
    for service in &services {
        for rule in array_field(service, "rules") {
            let (key, hits) = (
                (string_field(service, "name"), string_field(rule, "rule")),
                u64_field(rule, "hits"),
            );
            let flows = expected.get(&key).copied().unwrap_or_default();
            let slack = if key.1.starts_with("deny") {
                flows.min(5)
            } else {
                0
            };
            ensure!(
                (flows..=flows + slack).contains(&hits),
                "{key:?} has {hits} hits for {flows} flows"
            );
        }
    }
    let tenants = pair.show_nonempty_array(active, "tenant", "tenants")?;
    for name in ["allowed", "denied"] {
        let sum = |rows: &[Value]| rows.iter().map(|it| u64_field(it, name)).sum::<u64>();
        ensure!(sum(&tenants) == sum(&services), "{name}: {tenants:?}");
    }
    Ok(())
}
