//! Generates the ospfd and ospf6d configuration.

use config::valid::{NetworkType, Ospf, OspfInterface, OspfVersion, RouteSource};

use super::{Setting, Stanza, device};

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
    router.push("graceful-restart helper enable".to_owned());
    router.push("log-adjacency-changes".to_owned());
    router.extend(ospf.redistribute.iter().filter_map(|source| match source {
        RouteSource::Connected => Some("redistribute connected".to_owned()),
        RouteSource::Static => Some("redistribute static".to_owned()),
        RouteSource::Bgp => Some("redistribute bgp".to_owned()),
        RouteSource::Ospf => None,
    }));
    if ospf.advertises_default {
        router.push("default-information originate always".to_owned());
    }
    // Every twin has its block: one that is in use cannot be taken back.
    let interfaces = setting.twins.iter().map(|twin| {
        let entries = ospf.interfaces.iter().filter(|it| it.giid == twin.giid);
        let words = entries.flat_map(interface);
        let inner = words.map(|words| Stanza::line(format!("{on_interface} {words}")));
        Stanza::block(format!("interface {}", device(twin.giid)), inner)
    });
    let router = [id.initial()]
        .into_iter()
        .chain(router.into_iter().map(Stanza::line));
    let router = Stanza::block(format!("router {name}"), router);
    interfaces.chain([router]).collect()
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
