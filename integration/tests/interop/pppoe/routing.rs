//! Port forwards, peers and a second uplink beside PPPoE.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::sockets::{Connection, bind_udp, connect_tcp, listen_tcp, udp_round_trip};
use integration::wait;
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::site::HostSpec;
use lab::topology::PairNetwork;
use lab::topology::pair_witness::{CLIENT, WAN_ADDRESS};

use super::rig::{NEW_ADDRESS, Rig, RigOptions, UPLINK};
use crate::site::{Dnsmasq, REMOTE_SITE_HOST, RemoteSite};

const FORWARDED_PORT: u16 = 8080;
/// A host that both providers reach.
const INTERNET_HOST: Ipv4Addr = Ipv4Addr::new(198, 19, 0, 1);
const CABLE_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 50);

/// The keys are those that the peer of the whole-site test expects.
const FORWARD_AND_PEER_CONFIG: &str = "\
service web interface-address wan
service web scope public
service web transport tcp port-range 8080
router pair service-route web service-name web
router pair service-route web nat-target 192.0.2.100
security sites name sites
service remote-site address 198.19.50.0/24
service remote-site security sites
service remote-site access-policy lan permission allow
router pair service-route remote-site service-name remote-site
router pair service-route remote-site peer remote peer remote
router pair private-key WITPkIMd7wsmxdBhAyesnaPj0nUxEIIjfw9mnBYuD0k=
router pair peer remote public-key pa6DZm35C/2QhwzjrjnRWrFd1BPs+4KBpqz+Bd6T40A=
";

const CABLE_CONFIG: &str = "\
service far address 198.19.0.0/24
service far access-policy lan permission allow
router pair service-route line service-name far
router pair service-route line next-hop a wan interface wan
router pair service-route line priority 10
router pair service-route cable service-name far
router pair service-route cable next-hop a cable interface cable
router pair redundancy-group pair member NODE cable node NODE
router pair node NODE device-interface cable interface-name cable0
router pair node NODE device-interface cable vrrp enabled true
router pair node NODE device-interface cable vrrp vrid 30
router pair node NODE device-interface cable vrrp advertisement-interval 250
router pair node a device-interface cable vrrp priority 110
router pair node NODE device-interface cable network-interface cable global-id 3
router pair node NODE device-interface cable network-interface cable source-nat true
router pair node NODE device-interface cable network-interface cable dhcp v4
";

pub(super) fn port_forward_and_peer_follow_a_takeover_and_a_new_address(
    sandbox: &Sandbox,
) -> Result<()> {
    let settings = format!(
        "{FORWARD_AND_PEER_CONFIG}{UPLINK} inter-router-security sites\n{UPLINK} adjacency 198.18.200.9 remote peer remote"
    );
    RigOptions::with_settings(&settings).run(sandbox, |rig| {
        let PairNetwork {
            switch,
            server,
            client,
            ..
        } = &rig.pair.network;
        let backbone = HostSpec::new("server")
            .port("backbone", "eth1")
            .address("198.18.200.2/24");
        backbone.forwarding().extend(server, switch)?;
        let remote = RemoteSite::start(switch, "backbone", sandbox.directory())?;
        let remote_server = listen_tcp(&remote.host, REMOTE_SITE_HOST.into())?;
        let web_server = client.run(|| TcpListener::bind((CLIENT, FORWARDED_PORT)))??;
        let connect_from_outside = |rig: &Rig, address: Ipv4Addr| {
            connect(
                &rig.pair.network.server,
                (address, FORWARDED_PORT).into(),
                &web_server,
            )
        };

        let active = rig.start()?;
        let mut forwarded = connect_from_outside(rig, WAN_ADDRESS)?;
        let mut to_peer = wait::until("the path to the peer", || {
            connect(
                &rig.pair.network.client,
                remote_server.local_addr()?,
                &remote_server,
            )
            .map(Some)
        })?;
        rig.pair.wait_for_replication(2)?;
        rig.pair.power_off(active)?;
        forwarded.transfer("through the port forward after the takeover")?;
        to_peer.transfer("through the peer after the takeover")?;

        rig.renumber()?;
        rig.wait_for_session(active.other())?;
        connect_from_outside(rig, NEW_ADDRESS)?;
        to_peer.transfer("through the peer from the new address")?;
        rig.expect_sessions(2)
    })
}

pub(super) fn dhcp_uplink_carries_the_traffic_while_the_session_is_down(
    sandbox: &Sandbox,
) -> Result<()> {
    RigOptions::with_settings(CABLE_CONFIG).run(sandbox, |rig| {
        let (cable, _dhcp_server) = start_cable_provider(rig)?;
        let active = rig.start()?;
        wait_for_new_flows_through(rig, &rig.pair.network.server, WAN_ADDRESS)?;

        rig.provider.end_session();
        rig.provider.set_silent(true);
        wait_for_new_flows_through(rig, &cable, CABLE_ADDRESS)?;
        rig.wait_for_reported_error("the provider")?;
        ensure!(
            rig.pair.ha_status(active)?.is_active(),
            "the active role moved"
        );
        rig.pair.power_off(active)?;
        wait_for_new_flows_through(rig, &cable, CABLE_ADDRESS)?;

        rig.provider.set_silent(false);
        rig.wait_for_session(active.other())?;
        wait_for_new_flows_through(rig, &rig.pair.network.server, WAN_ADDRESS)?;
        rig.expect_only_pppoe_from_one_mac()
    })
}

fn connect(host: &Host, target: SocketAddr, listener: &TcpListener) -> Result<Connection> {
    let client =
        connect_tcp(host, target).with_context(|| format!("cannot connect to {target}"))?;
    Connection::checked(client, listener.accept()?.0)
}

/// Connects both nodes to a provider with a DHCP server, and gives both providers the address [`INTERNET_HOST`].
fn start_cable_provider(rig: &Rig) -> Result<(Host, Dnsmasq)> {
    rig.pair.add_segment("cable", "cable0")?;
    let cable = HostSpec::new("cable")
        .address(INTERNET_HOST)
        .port("cable", "cable0")
        .address("198.51.100.10/24");
    let cable = rig.pair.add_host(&cable)?;
    rig.pair.network.server.add_address("lo", INTERNET_HOST)?;
    let options = format!(
        "--port=0 --no-ping --leasefile-ro --dhcp-range={CABLE_ADDRESS},{CABLE_ADDRESS},1h"
    );
    let mut dhcp_server = Dnsmasq::new(options, rig.pair.directory().join("cable.out"));
    dhcp_server.set_running(&cable, true)?;
    Ok((cable, dhcp_server))
}

/// Waits until a new UDP flow to [`INTERNET_HOST`] arrives at `provider` from `source`, and gets its reply.
fn wait_for_new_flows_through(rig: &Rig, provider: &Host, source: Ipv4Addr) -> Result<()> {
    wait::until_true(&format!("a flow from {source}"), || {
        let client = bind_udp(&rig.pair.network.client, CLIENT.into())?;
        let server = bind_udp(provider, INTERNET_HOST.into())?;
        for socket in [&client, &server] {
            socket.set_read_timeout(Some(Duration::from_millis(500)))?;
        }
        udp_round_trip(&client, &server, 100, source.into()).map(|_| true)
    })
}
