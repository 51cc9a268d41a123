//! Generates the ospfd and ospf6d configuration.

use std::net::{IpAddr, Ipv4Addr};

use config::valid::{
    GracefulRestartMode, Ospf, OspfAuthentication, OspfInterface, OspfNetworkType, OspfVersion,
};

use super::route_map::RouteMap;
use super::{PlanInputs, Stanza, frr_device_name, route_source_keyword};

/// A link on which an OSPF graceful restart is announced by Grace-LSAs.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct GracefulRestartLink {
    pub(crate) router_id: Ipv4Addr,
    pub(crate) interface: OspfInterface,
    pub(crate) source: IpAddr,
    pub(crate) grace_period_s: u16,
}

pub(super) fn ospf_config(inputs: PlanInputs<'_>, ospf: &Ospf) -> Vec<Stanza> {
    let (name, on_interface) = match ospf.version {
        OspfVersion::V2 => ("ospf", "ip ospf"),
        OspfVersion::V3 => ("ospf6", "ipv6 ospf6"),
    };
    let id = Stanza::line(format!("{name} router-id {}", inputs.protocols.router_id));
    let mut router = Vec::new();
    if ospf.version == OspfVersion::V2 {
        // Grace-LSAs are opaque LSAs (RFC 3623 §A).
        router.push("capability opaque".to_owned());
    }
    if ospf.graceful_restart_mode != GracefulRestartMode::Disabled {
        router.push("graceful-restart helper enable".to_owned());
    }
    if restarts_gracefully(inputs, ospf) {
        let period_s = ospf.restart_time_s;
        router.push(format!("graceful-restart grace-period {period_s}"));
    }
    router.push("log-adjacency-changes".to_owned());
    let (mut text, is_v6) = (Vec::new(), ospf.version == OspfVersion::V3);
    let sources = ospf.redistribute.iter().map(|it| {
        let source = route_source_keyword(it.source, is_v6);
        let line = Stanza::line(format!("redistribute {source}"));
        let Some(policy) = &it.policy else {
            return line;
        };
        let map = RouteMap::for_redistribute_or_install(Some(policy), is_v6, 0)
            .append_definition(source, &mut text);
        line.with_trailing_value(&format!("route-map {map}"))
    });
    if ospf.advertises_default {
        router.push("default-information originate always".to_owned());
    }
    // Every punt interface always has a block, because FRR cannot remove one that is in use.
    let interfaces = inputs.interfaces.iter().map(|punt| {
        let entries = ospf.interfaces.iter().filter(|it| it.giid == punt.giid);
        let secrets = entries.clone().map(|it| &it.authentication);
        let settings = entries.flat_map(interface_settings);
        let inner = settings.map(|it| Stanza::line(format!("{on_interface} {it}")));
        let inner = secrets.flat_map(authentication_lines).chain(inner);
        Stanza::block(format!("interface {}", frr_device_name(punt.giid)), inner)
    });
    let router = [id.changed_only_by_restart()]
        .into_iter()
        .chain(router.into_iter().map(Stanza::line))
        .chain(sources);
    let router = Stanza::block(format!("router {name}"), router);
    text.extend(interfaces.chain([router]));
    text
}

pub(super) fn inbound_route_map_stanzas(ospf: &Ospf) -> Vec<Stanza> {
    let (mut text, is_v6) = (Vec::new(), ospf.version == OspfVersion::V3);
    if let Some(policy) = &ospf.import_policy {
        let map = RouteMap::for_redistribute_or_install(Some(policy), is_v6, 0)
            .append_definition("ospf-in", &mut text);
        let line = if is_v6 {
            "ipv6 protocol ospf6"
        } else {
            "ip protocol ospf"
        };
        text.push(Stanza::line(line).with_trailing_value(&format!("route-map {map}")));
    }
    text
}

/// Whether `ospf` uses graceful restart. Never OSPFv3 on FRR 8, which lets its external LSAs expire afterwards.
fn restarts_gracefully(inputs: PlanInputs<'_>, ospf: &Ospf) -> bool {
    ospf.graceful_restart_mode == GracefulRestartMode::Enabled
        && (ospf.version == OspfVersion::V2 || inputs.version.major >= 9)
}

pub(super) fn graceful_restart_links(
    inputs: PlanInputs<'_>,
    ospf: &Ospf,
) -> Vec<GracefulRestartLink> {
    let is_source = |address: &IpAddr| match address {
        IpAddr::V4(_) => ospf.version == OspfVersion::V2,
        IpAddr::V6(ip) => ospf.version == OspfVersion::V3 && ip.is_unicast_link_local(),
    };
    let mut links = Vec::new();
    let is_graceful = restarts_gracefully(inputs, ospf);
    let interfaces = ospf.interfaces.iter();
    for interface in interfaces.filter(|it| !it.is_passive && is_graceful) {
        let punts = inputs.interfaces.iter();
        let punts = punts.filter(|it| it.giid == interface.giid);
        let addresses = punts.flat_map(|it| &it.addresses);
        let sources = addresses.map(ipnet::IpNet::addr).filter(is_source);
        links.extend(sources.map(|source| GracefulRestartLink {
            router_id: inputs.protocols.router_id,
            interface: interface.clone(),
            source,
            grace_period_s: ospf.restart_time_s,
        }));
    }
    links
}

/// The authentication commands of an interface. An old secret is removed only after the new one is set, because ospfd
/// does not authenticate while it has none.
fn authentication_lines(authentication: &OspfAuthentication) -> Vec<Stanza> {
    let line = |setting: &str| Stanza::line(format!("ip ospf {setting}")).removed_last();
    match authentication {
        OspfAuthentication::None => Vec::new(),
        OspfAuthentication::Simple(password) => vec![
            line("authentication-key").with_trailing_value(password),
            line("authentication"),
        ],
        OspfAuthentication::Md5(keys) => {
            // ospfd signs with the key that was configured last.
            let keys = keys.iter().map(|(id, key)| {
                line(&format!("message-digest-key {id}")).with_trailing_value(&format!("md5 {key}"))
            });
            keys.chain([line("authentication").with_trailing_value(&"message-digest")])
                .collect()
        }
    }
}

fn interface_settings(interface: &OspfInterface) -> Vec<String> {
    let mut settings = vec![
        format!("cost {}", interface.cost),
        format!("hello-interval {}", interface.hello_interval_s),
        format!("dead-interval {}", interface.dead_interval_s),
        format!("priority {}", interface.priority),
    ];
    if interface.network_type == OspfNetworkType::PointToPoint {
        settings.push("network point-to-point".to_owned());
    }
    if interface.is_passive {
        settings.push("passive".to_owned());
    }
    // The daemon only names its neighbours to bfdd. The node runs their sessions, and has the timers.
    if interface.bfd_interval_and_multiplier.is_some() {
        settings.push("bfd".to_owned());
    }
    // The area comes last, because setting it triggers the first hello.
    settings.push(format!("area {}", interface.area));
    settings
}
