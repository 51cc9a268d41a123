//! A pair with an IPv6 uplink. The lab's server is the provider, and its client is in the delegated prefix.

use std::net::{IpAddr, Ipv6Addr, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::reply::array_field;
use integration::sockets::{
    bind_udp, check_two_way_bulk_transfer, connect_client_to_server, udp_round_trip,
};
use integration::{Pair, wait};
use ipnet::{IpNet, Ipv6Net};
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::topology::Side;
use lab::topology::pair_witness::CLIENT_V6;
use serde_json::Value;

use crate::gateway::{mirrored_config, run_on_host};
use crate::providers::ipv6::{Ipv6Provider, Ipv6ProviderOptions, UplinkAddressing};
use crate::router;

pub(super) const PREFIX: Ipv6Net =
    Ipv6Net::new_assert(Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, 0), 56);
/// An address of the provider's host that only its router leads to.
pub(super) const REMOTE_HOST: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 9, 0, 0, 0, 0, 9);

const ROUTE_CONFIG: &str = "\
router pair service-route first service-name internet
router pair service-route first next-hop a wan interface wan
";
const IPV6_CONFIG: &str = "\
service internet address ::/0
WAN ipv6-client enabled true
LAN delegated-subnet wan subnet-id 0
";
pub(super) const STATIC_IPV4: &str = "\
WAN address 203.0.113.1 prefix-length 24
WAN address 203.0.113.1 gateway 203.0.113.10
";

/// The configuration without IPv6, followed by `lines`, in which `LAN`, `WAN` and `DEVICE` stand for paths.
pub(super) fn base_config_with(lines: &str) -> String {
    mirrored_config(&[ROUTE_CONFIG, lines].concat())
}

pub(super) const fn provider_with(addressing: UplinkAddressing) -> Ipv6ProviderOptions {
    Ipv6ProviderOptions {
        addressing,
        resolver: Some(REMOTE_HOST),
        ..Ipv6ProviderOptions::new(PREFIX)
    }
}

pub(super) struct Rig {
    pub(super) provider: Ipv6Provider,
    pub(super) pair: Pair,
}

impl Rig {
    /// Starts the provider, and prepares a pair with the additional configuration `lines`.
    pub(super) fn prepare(
        sandbox: &Sandbox,
        lines: &str,
        provider: Ipv6ProviderOptions,
    ) -> Result<Self> {
        let config = base_config_with(&[IPV6_CONFIG, lines].concat());
        let pair = Pair::build(sandbox, router().config(&config))?;
        let server = &pair.network.server;
        run_on_host(server, &format!("ip -6 route flush root {PREFIX}"))?;
        run_on_host(server, &format!("ip address add {REMOTE_HOST}/128 dev lo"))?;
        Ok(Self {
            provider: Ipv6Provider::start(server, "wan0", pair.directory(), provider)?,
            pair,
        })
    }

    /// Starts all members, and waits until both nodes have the prefix and the client reaches the remote host.
    pub(super) fn start(&mut self) -> Result<()> {
        self.pair.start_and_wait()?;
        self.provider.wait_for_delegation()?;
        for side in Side::BOTH {
            self.wait_for_uplink_text(side, &PREFIX.to_string())?;
        }
        self.wait_for_untranslated_traffic()
    }

    /// Waits until the JSON of the uplink `wan` contains `text`.
    pub(super) fn wait_for_uplink_text(&self, side: Side, text: &str) -> Result<()> {
        wait::until_true(text, || {
            let row = self.pair.uplink(side, "wan")?.to_string();
            ensure!(row.contains(text), "{row}\n{}", self.provider.log_tail());
            Ok(true)
        })
    }

    /// Waits until the uplink `name` has an address in `subnet`.
    pub(super) fn wait_for_address(&self, name: &str, subnet: Ipv6Net) -> Result<IpAddr> {
        wait::until("the uplink's address", || {
            let row = self.pair.uplink(self.pair.active, name)?;
            let texts = array_field(&row, "addresses")
                .iter()
                .filter_map(Value::as_str);
            let mut addresses = texts.flat_map(str::parse::<IpNet>).map(|it| it.addr());
            let found = addresses.find(|it| IpNet::V6(subnet).contains(it));
            found.map(Some).with_context(|| row.to_string())
        })
    }

    /// Waits until the client exchanges datagrams with `address` on `host`, which sees them come from `source`.
    pub(super) fn wait_for_traffic(
        &self,
        host: &Host,
        address: Ipv6Addr,
        source: IpAddr,
    ) -> Result<()> {
        let exchanged = wait::until(&format!("traffic from {source} to {address}"), || {
            let client = bind_udp(&self.pair.network.client, CLIENT_V6.into())?;
            let remote = bind_udp(host, address.into())?;
            for socket in [&client, &remote] {
                socket.set_read_timeout(Some(Duration::from_millis(500)))?;
            }
            udp_round_trip(&client, &remote, 100, source).map(Some)
        });
        let show = |view| {
            self.pair
                .show(self.pair.active, view)
                .unwrap_or_default()
                .to_string()
        };
        exchanged
            .map(drop)
            .with_context(|| ["uplinks", "drops"].map(show).join("\n"))
    }

    pub(super) fn wait_for_untranslated_traffic(&self) -> Result<()> {
        self.wait_for_traffic(&self.pair.network.server, REMOTE_HOST, CLIENT_V6.into())
    }

    /// Opens a TCP connection from the client to `server`, and waits until the standby has its session.
    pub(super) fn connect(&self, server: impl Into<IpAddr>) -> Result<(TcpStream, TcpStream)> {
        let (mut client, mut server, _) =
            connect_client_to_server(&self.pair.network, server.into())?;
        check_two_way_bulk_transfer(&mut client, &mut server)?;
        self.pair.wait_for_replication(1)?;
        Ok((client, server))
    }
}
