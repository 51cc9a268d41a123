//! A pair with the dual-stack example, its provider, and a Linux host in each VLAN.

use std::net::Ipv6Addr;

use anyhow::{Result, ensure};
use integration::Pair;
use integration::sockets::{Connection, listen_tcp};
use ipnet::Ipv6Net;
use lab::host::Host;
use lab::sandbox::Sandbox;
use lab::site::HostSpec;

use crate::gateway::local_services::wait_for_output;
use crate::gateway::run_on_host;
use crate::providers::ipv6::{Ipv6Provider, Ipv6ProviderOptions};
use crate::router;

pub(super) const DUAL_STACK: &str =
    include_str!("../../../../proto/config/examples/dual-stack.conf");
/// A server on the Internet. Each provider has this address, and a route only to its own prefix.
pub(super) const INTERNET_HOST: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xee, 0, 0, 0, 0, 1);
pub(super) const STAFF: u16 = 0;
pub(super) const GUEST: u16 = 1;

pub(super) const fn prefix(number: u16, length: u8) -> Ipv6Net {
    Ipv6Net::new_assert(Ipv6Addr::new(0x2001, 0xdb8, number, 0, 0, 0, 0, 0), length)
}

pub(super) fn address_in(prefix: Ipv6Net, subnet_id: u16, interface_id: u16) -> Ipv6Addr {
    prefix.network() | Ipv6Addr::new(0, 0, 0, subnet_id, 0, 0, 0, interface_id)
}

/// The address of the host in one subnet of `prefix`.
pub(super) fn host_in(prefix: Ipv6Net, subnet_id: u16) -> Ipv6Addr {
    address_in(prefix, subnet_id, 0x80)
}

pub(super) struct Site {
    pub(super) pair: Pair,

    pub(super) staff: Host,
    pub(super) guest: Host,
    /// The host for a second provider, on `wan1`.
    pub(super) cable: Host,
}

impl Site {
    /// Starts the pair with the configuration `more` added. No provider runs yet.
    pub(super) fn start(sandbox: &Sandbox, more: &str) -> Result<Self> {
        let autoconfigured = |name, segment| {
            HostSpec::new(name)
                .port(segment, "lan0")
                .sysctl("ipv6.conf.lan0.accept_ra", "1")
                .sysctl("ipv6.conf.lan0.router_solicitations", "-1")
        };
        let staff = autoconfigured("staff", "lan-10")
            .address("192.0.2.80/24")
            .gateway("192.0.2.1");
        let site = router()
            .config(DUAL_STACK)
            .more_config(more)
            .site()
            .vlans(&[10, 30])
            .segment("cable", "wan1")
            .host(HostSpec::new("cable").port("cable", "wan0"))
            .host(staff)
            .host(autoconfigured("guest", "lan-30"));
        let mut pair = Pair::build(sandbox, site)?;
        let (staff, guest) = (pair.named_host("staff")?, pair.named_host("guest")?);
        for host in [&staff, &guest] {
            run_on_host(host, "ip token set ::80 dev lan0")?;
        }
        pair.start_and_wait()?;
        Ok(Self {
            cable: pair.named_host("cable")?,
            pair,
            staff,
            guest,
        })
    }

    /// The host of the first provider.
    pub(super) fn isp(&self) -> &Host {
        &self.pair.network.server
    }

    /// Starts a provider on `host` whose client renews every few seconds, and waits for its delegation.
    pub(super) fn start_provider(
        &self,
        host: &Host,
        mut options: Ipv6ProviderOptions,
    ) -> Result<Ipv6Provider> {
        run_on_host(host, &format!("ip address add {INTERNET_HOST}/128 dev lo"))?;
        options.renewal_s = 3;
        let provider = Ipv6Provider::start(host, "wan0", self.pair.directory(), options)?;
        provider.wait_for_delegation()?;
        Ok(provider)
    }

    /// Waits until both hosts have a preferred address in `prefix` and a default route.
    pub(super) fn wait_for_addresses(&self, prefix: Ipv6Net) -> Result<()> {
        wait_for_address(&self.staff, host_in(prefix, STAFF))?;
        wait_for_address(&self.guest, host_in(prefix, GUEST))
    }

    /// Opens a connection from each VLAN through `provider`, which must see sources in `prefix`.
    pub(super) fn connect_to_internet(
        &self,
        provider: &Host,
        prefix: Ipv6Net,
    ) -> Result<Vec<Connection>> {
        let server = listen_tcp(provider, INTERNET_HOST.into())?;
        let mut all = Vec::new();
        for (host, subnet_id) in [(&self.staff, STAFF), (&self.guest, GUEST)] {
            let connection = Connection::open(host, server.local_addr()?, &server)?;
            let source = connection.server.peer_addr()?.ip();
            ensure!(source == host_in(prefix, subnet_id), "{source}");
            all.push(connection);
        }
        // The router resets an idle connection by provoking a challenge ACK. Linux sends none for 500 ms after it has
        // answered a reordered ACK (`tcp_invalid_ratelimit`), which the transfers above can cause.
        std::thread::sleep(std::time::Duration::from_millis(600));
        Ok(all)
    }
}

pub(super) fn wait_for_address(host: &Host, address: Ipv6Addr) -> Result<()> {
    wait_for_output(
        host,
        "ip -6 address show -tentative -deprecated",
        &format!("{address}/"),
    )?;
    wait_for_output(host, "ip -6 route show default", "via fe80:").map(drop)
}
