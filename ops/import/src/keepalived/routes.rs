//! Converts `virtual_routes` and `static_routes`.

use std::net::IpAddr;

use super::links::{Links, parse_prefix};
use crate::statement::Statement;

pub(super) fn convert_routes(source: &mut Statement, links: &Links, router: &mut Statement) {
    for path in ["static_routes", "vrrp_instance virtual_routes"] {
        for list in source.find_all_mut(path) {
            list.body.retain(|entry| {
                let Some(route) = convert_route(entry, links) else {
                    return true;
                };
                let routing = router.ensure_block("routing", &["default-instance"]);
                routing.body.push(route);
                false
            });
        }
    }
}

/// Converts one keepalived route to a static route. `None` if it has an option that Tandem lacks, such as `table`, or
/// leaves by an interface without a virtual address.
fn convert_route(entry: &Statement, links: &Links) -> Option<Statement> {
    let (mut destination, mut gateway, mut link, mut metric, mut is_blackhole) =
        (None, None, None, 0_u32, false);
    let mut words = entry.words();
    while let Some(word) = words.next() {
        match word {
            "to" | "no_track" => {}
            // The options `src` and `scope` do not affect forwarded packets.
            "src" | "scope" => {
                words.next()?;
            }
            "via" | "gw" => gateway = Some(words.next()?.parse::<IpAddr>().ok()?),
            "dev" => link = Some(links.get(words.next()?)?),
            "metric" => metric = words.next()?.parse().ok()?,
            "blackhole" | "prohibit" | "unreachable" => is_blackhole = true,
            _ if destination.is_none() => destination = Some(word),
            _ => return None,
        }
    }
    let destination = parse_prefix(match destination? {
        "default" if gateway.is_none_or(|it| it.is_ipv4()) => "0.0.0.0/0",
        "default" | "default6" => "::/0",
        other => other,
    })?;
    let distance = metric.saturating_add(1).min(254);
    let (destination, distance) = (destination.trunc().to_string(), distance.to_string());
    let mut route = Statement::new("static-route", &[&destination, &distance]);
    route.is_block = true;
    match gateway {
        _ if is_blackhole => route.set("blackhole", "true"),
        Some(gateway) => route.set("next-hop", &gateway.to_string()),
        None => {
            route.add_block("next-hop-interface", &["a", &link?.name]);
        }
    }
    Some(route)
}
