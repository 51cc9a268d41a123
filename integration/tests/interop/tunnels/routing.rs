//! Routes, policy and routing protocols inside tunnels. The pair has a default route, and the provider captures
//! everything that it receives for the remote network.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::process::Command;

use anyhow::{Result, ensure};
use integration::capture::Capture;
use integration::packages::find_program;
use integration::reply::{array_field, string_field};
use integration::sockets::{connect_tcp, connect_udp, listen_tcp};
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::harness::{Case, case};
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::strongswan::{Connection, StrongSwan};
use lab::topology::{RedundancyGroupLayout, Side};
use lab::wireguard::{KeyPair, WireGuardGo};

use super::topology::{
    Connections, ECHO_PORT, Remote, Site, check_transfer, remote_address, run_on_host,
};
use crate::router;

pub(crate) const CASES: &[Case] = &[
    case!(bgp_over_ipsec_survives_a_failover),
    case!(ospf_over_wireguard_survives_a_failover),
    case!(withdrawn_route_stays_off_the_uplink_until_it_is_cleared).mark_as_slow(),
    case!(backup_tunnel_takes_over_and_no_packet_leaves_in_the_clear),
    case!(rules_nat_and_diagnostics_apply_to_a_tunnel),
    case!(tunnel_carries_the_traffic_of_a_lan_on_the_other_node).mark_as_slow(),
];

const CLIENT: IpAddr = IpAddr::V4(lab::topology::pair_witness::CLIENT);
const FAR_HOST: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 18, 5, 10));
const FAR_HOST_V6: IpAddr = IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 5, 0, 0, 0, 0, 0x10));
const PRE_SHARED_KEY: &str = "a-key-for-the-routing-tests";

const DEFAULT_ROUTES: &str = "\
router pair routing default-instance static-route 0.0.0.0/0 1 next-hop 203.0.113.10
router pair routing default-instance static-route ::/0 1 next-hop 2001:db8:2::10
";

/// A service with a next hop, as `tandem setup` writes it, and the lines that a tunnel with a routing protocol then needs.
const UPLINK_SERVICE_AND_RULE: &str = "\
service wide address 128.0.0.0/1
service wide access-policy lan permission allow
router pair service-route wide service-name wide
router pair service-route wide next-hop NODE wan interface wan
router pair service-route wide direct true
firewall rule 50 destination 198.18.5.0/24
firewall rule 50 action allow
";

const BGP_SETTINGS: &str = "\
router pair routing default-instance router-id 192.0.2.1
router pair routing default-instance routing-protocol bgp local-as 64500
router pair routing default-instance routing-protocol bgp graceful-restart mode enabled
router pair routing default-instance routing-protocol bgp network 192.0.2.0/24 prefix 192.0.2.0/24
router pair routing default-instance routing-protocol bgp neighbor 169.254.10.1 neighbor-as 64510
router pair routing default-instance routing-protocol bgp neighbor 169.254.10.1 bfd interval 1000
";

const BIRD_BGP: &str = "
protocol static { ipv4; route 198.18.5.0/24 blackhole; }
protocol bgp { local 169.254.10.1 as 64510; neighbor 169.254.10.2 as 64500; bfd on; graceful restart on;
    ipv4 { import all; export all; }; }
";

const BIRD_OSPF: &str = r#"
protocol ospf v2 { area 0 { stubnet 198.18.5.0/24; interface "wg0" { type ptp; hello 1; dead 10; retransmit 2; bfd on; }; }; }
protocol ospf v3 { area 0 { stubnet 2001:db8:5::/64; interface "wg0" { type ptp; hello 1; dead 10; retransmit 2; }; }; }
"#;

/// The settings of the IPsec tunnel `cloud` to remote host 1.
fn ipsec_settings() -> String {
    format!(
        "router pair tunnel cloud tenant vpn\n\
         router pair tunnel cloud address 169.254.10.2 prefix-length 30\n\
         router pair tunnel cloud ipsec remote-address {}\n\
         router pair tunnel cloud ipsec pre-shared-key {PRE_SHARED_KEY}\n",
        remote_address(1)
    )
}

fn start_strongswan(site: &Site, remote: &Remote) -> Result<StrongSwan> {
    let connection = Connection::new([203, 0, 113, 1].into(), PRE_SHARED_KEY);
    let peer = StrongSwan::start(&remote.host, site.pair.directory(), &connection)?;
    run_on_host(&remote.host, "ip address add 169.254.10.1/30 dev ipsec0")?;
    site.wait_for_peer("cloud", "up")?;
    Ok(peer)
}

/// The settings of the WireGuard tunnel `branch` to remote host 1, and the configuration of that host.
fn wireguard_settings() -> Result<(String, String)> {
    let (ours, theirs) = (KeyPair::generate()?, KeyPair::generate()?);
    let (tunnel, endpoint) = ("router pair tunnel branch", remote_address(1));
    let settings = format!(
        "{tunnel} tenant vpn\n\
         {tunnel} address 198.18.9.1 prefix-length 24\n\
         {tunnel} address 2001:db8:9::1 prefix-length 64\n\
         {tunnel} wireguard private-key {}\n\
         {tunnel} wireguard peer far public-key {}\n\
         {tunnel} wireguard peer far endpoint {endpoint}\n\
         {tunnel} wireguard peer far allowed-ip 0.0.0.0/0\n\
         {tunnel} wireguard peer far allowed-ip ::/0\n",
        ours.private, theirs.public
    );
    let peer = format!(
        "[Interface]\nPrivateKey = {}\nListenPort = 51820\nAddress = 198.18.9.2/24, 2001:db8:9::2/64, fe80::2/64\n\
         [Peer]\nPublicKey = {}\nAllowedIPs = 0.0.0.0/0, ::/0\nEndpoint = 203.0.113.1:51820\nPersistentKeepalive = 25\n",
        theirs.private, ours.public
    );
    Ok((settings, peer))
}

/// Starts the pair with `settings`, and remote host 1 with the addresses of the remote network.
fn start_sites(sandbox: &Sandbox, settings: &[&str]) -> Result<(Site, Remote)> {
    let site = Site::start(
        sandbox,
        &[DEFAULT_ROUTES, UPLINK_SERVICE_AND_RULE, &settings.concat()].concat(),
    )?;
    let remote = site.add_remote(1)?;
    for address in [FAR_HOST, FAR_HOST_V6] {
        run_on_host(&remote.host, &format!("ip address add {address} dev lo"))?;
    }
    Ok((site, remote))
}

fn start_bird(site: &Site, remote: &Remote, protocols: &str) -> Result<Process> {
    let file = site.pair.directory().join("bird.conf");
    let common = format!(
        r#"router id {FAR_HOST}; log stderr all; protocol device {{ }}
        protocol bfd {{ interface "*" {{ interval 1 s; multiplier 8; }}; }}
        protocol kernel {{ ipv4 {{ export filter {{ krt_prefsrc = {FAR_HOST}; accept; }}; }}; }}
        protocol kernel {{ ipv6 {{ export all; }}; }}"#
    );
    std::fs::write(&file, common + protocols)?;
    let mut bird = Command::new(find_program("bird")?);
    bird.args(["-f", "-c"])
        .arg(&file)
        .arg("-s")
        .arg(file.with_extension("ctl"));
    Ok(Process::start(
        &remote.host,
        "bird",
        bird,
        &file.with_extension("log"),
    )?)
}

fn route_lan_through(remote: &Remote, device: &str) -> Result<()> {
    run_on_host(
        &remote.host,
        &format!("ip route replace 192.0.2.0/24 dev {device} src {FAR_HOST}"),
    )
    .map(drop)
}

fn wait_for_route_to_lan(remote: &Remote, query: &str) -> Result<()> {
    wait::until_true("the remote host to learn the LAN", || {
        Ok(run_on_host(&remote.host, query)?.contains("bird"))
    })
}

fn wait_for_bfd(site: &Site) -> Result<()> {
    wait::until_true("BFD to be up", || {
        let sessions = site.pair.show_nonempty_array(
            site.pair.active,
            "routing convergence",
            "bfd_sessions",
        )?;
        Ok(sessions.iter().all(|it| {
            it.pointer("/session/state")
                .is_some_and(|state| state == "up")
        }))
    })
}

fn expect_output(site: &Site, command: &str, expected: &str) -> Result<()> {
    let arguments: Vec<_> = command.split(' ').collect();
    wait::until(command, || {
        site.pair
            .run_cli(site.pair.active, &arguments)?
            .expect_success(expected)
            .map(Some)
    })
}

/// Captures the unencrypted packets that reach the provider for the remote network.
struct LeakDetector(Capture);

impl LeakDetector {
    const CONTROL_HOST: Ipv4Addr = Ipv4Addr::new(198, 18, 6, 1);

    fn start(site: &Site) -> Result<Self> {
        let filter = format!(
            "dst net 198.18.5.0/24 or dst net 2001:db8:5::/64 or dst host {}",
            Self::CONTROL_HOST
        );
        Capture::start(site.provider(), "any", &filter, site.pair.directory()).map(Self)
    }

    /// Sends new flows to the remote network and to the Internet, and checks that only the latter have arrived.
    fn check(&self, site: &Site) -> Result<()> {
        let before = self.0.frames()?.len();
        wait::until_true("the control packets", || {
            for address in [FAR_HOST, Self::CONTROL_HOST.into()] {
                connect_udp(site.client(), (address, ECHO_PORT).into())?.send(b"probe")?;
            }
            Ok(self.0.frames()?.len() > before + 2)
        })?;
        let leaked = self
            .0
            .matching_frame_summaries("ip.dst == 198.18.5.0/24 or ipv6")?;
        ensure!(leaked.is_empty(), "packets left in the clear:\n{leaked}");
        Ok(())
    }
}

fn bgp_over_ipsec_survives_a_failover(sandbox: &Sandbox) -> Result<()> {
    let (mut site, remote) = start_sites(sandbox, &[&ipsec_settings(), BGP_SETTINGS])?;
    let _peer = start_strongswan(&site, &remote)?;
    let _bird = start_bird(&site, &remote, BIRD_BGP)?;
    site.pair.wait_for_route(
        site.pair.active.other(),
        "198.18.5.10",
        "bgp 169.254.10.1 copy",
    )?;
    wait_for_route_to_lan(&remote, "ip route show 192.0.2.0/24")?;
    wait_for_bfd(&site)?;
    let leaks = LeakDetector::start(&site)?;
    for target in ["169.254.10.1", "198.18.5.10"] {
        expect_output(&site, &format!("ping {target} --count 1"), "1 received")?;
    }
    let connections = [
        Connections::open(site.client(), FAR_HOST)?,
        Connections::open(&remote.host, CLIENT)?,
    ];

    site.fail_active_node()?;
    site.pair
        .wait_for_route(site.pair.active, "198.18.5.10", "bgp 169.254.10.1 fresh")?;
    wait_for_bfd(&site)?;
    for open in &connections {
        println!("longest stall: {:?}", open.check_alive()?);
    }

    run_birdc(&site, &remote, "disable static1")?;
    wait_for_withdrawn_routes(&site, site.pair.active, 1)?;
    leaks.check(&site)?;
    run_birdc(&site, &remote, "enable static1")?;
    connections
        .iter()
        .try_for_each(|it| it.check_alive().map(drop))
}

fn run_birdc(site: &Site, remote: &Remote, command: &str) -> Result<()> {
    let socket = site.pair.directory().join("bird.ctl");
    run_on_host(
        &remote.host,
        &format!("birdc -s {} {command}", socket.display()),
    )
    .map(drop)
}

fn wait_for_withdrawn_routes(site: &Site, node: Side, count: usize) -> Result<()> {
    wait::until_true(&format!("{count} withdrawn routes"), || {
        let reply = site.pair.show(node, "routing convergence")?;
        Ok(array_field(&reply, "withdrawn_tunnel_routes").len() == count)
    })
}

fn ospf_over_wireguard_survives_a_failover(sandbox: &Sandbox) -> Result<()> {
    let (tunnel, peer) = wireguard_settings()?;
    let routing = "router pair routing default-instance";
    let [v2, v3] = ["ospfv2", "ospfv3"].map(|version| {
        let interface = format!("{routing} ospf {version} area 0.0.0.0 interface a");
        format!("{interface} lan passive true\n{interface} branch hello-interval 1\n{interface} branch dead-interval 10\n")
    });
    let common = format!(
        "{routing} router-id 192.0.2.1\n\
         {routing} ospf ospfv2 graceful-restart mode enabled\n\
         {routing} ospf ospfv2 area 0.0.0.0 interface a branch bfd interval 1000\n"
    );
    let (mut site, remote) = start_sites(sandbox, &[&tunnel, &common, &v2, &v3])?;
    let _peer = WireGuardGo::start(&remote.host, site.pair.directory(), &peer)?;
    let _bird = start_bird(&site, &remote, BIRD_OSPF)?;
    let wait_for_routes = |site: &Site, node, state: &str| {
        site.pair
            .wait_for_route(node, "198.18.5.10", &format!("ospf 198.18.9.2 {state}"))?;
        site.pair
            .wait_for_route(node, "2001:db8:5::10", &format!("ospf fe80 {state}"))?;
        wait_for_route_to_lan(&remote, "ip route show 192.0.2.0/24")?;
        wait_for_route_to_lan(&remote, "ip -6 route show 2001:db8:1::/64")?;
        wait_for_bfd(site)
    };
    wait_for_routes(&site, site.pair.active.other(), "copy")?;
    let leaks = LeakDetector::start(&site)?;
    let connections = [
        Connections::open(site.client(), FAR_HOST)?,
        Connections::open(&remote.host, CLIENT)?,
        Connections::open(site.client(), FAR_HOST_V6)?,
    ];

    site.fail_active_node()?;
    wait_for_routes(&site, site.pair.active, "fresh")?;
    for open in &connections {
        println!("longest stall: {:?}", open.check_alive()?);
    }
    leaks.check(&site)
}

fn withdrawn_route_stays_off_the_uplink_until_it_is_cleared(sandbox: &Sandbox) -> Result<()> {
    let (mut site, remote) = start_sites(sandbox, &[&ipsec_settings(), BGP_SETTINGS])?;
    // One node is down for the whole life of the route.
    site.fail_active_node()?;
    let _peer = start_strongswan(&site, &remote)?;
    let _bird = start_bird(&site, &remote, BIRD_BGP)?;
    site.pair
        .wait_for_route(site.pair.active, "198.18.5.10", "bgp 169.254.10.1 fresh")?;
    let leaks = LeakDetector::start(&site)?;
    run_birdc(&site, &remote, "disable static1")?;
    wait_for_withdrawn_routes(&site, site.pair.active, 1)?;
    leaks.check(&site)?;
    site.restart_failed_node()?;
    wait_for_withdrawn_routes(&site, site.pair.active.other(), 1)?;
    site.fail_active_node()?;
    leaks.check(&site)?;

    let active = site.pair.active;
    site.pair.kill(Member::Node(active))?;
    site.pair.start(Member::Node(active))?;
    site.pair.wait_until_active(active)?;
    leaks.check(&site)?;

    expect_output(&site, "clear tunnel-routes 198.18.0.0/16", "198.18.5.0/24")?;
    site.restart_failed_node()?;
    for node in Side::BOTH {
        wait_for_withdrawn_routes(&site, node, 0)?;
    }
    let error = leaks.check(&site).err().map(|it| it.to_string());
    ensure!(
        error.as_ref().is_some_and(|it| it.contains("in the clear")),
        "{error:?}"
    );
    Ok(())
}

fn backup_tunnel_takes_over_and_no_packet_leaves_in_the_clear(sandbox: &Sandbox) -> Result<()> {
    let (branch, peer) = wireguard_settings()?;
    let routes = "\
router pair routing default-instance static-route 198.18.5.0/24 1 next-hop 169.254.10.1
router pair routing default-instance static-route 198.18.5.0/24 10 next-hop-interface a branch node a
router pair routing default-instance static-route 198.18.5.0/24 20 next-hop 203.0.113.10
";
    let (site, remote) = start_sites(sandbox, &[&ipsec_settings(), &branch, routes])?;
    let leaks = LeakDetector::start(&site)?;
    leaks.check(&site)?;
    let _backup = WireGuardGo::start(&remote.host, site.pair.directory(), &peer)?;
    let primary = start_strongswan(&site, &remote)?;
    // The far end prefers the other tunnel.
    route_lan_through(&remote, "wg0")?;
    let asymmetric = Connections::open(site.client(), FAR_HOST)?;
    route_lan_through(&remote, "ipsec0")?;
    let connections = [asymmetric, Connections::open(&remote.host, CLIENT)?];
    let trace = format!("trace {CLIENT} {FAR_HOST} --port 80");
    expect_output(&site, &trace, "cloud")?;

    primary.load(&Connection::new([203, 0, 113, 1].into(), "another-key"))?;
    primary.swanctl(&["--terminate", "--ike", "lab"])?;
    route_lan_through(&remote, "wg0")?;
    expect_output(&site, &trace, "branch")?;
    for open in &connections {
        println!("longest stall: {:?}", open.check_alive()?);
    }

    site.commit("router pair tunnel branch enabled false")?;
    expect_output(&site, &trace, "egress-down")?;
    leaks.check(&site)?;
    let host = site.pair.host(Member::Node(site.pair.active));
    for interface in site
        .pair
        .show_nonempty_array(site.pair.active, "interfaces", "interfaces")?
    {
        let device = string_field(&interface, "device");
        if device.starts_with("tandem-t") {
            run_on_host(host, &format!("ip link delete {device}"))?;
        }
    }
    leaks.check(&site)
}

fn tunnel_carries_the_traffic_of_a_lan_on_the_other_node(sandbox: &Sandbox) -> Result<()> {
    let (tunnel, peer) = wireguard_settings()?;
    let more = "tenant vpn name vpn\nrouter pair tunnel branch uplink wan\nfirewall rule 10 ingress-interface branch\nfirewall rule 10 action allow\n\
                firewall rule 20 egress-interface branch\nfirewall rule 20 action allow\n";
    let spec = router()
        .vrrp_interval_ms(250)
        .groups(RedundancyGroupLayout::PerInterface)
        .settings(&[DEFAULT_ROUTES, &tunnel, more].concat());
    let mut pair = Pair::build(sandbox, spec)?;
    pair.start_members()?;
    let (client, server) = (&pair.network.client, &pair.network.server);
    server.add_address("lo", remote_address(1))?;
    let _peer = WireGuardGo::start(server, pair.directory(), &peer)?;
    run_on_host(server, "ip route replace 192.0.2.0/24 dev wg0")?;
    wait::until_true("each node to have one group", || {
        let reply = pair.show(Side::A, "ha")?;
        let groups = array_field(&reply, "groups").iter();
        Ok(groups
            .flat_map(|it| array_field(it, "active_on"))
            .eq(["a", "b"]))
    })?;
    check_transfer(client, server, [198, 18, 9, 2].into())?;
    check_transfer(server, client, CLIENT)
}

/// The source address with which the client's connections reach the remote network, and their MSS.
fn source_and_mss_at_far_host(site: &Site, remote: &Remote) -> Result<(IpAddr, u32)> {
    let listener = listen_tcp(&remote.host, FAR_HOST)?;
    let client = connect_tcp(site.client(), listener.local_addr()?)?;
    Ok((
        listener.accept()?.1.ip(),
        socket2::SockRef::from(&client).tcp_mss()?,
    ))
}

/// Gives the far end the Internet, the DNS forwarder and a host service, and uses each.
fn check_internet_and_router_services(site: &Site, remote: &Remote) -> Result<()> {
    site.commit(
        "service wide access-policy vpn permission allow\n\
         router pair dns server 203.0.113.10\n\
         router pair dns record printer.site.test address 192.0.2.80\n\
         router pair tunnel branch dns-forwarder true\n\
         router pair tunnel branch host-service ssh access-policy vpn permission allow",
    )?;
    let internet_host = LeakDetector::CONTROL_HOST;
    site.provider().add_address("lo", internet_host)?;
    run_on_host(
        &remote.host,
        &format!("ip route add {internet_host} dev wg0"),
    )?;
    check_transfer(&remote.host, site.provider(), internet_host.into())?;
    wait::until_true("a DNS answer", || {
        Ok(run_on_host(
            &remote.host,
            "dig +short +time=1 @198.18.9.1 printer.site.test",
        )?
        .contains("192.0.2.80"))
    })?;
    let node = site.pair.host(Member::Node(site.pair.active));
    let _ssh = node.run(|| std::net::TcpListener::bind((Ipv4Addr::UNSPECIFIED, 22)))??;
    wait::until("the host service", || {
        connect_tcp(&remote.host, ([198, 18, 9, 1], 22).into()).map(Some)
    })?;
    Ok(())
}

fn rules_nat_and_diagnostics_apply_to_a_tunnel(sandbox: &Sandbox) -> Result<()> {
    let (tunnel, peer) = wireguard_settings()?;
    let more = "\
router pair tunnel branch remote-network 198.18.5.0/24
router pair tunnel branch mtu 1300
router pair node NODE device-interface lan network-interface lan host-service ssh access-policy vpn permission allow
firewall rule 10 ingress-interface branch
firewall rule 10 protocol tcp
firewall rule 10 destination-port 7
firewall rule 10 action reject
";
    let (site, remote) = start_sites(sandbox, &[&tunnel, more])?;
    let _peer = WireGuardGo::start(&remote.host, site.pair.directory(), &peer)?;
    route_lan_through(&remote, "wg0")?;
    check_transfer(&remote.host, site.client(), CLIENT)?;
    ensure!(connect_tcp(&remote.host, (CLIENT, ECHO_PORT).into()).is_err());
    ensure!(
        site.pair
            .drop_count(site.pair.active, "firewall-rejected")?
            > 0
    );
    let (source, mss) = source_and_mss_at_far_host(&site, &remote)?;
    ensure!(source == CLIENT && mss <= 1260, "{source} {mss}");
    expect_output(&site, "show device-interface", "tunnel")?;
    expect_output(
        &site,
        &format!("trace {FAR_HOST} 192.0.2.1 --port 22"),
        "host-service-denied",
    )?;
    expect_output(
        &site,
        &format!("trace {FAR_HOST} 198.51.100.5 --port 80"),
        "access-denied",
    )?;

    let _traffic = Connections::open(site.client(), FAR_HOST)?;
    let file = site.pair.directory().join("inner.pcapng");
    expect_output(
        &site,
        &format!(
            "capture --interface branch --count 3 -w {} host {FAR_HOST}",
            file.display()
        ),
        "3 packets",
    )?;

    check_internet_and_router_services(&site, &remote)?;

    site.commit("router pair tunnel branch source-nat true")?;
    let (source, _) = source_and_mss_at_far_host(&site, &remote)?;
    ensure!(source == Ipv4Addr::new(198, 18, 9, 1), "{source}");
    ensure!(
        site.pair
            .show_nonempty_array(site.pair.active, "uplinks", "uplinks")?
            .len()
            == 1
    );
    Ok(())
}
