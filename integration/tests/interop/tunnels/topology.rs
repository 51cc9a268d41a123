//! A pair with remote sites behind its provider, which is the lab's server.
//!
//! ```text
//! client ── pair ── provider ─┬─ remote 1   198.51.100.6, 2001:db8:3:1::2
//!                             └─ remote N   198.51.100.(4N + 2), 2001:db8:3:N::2
//! ```
//!
//! The tenant `vpn` may reach the LAN. The LAN may reach everything, so a route is all that a tunnel needs.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::reply::{array_field, string_field};
use integration::sockets::{Connection, bind_udp, connect_udp, expect_no_datagram, listen_tcp};
use integration::{Pair, wait};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::site::{Fault, HostSpec};
use lab::topology::pair_witness::{CLIENT, ip_prefix};
use lab::traffic::{EchoServer, TcpOptions, TcpTraffic};
use runtime::Clock;
use serde_json::Value;

use crate::program;

pub(super) use crate::gateway::run_on_host;

/// The port of the TCP and UDP echo servers on the client and on each remote host.
pub(super) const ECHO_PORT: u16 = 7;

const COMMON_SETTINGS: &str = "\
tenant vpn name vpn
service office address 192.0.2.0/24
service office address 2001:db8:1::/64
service office access-policy vpn permission allow
service office access-policy lan permission allow
firewall rule 900 tenant lan
firewall rule 900 egress-interface !wan
firewall rule 900 action allow
router pair service-route office service-name office
router pair service-route office use-learned-routes true
router pair node NODE device-interface wan network-interface wan address 203.0.113.1 gateway 203.0.113.10
router pair node NODE device-interface wan network-interface wan address 2001:db8:2::1 gateway 2001:db8:2::10
";

pub(super) struct Site {
    _echo: EchoServer,
    pub(super) pair: Pair,
}

/// A host behind the provider. Both ends of its link are named `remoteN`.
pub(super) struct Remote {
    _echo: EchoServer,
    pub(super) host: Host,
    pub(super) address: Ipv4Addr,
}

pub(super) const fn remote_address(number: u8) -> Ipv4Addr {
    if number < 64 {
        Ipv4Addr::new(198, 51, 100, 4 * number + 2)
    } else {
        Ipv4Addr::new(198, 18, number, 2)
    }
}

pub(super) fn remote_address_v6(number: u8) -> Ipv6Addr {
    Ipv6Addr::new(0x2001, 0xdb8, 3, number.into(), 0, 0, 0, 2)
}

impl Site {
    /// Starts the pair with more `settings`, one per line below `config authority`. `NODE` stands for both nodes.
    pub(super) fn start(sandbox: &Sandbox, settings: &str) -> Result<Self> {
        let settings = [COMMON_SETTINGS, settings].concat();
        let (pair, _) = Pair::start_with_settings(sandbox, &program(), &settings)?;
        pair.network.server.enable_forwarding()?;
        Ok(Self {
            _echo: EchoServer::start(&pair.network.client, ECHO_PORT)?,
            pair,
        })
    }

    pub(super) fn client(&self) -> &Host {
        &self.pair.network.client
    }

    pub(super) fn provider(&self) -> &Host {
        &self.pair.network.server
    }

    /// Adds the remote host `number`.
    pub(super) fn add_remote(&self, number: u8) -> Result<Remote> {
        let name = format!("remote{number}");
        let (address, v6) = (remote_address(number), remote_address_v6(number));
        let gateway = Ipv4Addr::from_bits(address.to_bits() - 1);
        let gateway_v6 = Ipv6Addr::from_bits(v6.to_bits() - 1);
        let host = HostSpec::new(&name)
            .cable(self.provider(), &name)
            .addresses([ip_prefix(address, 30), ip_prefix(v6, 64)])
            .gateway(gateway)
            .gateway(gateway_v6)
            .build()?;
        for prefix in [ip_prefix(gateway, 30), ip_prefix(gateway_v6, 64)] {
            self.provider().add_address(&name, prefix)?;
        }
        Ok(Remote {
            _echo: EchoServer::start(&host, ECHO_PORT)?,
            host,
            address,
        })
    }

    /// Makes the provider translate the IPv4 packets of `remote` to 203.0.113.10, with random ports.
    pub(super) fn put_behind_nat(&self, remote: &Remote) -> Result<()> {
        let command = format!(
            "nft add table ip nat ; add chain ip nat out {{ type nat hook postrouting priority 100 ; }} ; \
             add rule ip nat out ip saddr {} masquerade random",
            remote.address
        );
        run_on_host(self.provider(), &command).map(drop)
    }

    /// Commits `settings`, one per line below `config authority`.
    pub(super) fn commit(&self, settings: &str) -> Result<()> {
        self.pair
            .commit_settings(self.pair.active, &settings.lines().collect::<Vec<_>>())
    }

    /// Runs `tandem tunnel add-user` with `arguments`. Returns the profile, followed by the notes.
    pub(super) fn add_user(&self, arguments: &str) -> Result<String> {
        let words: Vec<_> = ["tunnel", "add-user"]
            .into_iter()
            .chain(arguments.split(' '))
            .collect();
        let output = self.pair.run_cli(self.pair.active, &words)?;
        output.expect_success("Save the profile")?;
        Ok(output.text)
    }

    /// Waits until `user` is connected, and returns its first address.
    pub(super) fn address_of_user(&self, user: &str) -> Result<IpAddr> {
        let peer = self.wait_for_peer(user, "up")?;
        let address = peer.pointer("/addresses/0").and_then(Value::as_str);
        Ok(address.context("no address")?.parse()?)
    }

    /// Waits until no datagram of `from` reaches the LAN's client.
    pub(super) fn wait_until_cut_off(&self, from: &Host) -> Result<()> {
        wait::until_true("the connection to end", || {
            let listener = bind_udp(self.client(), CLIENT.into())?;
            let _may_have_no_route =
                connect_udp(from, listener.local_addr()?).map(|it| it.send(b"hello"));
            expect_no_datagram(&listener, Duration::from_millis(500)).map(|()| true)
        })
    }

    /// Waits until the standby could take over with all sessions.
    pub(super) fn wait_until_standby_is_ready(&mut self) -> Result<()> {
        self.pair.wait_until_ready()?;
        self.pair.wait_for_replication(1).map(drop)
    }

    /// Powers the active node off, and waits for the takeover.
    pub(super) fn fail_active_node(&mut self) -> Result<()> {
        self.wait_until_standby_is_ready()?;
        self.pair.fail_active(Fault::PowerCut)
    }

    /// Starts the node that [`Site::fail_active_node`] has powered off.
    pub(super) fn restart_failed_node(&mut self) -> Result<()> {
        let failed = self.pair.active.other();
        self.pair.power_on(failed)?;
        self.wait_until_standby_is_ready()
    }

    pub(super) fn switch_over(&mut self) -> Result<()> {
        self.wait_until_standby_is_ready()?;
        self.pair.fail_active(Fault::Switchover)
    }

    /// Waits until `show tunnels` on the active node has `state` as the peer's state or as its reason, and returns the
    /// peer. The peer of an IPsec tunnel has the tunnel's name.
    pub(super) fn wait_for_peer(&self, name: &str, state: &str) -> Result<Value> {
        wait::until(&format!("peer {name} to be '{state}'"), || {
            let reply = self.pair.show(self.pair.active, "tunnels")?;
            let mut peers = array_field(&reply, "tunnels")
                .iter()
                .flat_map(|it| array_field(it, "peers"));
            let peer = peers
                .find(|it| string_field(it, "name") == name)
                .with_context(|| reply.to_string())?;
            ensure!(
                ["state", "reason"]
                    .iter()
                    .any(|it| string_field(peer, it) == state),
                "{peer}"
            );
            Ok(Some(peer.clone()))
        })
    }
}

/// Waits until `from` can connect to `address` on `to`, and checks a bulk transfer in both directions.
pub(super) fn check_transfer(from: &Host, to: &Host, address: IpAddr) -> Result<()> {
    let listener = listen_tcp(to, address)?;
    Connection::open(from, listener.local_addr()?, &listener).map(drop)
}

/// TCP connections that keep exchanging verified data with an echo server.
pub(super) struct Connections(TcpTraffic);

impl Connections {
    const COUNT: u32 = 3;

    pub(super) fn open(from: &Host, to: IpAddr) -> Result<Self> {
        let options = TcpOptions {
            connect_or_echo_timeout: Duration::from_secs(30),
            ..TcpOptions::new(SocketAddr::new(to, ECHO_PORT), Self::COUNT)
        };
        let connections = Self(TcpTraffic::start(from, options, Clock::start())?);
        connections.check_alive()?;
        Ok(connections)
    }

    /// Waits until each connection has exchanged new data. Returns the longest stall since the last call.
    pub(super) fn check_alive(&self) -> Result<Duration> {
        self.0.start_liveness_check();
        wait::until_true("data on all TCP connections", || {
            let (alive, report) = (self.0.confirmed_alive_count(), self.0.report());
            ensure!(
                alive == u64::from(Self::COUNT) && report.corrupt == 0,
                "{report:?}"
            );
            Ok(true)
        })?;
        let stall = Duration::from_millis(self.0.report().longest_stall_ms);
        self.0.reset_longest_stall();
        Ok(stall)
    }
}
