//! Generates the ospfd and ospf6d configuration.

use std::net::{IpAddr, Ipv4Addr};

use config::valid::{
    NetworkType, Ospf, OspfAuthentication, OspfInterface, OspfVersion, RestartMode,
};

use super::route_map::RouteMap;
use super::{Setting, Stanza, device, source_name};

/// A link on which a graceful restart is announced.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct RestartLink {
    pub(crate) router_id: Ipv4Addr,
    pub(crate) interface: OspfInterface,
    pub(crate) source: IpAddr,
    pub(crate) period_s: u16,
}

pub(super) fn text(setting: Setting<'_>, ospf: &Ospf) -> Vec<Stanza> {
    let (name, on_interface) = match ospf.version {
        OspfVersion::V2 => ("ospf", "ip ospf"),
        OspfVersion::V3 => ("ospf6", "ipv6 ospf6"),
    };
    let id = Stanza::line(format!("{name} router-id {}", setting.protocols.router_id));
    let mut router = Vec::new();
    if ospf.version == OspfVersion::V2 {
        // Grace-LSAs are opaque ones (RFC 3623 §A).
        router.push("capability opaque".to_owned());
    }
    if ospf.restart != RestartMode::Disabled {
        router.push("graceful-restart helper enable".to_owned());
    }
    if restarts_gracefully(setting, ospf) {
        router.push(format!(
            "graceful-restart grace-period {}",
            ospf.restart_time_s
        ));
    }
    router.push("log-adjacency-changes".to_owned());
    let (mut text, is_v6) = (Vec::new(), ospf.version == OspfVersion::V3);
    let sources = ospf.redistribute.iter().map(|it| {
        let source = source_name(it.source, is_v6);
        let line = Stanza::line(format!("redistribute {source}"));
        let Some(policy) = &it.policy else {
            return line;
        };
        let map = RouteMap::filter(Some(policy), is_v6, 0).define(source, &mut text);
        line.valued(&format!("route-map {map}"))
    });
    if ospf.advertises_default {
        router.push("default-information originate always".to_owned());
    }
    // Every twin has its block: one that is in use cannot be taken back.
    let interfaces = setting.twins.iter().map(|twin| {
        let entries = ospf.interfaces.iter().filter(|it| it.giid == twin.giid);
        let secrets = entries
            .clone()
            .flat_map(|it| authentication(&it.authentication));
        let words = entries.flat_map(interface);
        let inner = words.map(|words| Stanza::line(format!("{on_interface} {words}")));
        Stanza::block(
            format!("interface {}", device(twin.giid)),
            secrets.chain(inner),
        )
    });
    let router = [id.initial()]
        .into_iter()
        .chain(router.into_iter().map(Stanza::line))
        .chain(sources);
    let router = Stanza::block(format!("router {name}"), router);
    text.extend(interfaces.chain([router]));
    text
}

/// zebra's filter for the routes of `ospf`.
pub(super) fn inbound_filter(ospf: &Ospf) -> Vec<Stanza> {
    let (mut text, is_v6) = (Vec::new(), ospf.version == OspfVersion::V3);
    if let Some(policy) = &ospf.inbound {
        let map = RouteMap::filter(Some(policy), is_v6, 0).define("ospf-in", &mut text);
        let line = if is_v6 {
            "ipv6 protocol ospf6"
        } else {
            "ip protocol ospf"
        };
        text.push(Stanza::line(line).valued(&format!("route-map {map}")));
    }
    text
}

/// After a graceful restart, the ospf6d of FRR 8 lets its external LSAs expire.
fn restarts_gracefully(setting: Setting<'_>, ospf: &Ospf) -> bool {
    ospf.restart == RestartMode::Enabled
        && (ospf.version == OspfVersion::V2 || setting.version.major >= 9)
}

pub(super) fn restart_links(setting: Setting<'_>, ospf: &Ospf) -> Vec<RestartLink> {
    let is_source = |address: &IpAddr| match address {
        IpAddr::V4(_) => ospf.version == OspfVersion::V2,
        IpAddr::V6(ip) => ospf.version == OspfVersion::V3 && ip.is_unicast_link_local(),
    };
    let mut links = Vec::new();
    for interface in ospf
        .interfaces
        .iter()
        .filter(|it| !it.is_passive && restarts_gracefully(setting, ospf))
    {
        let twins = setting.twins.iter().filter(|it| it.giid == interface.giid);
        let sources = twins
            .flat_map(|it| &it.addresses)
            .map(ipnet::IpNet::addr)
            .filter(is_source);
        links.extend(sources.map(|source| RestartLink {
            router_id: setting.protocols.router_id,
            interface: interface.clone(),
            source,
            period_s: ospf.restart_time_s,
        }));
    }
    links
}

/// A secret is never removed before its successor is set, because ospfd does not authenticate while it has none.
fn authentication(authentication: &OspfAuthentication) -> Vec<Stanza> {
    let line = |words: &str| Stanza::line(format!("ip ospf {words}")).lingering();
    match authentication {
        OspfAuthentication::None => Vec::new(),
        OspfAuthentication::Simple(password) => vec![
            line("authentication-key").valued(password),
            line("authentication"),
        ],
        OspfAuthentication::Md5(keys) => {
            // ospfd signs with the key that it was given last.
            let keys = keys.iter().map(|(id, key)| {
                line(&format!("message-digest-key {id}")).valued(&format!("md5 {key}"))
            });
            keys.chain([line("authentication").valued(&"message-digest")])
                .collect()
        }
    }
}

fn interface(interface: &OspfInterface) -> Vec<String> {
    let mut words = vec![
        format!("cost {}", interface.cost),
        format!("hello-interval {}", interface.hello_interval_s),
        format!("dead-interval {}", interface.dead_interval_s),
        format!("priority {}", interface.priority),
    ];
    if interface.network_type == NetworkType::PointToPoint {
        words.push("network point-to-point".to_owned());
    }
    if interface.is_passive {
        words.push("passive".to_owned());
    }
    // Last: with it the first hello leaves.
    words.push(format!("area {}", interface.area));
    words
}
