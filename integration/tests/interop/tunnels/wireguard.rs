//! WireGuard tunnels against stock `wireguard-go` peers.

mod changes;
mod failover;
mod faults;
mod users;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::Result;
use integration::wait;
use lab::case;
use lab::harness::Case;
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::{CLIENT, CLIENT_V6, WAN_ADDRESS};
use lab::traffic::{UdpProbe, unix_nanos};
use lab::wireguard::{KeyPair, WireGuardGo};

use self::changes::{
    wireguard_follows_new_endpoints_keys_and_mtu,
    wireguard_peers_and_tunnel_are_removed_under_traffic,
};
use self::failover::{
    wireguard_recovers_from_lost_initiations_and_roaming, wireguard_survives_a_node_failure,
    wireguard_survives_ten_failures_and_switchovers, wireguard_takeover_reaches_200_peers,
};
use self::faults::{
    wireguard_daemon_and_links_are_repaired, wireguard_missing_program_makes_a_node_unready,
    wireguard_shows_why_a_peer_is_down, wireguard_works_without_bpf,
};
use self::users::{
    wireguard_added_user_reaches_the_lan_but_not_the_node,
    wireguard_user_is_confined_to_the_named_networks,
};
use super::topology::{ECHO_PORT, Remote, Site, check_transfer};

pub(crate) const CASES: &[Case] = &[
    case!(wireguard_survives_ten_failures_and_switchovers).mark_as_slow(),
    case!(wireguard_takeover_reaches_200_peers)
        .mark_as_slow()
        .run_alone(),
    case!(wireguard_recovers_from_lost_initiations_and_roaming).mark_as_slow(),
    case!(wireguard_follows_new_endpoints_keys_and_mtu).mark_as_slow(),
    case!(wireguard_peers_and_tunnel_are_removed_under_traffic)
        .mark_as_slow()
        .run_alone(),
    case!(wireguard_shows_why_a_peer_is_down).mark_as_slow(),
    case!(wireguard_daemon_and_links_are_repaired).mark_as_slow(),
    case!(wireguard_missing_program_makes_a_node_unready).mark_as_slow(),
    case!(wireguard_works_without_bpf).mark_as_slow(),
    case!(wireguard_survives_a_node_failure),
    case!(wireguard_added_user_reaches_the_lan_but_not_the_node),
    case!(wireguard_user_is_confined_to_the_named_networks),
];

const TUNNEL: &str = "router pair tunnel vpn";
/// With these routes, a packet that missed the tunnel would leave by the uplink.
const DEFAULT_ROUTES: &str = "\
router pair routing default-instance static-route 0.0.0.0/0 1 next-hop 203.0.113.10
router pair routing default-instance static-route ::/0 1 next-hop 2001:db8:2::10
";

/// A pair with one WireGuard tunnel, at first without peers.
struct Vpn {
    site: Site,
    keys: KeyPair,
}

/// A remote host that runs WireGuard. The router knows it as `remoteN`.
struct Peer {
    daemon: WireGuardGo,
    remote: Remote,
    keys: KeyPair,
    inner_addresses: [IpAddr; 2],
}

impl Vpn {
    fn start(sandbox: &Sandbox) -> Result<Self> {
        let keys = KeyPair::generate()?;
        let settings = format!(
            "{DEFAULT_ROUTES}{TUNNEL} tenant vpn\n{TUNNEL} address 198.19.1.1 prefix-length 24\n\
             {TUNNEL} address 2001:db8:5::1 prefix-length 64\n{TUNNEL} wireguard private-key {}\n",
            keys.private
        );
        Ok(Self {
            site: Site::start(sandbox, &settings)?,
            keys,
        })
    }

    /// Starts a peer that has `lines` in its `[Peer]` section. The router does not know it yet.
    fn start_peer(&self, number: u8, lines: &str) -> Result<Peer> {
        let (remote, keys) = (self.site.add_remote(number)?, KeyPair::generate()?);
        let v4 = Ipv4Addr::new(198, 19, 2, number);
        let v6 = Ipv6Addr::new(0x2001, 0xdb8, 6, 0, 0, 0, 0, number.into());
        let config = format!(
            "[Interface]\nPrivateKey = {}\nListenPort = 51820\nAddress = {v4}/32, {v6}/128\n\
             [Peer]\nPublicKey = {}\nAllowedIPs = 192.0.2.0/24, 2001:db8:1::/64\n{lines}",
            keys.private, self.keys.public
        );
        let daemon = WireGuardGo::start(&remote.host, self.site.pair.directory(), &config)?;
        Ok(Peer {
            daemon,
            remote,
            keys,
            inner_addresses: [v4.into(), v6.into()],
        })
    }

    /// Adds a peer that waits for the router to contact it at `endpoint`.
    fn connect_branch(&self, number: u8, endpoint: impl std::fmt::Display) -> Result<Peer> {
        let secret = KeyPair::generate()?.private;
        let peer = self.start_peer(number, &format!("PresharedKey = {secret}"))?;
        self.site
            .commit(&peer.settings(&format!("endpoint {endpoint}\npre-shared-key {secret}")))?;
        self.site.wait_for_peer(peer.name(), "up")?;
        Ok(peer)
    }

    /// Adds a peer that contacts the router from behind a NAT. Neither end sends keepalives.
    fn connect_user(&self, number: u8) -> Result<Peer> {
        let peer = self.start_peer(number, &format!("Endpoint = {WAN_ADDRESS}:51820"))?;
        self.site.put_behind_nat(&peer.remote)?;
        self.site.commit(&peer.settings(""))?;
        self.site.wait_for_peer(peer.name(), "idle")?;
        start_probe(&peer.remote.host, CLIENT.into())?;
        self.site.wait_for_peer(peer.name(), "up")?;
        Ok(peer)
    }

    /// Checks bulk transfers that either end starts, in both IP versions.
    fn check_transfers(&self, peer: &Peer) -> Result<()> {
        let (client, host) = (self.site.client(), &peer.remote.host);
        for (local, remote) in [CLIENT.into(), CLIENT_V6.into()]
            .into_iter()
            .zip(peer.inner_addresses)
        {
            check_transfer(client, host, remote)?;
            check_transfer(host, client, local)?;
        }
        Ok(())
    }
}

impl Peer {
    fn name(&self) -> &str {
        self.remote.host.name()
    }

    fn config_path(&self) -> String {
        format!("{TUNNEL} wireguard peer {}", self.name())
    }

    /// The router's settings for this peer, with `more` leaves.
    fn settings(&self, more: &str) -> String {
        let ([v4, v6], key, path) = (self.inner_addresses, &self.keys.public, self.config_path());
        let leaves = format!("public-key {key}\nallowed-ip {v4}/32\nallowed-ip {v6}/128\n{more}");
        leaves
            .lines()
            .flat_map(|it| [&path, " ", it, "\n"])
            .collect()
    }
}

/// Starts to send datagrams to an echo server, and waits for the first reply.
fn start_probe(from: &Host, to: IpAddr) -> Result<UdpProbe> {
    let probe = UdpProbe::start(
        from,
        SocketAddr::new(to, ECHO_PORT),
        Duration::from_millis(10),
    )?;
    wait_for_reply(&probe)?;
    Ok(probe)
}

/// Waits until a datagram that is sent from now on has a reply.
fn wait_for_reply(probe: &UdpProbe) -> Result<()> {
    let since = unix_nanos();
    wait::until_true("a reply through the tunnel", || {
        Ok(!probe
            .timeline()
            .round_trips_ms(since, unix_nanos())
            .is_empty())
    })
}
