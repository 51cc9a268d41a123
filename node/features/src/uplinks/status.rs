//! `show uplinks`, and the addresses of each uplink for events.

mod shaping;
pub(super) mod state;

use std::time::Duration;

use alarms::Topic;
use config::invitation::is_routable_unicast;
use config::valid::{DhcpRole, NetworkInterface};
use context::ObjectState;
use context::peer::PeerCall;
use forwarding::InterfaceRole;
use ops::{ApiError, CallContext, Handler};
use plan::clients::has_uplink_settings;
use prost::Message as _;
use proto::ops::{Ipv6Client, PppoeClient, ShowUplinksRequest, Uplink, UplinksReply};
use types::{Giid, Instant};

use self::shaping::shaping_queues;
use super::Uplinks;
use super::reports::{ClientReport, UplinkStatus};
use crate::dhcp::client_row;
use crate::routing::default_paths::{DefaultPath, IpFamily, delegated_prefix};

/// Fetches the peer's own view of its uplinks, as an encoded [`UplinksReply`].
pub(super) const SHOW_UPLINKS: PeerCall<(), Vec<u8>> = PeerCall::new(15);
const PEER_REPLY_TIMEOUT: Duration = Duration::from_secs(1);

impl Handler<ShowUplinksRequest> for Uplinks {
    /// Only the node that runs an uplink knows its link, its DHCP client and its queues. The standby therefore asks the
    /// peer, and uses its own copies if there is no reply.
    async fn handle(
        &self,
        _: ShowUplinksRequest,
        _: &CallContext,
    ) -> Result<UplinksReply, ApiError> {
        let mut reply = local_uplinks_reply(self);
        if reply.uplinks.iter().any(|it| it.active_node.is_none()) {
            let of_peer = fetch_peer_reply(self).await.unwrap_or_default().uplinks;
            for uplink in reply
                .uplinks
                .iter_mut()
                .filter(|it| it.active_node.is_none())
            {
                if let Some(active) = of_peer
                    .iter()
                    .find(|it| it.name == uplink.name && it.active_node.is_some())
                {
                    uplink.clone_from(active);
                }
            }
        }
        Ok(reply)
    }
}

async fn fetch_peer_reply(feature: &Uplinks) -> Option<UplinksReply> {
    let encoded = feature
        .node
        .peer
        .call(SHOW_UPLINKS, (), PEER_REPLY_TIMEOUT)
        .await
        .ok()?;
    UplinksReply::decode(encoded.as_slice()).ok()
}

/// The reply to `show uplinks` from this node's state alone.
pub(crate) fn local_uplinks_reply(feature: &Uplinks) -> UplinksReply {
    let with_shaping = |(giid, uplink)| Uplink {
        shaping: shaping_queues(feature, giid),
        ..uplink
    };
    UplinksReply {
        uplinks: local_uplinks(feature)
            .into_iter()
            .map(with_shaping)
            .collect(),
        ..UplinksReply::default()
    }
}

/// This node's uplinks, without their queues. Only those that it runs have an `active_node`.
pub fn local_uplinks(feature: &Uplinks) -> Vec<(Giid, Uplink)> {
    let (valid, routing) = (feature.node.valid_config(), feature.routing.get());
    let Ok((_, node)) = feature.node.identity.find_router_and_node(&valid) else {
        return Vec::new();
    };
    let all_paths = IpFamily::BOTH
        .map(|it| routing.default_paths(valid.authority(), it))
        .concat();
    let in_use =
        IpFamily::BOTH.map(|it| Some(routing.uplink_in_use(valid.authority(), node, it)?.giid));
    let (links, statuses) = (
        feature.node.data_plane.interfaces().list(),
        feature.snapshots.statuses.get(),
    );
    let devices = node
        .device_interfaces
        .iter()
        .filter(|it| !it.is_created_by_node());
    let mut rows = Vec::new();
    for interface in devices.flat_map(|it| &it.network_interfaces) {
        let giid = interface.giid;
        let paths: Vec<_> = all_paths
            .iter()
            .copied()
            .filter(|it| it.hop.interface == giid)
            .collect();
        if paths.is_empty() && !has_uplink_settings(interface) {
            continue;
        }
        let uplink = UplinkView {
            feature,
            interface,
            link: links.iter().find(|it| it.giid == giid),
            clients: statuses.get(&giid),
            paths,
        };
        rows.push((giid, uplink.row(in_use.contains(&Some(giid)))));
    }
    rows
}

/// What this node knows about one uplink.
struct UplinkView<'a> {
    feature: &'a Uplinks,
    /// The interface in the running configuration, with its leases.
    interface: &'a NetworkInterface,
    link: Option<&'a forwarding::InterfaceStatus>,
    clients: Option<&'a UplinkStatus>,
    paths: Vec<DefaultPath>,
}

impl UplinkView<'_> {
    fn row(&self, is_preferred: bool) -> Uplink {
        let (interface, dhcp) = (self.interface, self.feature.dhcp.status());
        let (state, fault) = self.state_and_fault();
        let (pppoe, ipv6) = (self.pppoe_row(), self.ipv6_row());
        let last_error = fault
            .or_else(|| pppoe.as_ref()?.last_error.clone())
            .or_else(|| ipv6.as_ref()?.last_error.clone());
        let addresses = interface.addresses.iter().map(|it| it.interface);
        let addresses = addresses.filter(|it| it.ip.is_ipv4() || is_routable_unicast(it.ip));
        Uplink {
            name: interface.name.to_string(),
            kind: self.kind().to_owned(),
            state: state.as_str().to_owned(),
            active_node: self
                .is_active()
                .then(|| self.feature.node.identity.node.clone()),
            in_use: is_preferred && state != state::UplinkState::Down,
            addresses: addresses
                .map(|it| format!("{}/{}", it.ip, it.prefix_len))
                .collect(),
            gateway: self.gateway(IpFamily::V4).map(|it| it.to_string()),
            ipv6_gateway: self.gateway(IpFamily::V6).map(|it| it.to_string()),
            delegated_prefix: delegated_prefix(interface).map(|it| it.to_string()),
            resolvers: interface
                .dns_servers_from_dhcp
                .iter()
                .map(ToString::to_string)
                .collect(),
            mtu: interface.mtu.into(),
            last_error,
            dhcp: dhcp
                .clients
                .get(&interface.giid)
                .map(|it| client_row(interface.name.to_string(), it)),
            pppoe,
            ipv6,
            shaping: Vec::new(),
        }
    }

    fn is_active(&self) -> bool {
        self.link.is_some_and(|it| {
            !matches!(it.role, InterfaceRole::Standby | InterfaceRole::ServingPeer)
        })
    }

    fn kind(&self) -> &'static str {
        if self.interface.pppoe.is_some() {
            "pppoe"
        } else if self.interface.dhcp == DhcpRole::Client {
            "dhcp"
        } else if self.interface.ipv6_client.is_some() && !self.is_configured_for(IpFamily::V4) {
            "ipv6"
        } else {
            "static"
        }
    }

    /// The gateway of the best default path through the uplink, or else that of its addresses.
    fn gateway(&self, family: IpFamily) -> Option<std::net::IpAddr> {
        let up_first = self.paths.iter().filter(|it| it.is_up).chain(&self.paths);
        let of_addresses = self.interface.addresses.iter().filter_map(|it| it.gateway);
        let mut all = up_first.map(|it| it.hop.neighbor).chain(of_addresses);
        all.find(|it| family.includes(*it) && !it.is_unspecified())
    }

    fn pppoe_row(&self) -> Option<PppoeClient> {
        self.interface.pppoe.as_ref()?;
        let report = self.clients.and_then(|it| it.reports.pppoe.as_ref());
        let session = self.clients.and_then(|it| it.pppoe_session.as_ref());
        Some(PppoeClient {
            state: client_state(report),
            session_id: session.map(|it| it.session_id.into()),
            concentrator: session.map(|it| it.concentrator_name.clone()),
            concentrator_mac: session.map(|it| it.concentrator.to_string()),
            last_error: report.and_then(|it| it.last_error.clone()),
        })
    }

    fn ipv6_row(&self) -> Option<Ipv6Client> {
        self.interface.ipv6_client.as_ref()?;
        let report = self.clients.and_then(|it| it.reports.ipv6.as_ref());
        let duid = self
            .clients
            .and_then(|it| it.duid.as_deref())
            .unwrap_or_default();
        let octets: Vec<_> = duid.iter().map(|it| format!("{it:02x}")).collect();
        let (lease, now) = (
            self.interface.ipv6_lease.as_ref(),
            self.feature.node.clock.now(),
        );
        let lifetimes = self.feature.watch_prefix_lifetimes().get();
        let lifetimes = delegated_prefix(self.interface).and(lifetimes.get(&self.interface.giid));
        Some(Ipv6Client {
            state: client_state(report),
            duid: octets.join(":"),
            link_local: lease.map(|it| it.link_local.to_string()),
            preferred_lifetime_s: lifetimes.map(|it| remaining_lifetime_s(it.preferred_until, now)),
            valid_lifetime_s: lifetimes.map(|it| remaining_lifetime_s(it.valid_until, now)),
            stale_prefixes: lease
                .iter()
                .flat_map(|it| &it.stale_prefixes)
                .map(ToString::to_string)
                .collect(),
            last_error: report.and_then(|it| it.last_error.clone()),
        })
    }
}

fn client_state(report: Option<&ClientReport>) -> String {
    report.map_or("idle", |it| &it.state).to_owned()
}

/// The seconds until `end`. More than 68 years count as infinite, which is `u32::MAX` (RFC 8415 §7.7).
fn remaining_lifetime_s(end: Instant, now: Instant) -> u32 {
    i32::try_from(end.saturating_since(now).as_secs()).map_or(u32::MAX, i32::cast_unsigned)
}

/// The addresses and the delegated prefix of each uplink that this node runs.
pub(super) fn states(feature: &Uplinks) -> Vec<ObjectState> {
    let uplinks = local_uplinks(feature).into_iter().map(|(_, uplink)| uplink);
    uplinks
        .filter(|it| it.active_node.is_some())
        .map(|uplink| {
            let mut assigned = uplink.addresses;
            assigned.extend(
                uplink
                    .delegated_prefix
                    .map(|it| format!("delegated prefix {it}")),
            );
            let state = if assigned.is_empty() {
                "has no address".to_owned()
            } else {
                format!("has {}", assigned.join(", "))
            };
            ObjectState::new(Topic::System, format!("uplink {}", uplink.name), state)
        })
        .collect()
}
