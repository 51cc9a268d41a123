//! Configures one VPN on Tandem, on a Linux router, and on the peers, which are hosts behind the lab's server.

use std::any::Any;
use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::Result;
use lab::host::{Host, NetChange};
use lab::link::DirectLink;
use lab::load::ECHO_PORT;
use lab::strongswan::{self, Connection, StrongSwan};
use lab::topology::pair_witness::{SERVER, WAN_ADDRESS, ip_prefix, ipv4_default_route_prefix};
use lab::traffic::EchoServer;
use lab::wireguard::{KeyPair, WireGuardGo};

use crate::peer::run_for_stdout;

const ROUTER_INNER_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 254);
const LAN: &str = "192.0.2.0/24";
/// The service for the Internet does not cover the tunnel's subnet.
const TUNNEL_SERVICE_CONFIG: &str = "\
config authority service vpn address 198.51.100.0/24
config authority service vpn access-policy lan permission allow
config authority router pair service-route vpn service-name vpn
config authority router pair service-route vpn use-learned-routes true
";
/// The only cipher that the stock ends accept, so that both routers use the same.
const ESP_PROPOSAL: &str = "aes128gcm16";

#[derive(Clone, Copy, Debug, Eq, PartialEq, clap::ValueEnum)]
pub(super) enum Protocol {
    Wireguard,
    Ipsec,
}

impl Protocol {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Wireguard => "WireGuard",
            Self::Ipsec => "IPsec",
        }
    }

    /// What encrypts on the peers and on the Linux router.
    pub(super) const fn user_space_program(self) -> &'static str {
        match self {
            Self::Wireguard => "wireguard-go",
            Self::Ipsec => "libipsec",
        }
    }
}

/// A running VPN program, which ends on drop.
type Daemon = Box<dyn Any + Send>;

/// A peer, with an echo server.
pub(super) struct Remote {
    _daemon: Daemon,
    _echo: EchoServer,
    pub(super) host: Host,
    pub(super) inner_address: Ipv4Addr,
}

/// The protocol and keys of a VPN. IPsec uses the router's private key as its pre-shared key.
pub(super) struct Vpn {
    protocol: Protocol,
    router: KeyPair,
    peers: Vec<(u8, KeyPair)>,
}

const fn inner_address(peer: u8) -> Ipv4Addr {
    Ipv4Addr::new(198, 51, 100, peer)
}

const fn outer_address(peer: u8) -> Ipv4Addr {
    Ipv4Addr::new(198, 19, 1, peer)
}

impl Vpn {
    pub(super) fn new(protocol: Protocol, peers: u8) -> Result<Self> {
        let peers = (1..=peers).map(|number| Ok((number, KeyPair::generate()?)));
        Ok(Self {
            protocol,
            router: KeyPair::generate()?,
            peers: peers.collect::<Result<_>>()?,
        })
    }

    /// The lines to add to the lab's configuration. WireGuard peers have no endpoint, like remote users.
    pub(super) fn tandem_config(&self) -> String {
        let key = &self.router.private;
        let mut lines = vec![format!(
            "tunnel vpn address {ROUTER_INNER_ADDRESS} prefix-length 24"
        )];
        lines.extend(["a", "b"].map(|node| {
            format!("node {node} device-interface wan network-interface wan address {WAN_ADDRESS} gateway {SERVER}")
        }));
        match self.protocol {
            Protocol::Wireguard => {
                lines.push(format!("tunnel vpn wireguard private-key {key}"));
                for (number, keys) in &self.peers {
                    let peer = format!("tunnel vpn wireguard peer user{number}");
                    lines.push(format!("{peer} public-key {}", keys.public));
                    lines.push(format!("{peer} allowed-ip {}/32", inner_address(*number)));
                }
            }
            Protocol::Ipsec => lines.extend([
                format!("tunnel vpn ipsec remote-address {}", outer_address(1)),
                format!("tunnel vpn ipsec pre-shared-key {key}"),
            ]),
        }
        lines
            .iter()
            .flat_map(|it| ["config authority router pair ", it, "\n"])
            .chain([TUNNEL_SERVICE_CONFIG])
            .collect()
    }

    pub(super) fn start_on_linux_router(&self, router: &Host, directory: &Path) -> Result<Daemon> {
        router.apply(&[default_route(SERVER)])?;
        if self.protocol == Protocol::Ipsec {
            return Ok(Box::new(self.start_strongswan(
                router,
                directory,
                ROUTER_INNER_ADDRESS,
                outer_address(1),
            )?));
        }
        let mut sections = vec![format!(
            "[Interface]\nPrivateKey = {}\nListenPort = 51820\nAddress = {ROUTER_INNER_ADDRESS}/24",
            self.router.private
        )];
        sections.extend(self.peers.iter().map(|(number, keys)| {
            format!(
                "[Peer]\nPublicKey = {}\nAllowedIPs = {}/32",
                keys.public,
                inner_address(*number)
            )
        }));
        Ok(Box::new(WireGuardGo::start(
            router,
            directory,
            &sections.join("\n"),
        )?))
    }

    /// Starts the peers, which connect to the router.
    pub(super) fn start_remotes(&self, provider: &Host, directory: &Path) -> Result<Vec<Remote>> {
        provider.enable_forwarding()?;
        let start = |(number, keys): &(u8, KeyPair)| {
            let (host, inner_address) = (add_host(provider, *number)?, inner_address(*number));
            Ok(Remote {
                _daemon: self.connect(&host, directory, inner_address, keys)?,
                _echo: EchoServer::start(&host, ECHO_PORT)?,
                host,
                inner_address,
            })
        };
        self.peers.iter().map(start).collect()
    }

    fn connect(
        &self,
        host: &Host,
        directory: &Path,
        address: Ipv4Addr,
        keys: &KeyPair,
    ) -> Result<Daemon> {
        if self.protocol == Protocol::Ipsec {
            let daemon = self.start_strongswan(host, directory, address, WAN_ADDRESS)?;
            run_for_stdout(
                host,
                "ip",
                &["route", "add", LAN, "dev", strongswan::DEVICE],
            )?;
            // The request fails if Tandem has initiated first.
            if let Err(error) = daemon.initiate()
                && daemon.child_sa_count()? == 0
            {
                return Err(error);
            }
            return Ok(Box::new(daemon));
        }
        let config = format!(
            "[Interface]\nPrivateKey = {}\nAddress = {address}/24\n\
             [Peer]\nPublicKey = {}\nAllowedIPs = {LAN}\nEndpoint = {WAN_ADDRESS}:51820\nPersistentKeepalive = 25",
            keys.private, self.router.public
        );
        Ok(Box::new(WireGuardGo::start(host, directory, &config)?))
    }

    fn start_strongswan(
        &self,
        host: &Host,
        directory: &Path,
        inner: Ipv4Addr,
        remote: Ipv4Addr,
    ) -> Result<StrongSwan> {
        let connection = Connection {
            children: vec![format!("esp_proposals = {ESP_PROPOSAL}")],
            ..Connection::new(remote.into(), &self.router.private)
        };
        let daemon = StrongSwan::start(host, directory, &connection)?;
        host.apply(&[NetChange::Address(strongswan::DEVICE, ip_prefix(inner, 24))])?;
        Ok(daemon)
    }
}

fn add_host(provider: &Host, number: u8) -> Result<Host> {
    let (name, address, gateway) = (
        format!("peer{number}"),
        outer_address(number),
        outer_address(254),
    );
    let host = Host::new(&name)?;
    DirectLink::between(&host, provider, &name)?;
    let [local, peer] = [gateway, address].map(|it| it.to_string());
    run_for_stdout(
        provider,
        "ip",
        &["address", "add", &local, "peer", &peer, "dev", &name],
    )?;
    host.apply(&[
        NetChange::Address(&name, ip_prefix(address, 24)),
        default_route(gateway),
    ])?;
    Ok(host)
}

fn default_route(gateway: Ipv4Addr) -> NetChange<'static> {
    NetChange::Route {
        to: ipv4_default_route_prefix(),
        via: gateway.into(),
    }
}
