//! A WireGuard and an IPsec tunnel to one remote host, over each kind of uplink and beside other traffic.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::reply::{array_field, string_field};
use integration::sockets::{bind_udp, connect_udp, receive_datagram, udp_round_trip};
use integration::{Pair, wait};
use lab::harness::{Case, case};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::site::{Fault, HostSpec, Site, scenario};
use lab::strongswan::{Connection, StrongSwan};
use lab::topology::pair_witness::{CLIENT, SERVER, WAN_ADDRESS};
use lab::topology::pppoe::{provider_options, start_provider, with_pppoe_uplink};
use lab::traffic::EchoServer;
use lab::wireguard::{KeyPair, WireGuardGo};

use super::topology::{Connections, ECHO_PORT, check_transfer, run_on_host};
use crate::dhcp::programs::start_dnsmasq;
use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(both_tunnels_move_to_a_dhcp_uplink_and_back),
    case!(both_tunnels_work_over_shaped_pppoe_and_follow_a_new_address),
    case!(tunnel_ports_coexist_with_forwards_and_pass_through_and_survive_a_flood),
    case!(both_tunnels_learn_a_small_ipv6_path_mtu).mark_as_slow(),
];

const REMOTE: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 2);
const REMOTE_V6: &str = "2001:db8:3::2";
/// The remote host's addresses inside the WireGuard and the IPsec tunnel.
const FAR_ENDS: [Ipv4Addr; 2] = [Ipv4Addr::new(198, 19, 1, 2), Ipv4Addr::new(198, 19, 2, 2)];
const SECRET: &str = "a-long-secret-for-the-lab-only";
const WAN: &str = "router pair node NODE device-interface wan network-interface wan";

/// The pair, and a host behind the provider that answers both tunnels from any address.
struct Rig {
    wireguard: WireGuardGo,
    ipsec: StrongSwan,
    _echo: EchoServer,
    remote: Host,
    pair: Pair,
}

impl Rig {
    /// Builds the network, with tunnels to `endpoint`. `edit` changes the lab's configuration, and `settings` extend it.
    fn build(
        sandbox: &Sandbox,
        endpoint: IpAddr,
        edit: fn(&str) -> String,
        settings: &str,
    ) -> Result<Self> {
        let (ours, theirs) = (KeyPair::generate()?, KeyPair::generate()?);
        let settings = format!(
            "router pair tunnel wg address 198.19.1.1 prefix-length 24
             router pair tunnel wg wireguard private-key {}
             router pair tunnel wg wireguard peer far public-key {}
             router pair tunnel wg wireguard peer far allowed-ip 198.19.1.2/32
             router pair tunnel wg wireguard peer far endpoint {endpoint}
             router pair tunnel ike address 198.19.2.1 prefix-length 24
             router pair tunnel ike ipsec remote-address {endpoint}
             router pair tunnel ike ipsec local-id pair.example
             router pair tunnel ike ipsec pre-shared-key {SECRET}
             firewall rule 900 tenant lan
             firewall rule 900 egress-interface wg
             firewall rule 900 egress-interface ike
             firewall rule 900 action allow
             {settings}",
            ours.private, theirs.public
        );
        let spec = router()
            .vrrp_interval_ms(250)
            .edit_config(edit)
            .settings(&settings);
        let pair = Pair::build(sandbox, spec)?;
        let remote = add_remote_host(&pair.network.server)?;
        let config = format!(
            "[Interface]\nPrivateKey = {}\nListenPort = 51820\nAddress = 198.19.1.2/24\n\
             [Peer]\nPublicKey = {}\nAllowedIPs = 192.0.2.0/24",
            theirs.private, ours.public
        );
        let wireguard = WireGuardGo::start(&remote, pair.directory(), &config)?;
        let connection = Connection {
            remote_address: "%any".to_owned(),
            ..Connection::new(WAN_ADDRESS.into(), SECRET)
        };
        let ipsec = StrongSwan::start(&remote, pair.directory(), &connection)?;
        run_ip(
            &remote,
            &[
                "address add 198.19.2.2/24 dev ipsec0",
                "route add default dev ipsec0 table 9",
                "rule add from 198.19.2.2 table 9 priority 9",
            ],
        )?;
        Ok(Self {
            _echo: EchoServer::start(&remote, ECHO_PORT)?,
            wireguard,
            ipsec,
            remote,
            pair,
        })
    }

    /// Starts the pair and runs `script`. Prints the active node's state if that fails.
    fn run(&mut self, script: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        self.pair.start_and_wait()?;
        scenario::supervise(self, script).inspect_err(|_| {
            let node = self.pair.node(self.pair.active);
            println!("{}", node.describe(&["tunnels", "sessions"]));
        })
    }

    /// Waits until both VPN programs of the remote host see the pair at `address`, and transfers data in each tunnel.
    fn expect_tunnels_from(&self, address: &str) -> Result<()> {
        wait::until_true(&format!("both tunnels to come from {address}"), || {
            let endpoint = self
                .wireguard
                .wg(&["show", "wg0", "endpoints"])?
                .replace(']', "");
            ensure!(
                endpoint.ends_with(&format!("{address}:51820")),
                "{endpoint}"
            );
            let associations = self.ipsec.swanctl(&["--list-sas"])?;
            ensure!(
                associations.contains(&format!("@ {address}["))
                    && associations.contains("INSTALLED"),
                "{associations}"
            );
            Ok(true)
        })?;
        let transfer =
            |to: Ipv4Addr| check_transfer(&self.pair.network.client, &self.remote, to.into());
        FAR_ENDS.into_iter().try_for_each(transfer)
    }

    fn open_connections(&self) -> Result<Vec<Connections>> {
        let open = |to: Ipv4Addr| Connections::open(&self.pair.network.client, to.into());
        FAR_ENDS.into_iter().map(open).collect()
    }

    fn fail_active_node(&mut self) -> Result<()> {
        self.pair.wait_for_replication(1)?;
        self.pair.fail_active(Fault::PowerCut)
    }

    fn expect_trace(&self, source: Ipv4Addr, port: u16, text: &str) -> Result<()> {
        let query = format!("{source} {WAN_ADDRESS} --protocol udp --port {port}");
        let trace = self
            .pair
            .run_trace_command(self.pair.active, &query, None)?;
        ensure!(trace.to_string().contains(text), "{trace}");
        Ok(())
    }
}

impl AsMut<Site> for Rig {
    fn as_mut(&mut self) -> &mut Site {
        &mut self.pair
    }
}

fn run_ip(host: &Host, commands: &[&str]) -> Result<()> {
    commands
        .iter()
        .try_for_each(|it| run_on_host(host, &format!("ip {it}")).map(drop))
}

fn add_remote_host(provider: &Host) -> Result<Host> {
    let remote = HostSpec::new("remote")
        .cable(provider, "far0")
        .addresses([format!("{REMOTE}/24"), format!("{REMOTE_V6}/64")])
        .gateway("198.51.100.1")
        .gateway("2001:db8:3::1")
        .build()?;
    provider.enable_forwarding()?;
    provider.add_address("far0", "198.51.100.1/24")?;
    provider.add_address("far0", "2001:db8:3::1/64")?;
    Ok(remote)
}

fn check_alive(connections: &[Connections]) -> Result<()> {
    connections
        .iter()
        .try_for_each(|it| it.check_alive().map(drop))
}

fn both_tunnels_move_to_a_dhcp_uplink_and_back(sandbox: &Sandbox) -> Result<()> {
    let second = "router pair node NODE device-interface wan2";
    let settings = format!(
        "{second} interface-name wan1
         {second} vrrp enabled true
         {second} vrrp vrid 30
         {second} vrrp advertisement-interval 250
         {second} network-interface wan2 global-id 3
         {second} network-interface wan2 source-nat true
         {second} network-interface wan2 dhcp v4
         router pair redundancy-group pair member NODE wan2 node NODE
         router pair node a device-interface wan2 vrrp priority 110
         service far address 198.51.100.0/24
         service far access-policy lan permission allow
         router pair icmp-probe-profile far probe-address {REMOTE}
         router pair service-route first service-name far
         router pair service-route first priority 10
         router pair service-route first next-hop a wan gateway-ip {SERVER}
         router pair service-route first reachability-detection probe far icmp-probe-profile far
         router pair service-route second service-name far
         router pair service-route second next-hop a wan2 interface wan2"
    );
    let mut rig = Rig::build(sandbox, REMOTE.into(), str::to_owned, &settings)?;
    let network = &rig.pair.network;
    rig.pair.add_segment("wan2", "wan1")?;
    let provider = HostSpec::new("server")
        .port("wan2", "wan1")
        .address("198.19.9.1/24");
    provider.extend(&network.server, &network.switch)?;
    let _dhcp = start_dnsmasq(
        &network.server,
        rig.pair.directory(),
        "--port=0 --dhcp-range=198.19.9.50,198.19.9.50",
    )?;
    rig.run(|rig| {
        rig.expect_tunnels_from("203.0.113.1")?;
        let connections = rig.open_connections()?;
        // The gateway still answers, so only the probes notice the failure.
        run_ip(&rig.pair.network.server, &["rule add iif wan0 blackhole"])?;
        rig.expect_tunnels_from("198.19.9.50")?;
        check_alive(&connections)?;
        rig.fail_active_node()?;
        check_alive(&connections)?;
        run_ip(
            &rig.pair.network.server,
            &["rule delete iif wan0 blackhole"],
        )?;
        rig.expect_tunnels_from("203.0.113.1")?;
        check_alive(&connections)
    })
}

fn both_tunnels_work_over_shaped_pppoe_and_follow_a_new_address(sandbox: &Sandbox) -> Result<()> {
    // With this MTU, full WireGuard packets exceed the line's 1492 bytes.
    let settings = format!(
        "{WAN} shaping upload-rate 50mbit\n{WAN} shaping download-rate 50mbit\nrouter pair tunnel wg mtu 1440"
    );
    let mut rig = Rig::build(sandbox, REMOTE.into(), with_pppoe_uplink, &settings)?;
    run_ip(&rig.remote, &["link set wg0 mtu 1440"])?;
    let provider = start_provider(&rig.pair.network, provider_options())?;
    rig.run(|rig| {
        rig.expect_tunnels_from("203.0.113.1")?;
        let connections = rig.open_connections()?;
        rig.fail_active_node()?;
        check_alive(&connections)?;
        provider.set_client_address("198.19.113.77".parse()?)?;
        rig.expect_tunnels_from("198.19.113.77")?;
        check_alive(&connections)
    })
}

fn both_tunnels_learn_a_small_ipv6_path_mtu(sandbox: &Sandbox) -> Result<()> {
    let settings = format!("{WAN} address 2001:db8:2::1 gateway 2001:db8:2::10\n{WAN} mtu 1400");
    let mut rig = Rig::build(sandbox, REMOTE_V6.parse()?, str::to_owned, &settings)?;
    for host in [&rig.remote, &rig.pair.network.server] {
        run_ip(host, &["link set far0 mtu 1300"])?;
    }
    rig.run(|rig| rig.expect_tunnels_from("2001:db8:2::1"))
}

fn tunnel_ports_coexist_with_forwards_and_pass_through_and_survive_a_flood(
    sandbox: &Sandbox,
) -> Result<()> {
    let settings = format!(
        "router pair routing default-instance static-route 0.0.0.0/0 1 next-hop {SERVER}
         service exposed interface-address wan
         service exposed transport udp protocol udp
         service exposed scope public
         router pair service-route exposed service-name exposed
         router pair service-route exposed nat-target {CLIENT}"
    );
    Rig::build(sandbox, REMOTE.into(), str::to_owned, &settings)?.run(|rig| {
        rig.expect_tunnels_from("203.0.113.1")?;
        let connections = rig.open_connections()?;
        check_forward_and_pass_through(rig)?;
        rig.expect_trace(SERVER, 51_820, "Tunnel wg receives")?;
        rig.expect_trace(REMOTE, 500, "Tunnel ike receives")?;
        rig.expect_trace(SERVER, 500, "exposed")?;
        let interfaces = rig.pair.show(rig.pair.active, "interfaces")?;
        ensure!(!interfaces.to_string().contains("tandem-e"), "{interfaces}");

        flood_wireguard_port(&rig.pair.network.server)?;
        check_alive(&connections)?;
        let reply = rig.pair.show(rig.pair.active, "sessions")?;
        let sessions = array_field(&reply, "sessions").iter();
        let count = sessions
            .filter(|it| string_field(it, "service") == "<router-tunnel>")
            .count();
        ensure!((2..=4).contains(&count), "{reply}");

        let rule = [
            "firewall rule 1 destination router",
            "firewall rule 1 ingress-interface wan",
            "firewall rule 1 action drop",
        ];
        rig.pair.commit_settings(rig.pair.active, &rule)?;
        rig.expect_trace(REMOTE, 51_820, "firewall-")?;
        wait::until_true("the rule to end the sessions of the tunnels", || {
            Ok(!rig
                .pair
                .show(rig.pair.active, "sessions")?
                .to_string()
                .contains("<router-tunnel>"))
        })
    })
}

/// Checks that the LAN host gets forwarded packets, and can send from the ports of both VPNs.
fn check_forward_and_pass_through(rig: &Rig) -> Result<()> {
    let client = &rig.pair.network.client;
    let (inside, outside) = (
        bind_udp(client, CLIENT.into())?,
        bind_udp(&rig.remote, REMOTE.into())?,
    );
    outside.send_to(b"forwarded", (WAN_ADDRESS, inside.local_addr()?.port()))?;
    ensure!(receive_datagram(&inside)?.0 == b"forwarded");
    for port in [500, 4_500, 51_820] {
        let inside = client.run(|| UdpSocket::bind((CLIENT, port)))??;
        inside.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
        let source = udp_round_trip(&inside, &outside, 100, WAN_ADDRESS.into())?;
        ensure!(source.port() != port, "source NAT has used port {port}");
    }
    Ok(())
}

/// Sends 20,000 invalid handshake initiations from 1,000 ports, in about two seconds.
fn flood_wireguard_port(from: &Host) -> Result<()> {
    let mut initiation = vec![1];
    initiation.resize(148, 0);
    for _ in 0..1_000 {
        let socket = connect_udp(from, (WAN_ADDRESS, 51_820).into())?;
        (0..20).try_for_each(|_| socket.send(&initiation).map(drop))?;
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}
