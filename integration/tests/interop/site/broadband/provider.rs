//! What a broadband provider has beyond an ordinary one: radvd and Kea, and on a PPPoE line the access concentrator.

use std::net::Ipv6Addr;
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use ipnet::Ipv6Net;
use lab::host::Host;
use lab::link::Switch;
use lab::pppoe::{AccessConcentrator, ConcentratorOptions, SESSION_DEVICE};
use parking_lot::Mutex;

use super::PPPOE_VLAN;
use crate::gateway::run_on_host;
use crate::providers::ipv6::{Ipv6Provider, Ipv6ProviderOptions, UplinkAddressing};
use crate::site::layout::{INTERNET_HOST, Uplink};
use crate::site::topology::{HOST_DEVICE, switch_port_name};

/// The router learns of a new prefix at its next renewal.
const RENEWAL_INTERVAL_S: u32 = 5;

pub(in crate::site) fn start_concentrator(
    switch: &Switch,
    host: &Host,
    uplink: Uplink,
) -> Result<AccessConcentrator> {
    // The concentrator needs frames as they are on a cable: segmented, and with their checksums.
    switch
        .host()
        .disable_offloads(&switch_port_name(host.name(), HOST_DEVICE))?;
    host.disable_offloads(HOST_DEVICE)?;
    let options = ConcentratorOptions {
        vlan: PPPOE_VLAN,
        resolver: Some(INTERNET_HOST),
        ..ConcentratorOptions::new(uplink.address(2), uplink.address(1))
    };
    AccessConcentrator::start(host, HOST_DEVICE, options)
}

/// The prefix delegation of one provider.
pub(in crate::site) struct Delegation {
    pub(in crate::site) usual_prefix: Ipv6Net,
    /// The prefix while the fault `NewPrefix` is in effect.
    pub(in crate::site) other_prefix: Ipv6Net,
    pub(in crate::site) current_prefix: Arc<Mutex<Ipv6Net>>,
    /// The address that the router gets by DHCP. On a PPPoE line it gets none.
    pub(in crate::site) uplink_address: Option<Ipv6Addr>,
    daemons: Ipv6Provider,
}

impl Delegation {
    /// Starts the daemons on `host`, whose host number on the backbone is `number`, and routes their prefixes to it.
    pub(in crate::site) fn start(
        host: &Host,
        internet: &Host,
        uplink: Uplink,
        number: u8,
        directory: &Path,
    ) -> Result<Self> {
        let block = format!("2001:db8:{number}0");
        host.add_address("eth1", format!("2001:db8:999::{number}/64"))?;
        internet.add_route(format!("{block}00::/40"), format!("2001:db8:999::{number}"))?;
        // Like a real provider, it drops packets from the other provider's addresses (BCP 38).
        run_on_host(
            host,
            &format!(
                "nft add table ip6 sources; add chain ip6 sources forward {{ type filter hook forward priority 0; }}; \
                 add rule ip6 sources forward oifname eth1 ip6 saddr != {block}00::/40 drop"
            ),
        )?;
        let (device, addressing, uplink_address) = if uplink.uses_pppoe {
            (SESSION_DEVICE, UplinkAddressing::LinkLocalOnly, None)
        } else {
            (
                HOST_DEVICE,
                UplinkAddressing::Dhcp,
                Some(format!("{block}00::1000").parse()?),
            )
        };
        let usual_prefix = format!("{block}01::/56").parse()?;
        let options = Ipv6ProviderOptions {
            link: format!("{block}00::/64").parse()?,
            addressing,
            renewal_s: RENEWAL_INTERVAL_S,
            ..Ipv6ProviderOptions::new(usual_prefix)
        };
        Ok(Self {
            usual_prefix,
            other_prefix: format!("{block}02::/56").parse()?,
            current_prefix: Arc::new(Mutex::new(usual_prefix)),
            uplink_address,
            daemons: Ipv6Provider::start(host, device, directory, options)?,
        })
    }

    /// Delegates the usual prefix or the other one. A change stops the traffic to the old prefix at once.
    pub(in crate::site) fn select_prefix(&mut self, host: &Host, is_other: bool) -> Result<()> {
        let wanted = if is_other {
            self.other_prefix
        } else {
            self.usual_prefix
        };
        if std::mem::replace(&mut *self.current_prefix.lock(), wanted) != wanted {
            self.daemons.change_prefix(host, wanted)?;
        }
        Ok(())
    }
}
