//! Reads the routes and neighbours of pimd. Zebra does not send multicast routes by FPM.

use std::path::Path;

use multicast::{Channel, PimRoute, PimState};
use serde_json::Value;

use crate::daemon::Daemon;
use crate::observation::json_members;
use crate::plan::giid_of_device;
use crate::vty::Vty;

/// The maximum number of multicast routes read from pimd. It bounds the table and the snapshots for the other node.
const MAX_ROUTES_READ_FROM_PIMD: usize = 8192;
const MAX_NEIGHBORS_READ_FROM_PIMD: usize = 256;
const PIM_REGISTER_DEVICE_NAME: &str = "pimreg";

/// Reads the multicast routes and PIM neighbours from the pimd whose socket is in `home`; `None` without a reply.
pub async fn pim_state(home: &Path) -> Option<PimState> {
    let mut vty = Vty::open(home, Daemon::Pim).await.ok()?;
    let routes = vty.show("ip mroute").await.ok()?;
    let neighbors = vty.show("ip pim neighbor").await.ok()?;
    Some(parse_pim_state(&routes, &neighbors))
}

fn parse_pim_state(routes: &Value, neighbors: &Value) -> PimState {
    let routes = nested_json_members(routes).filter_map(parse_pim_route);
    let mut routes: Vec<_> = routes.collect();
    // At the limit, routes without receivers are left out first.
    routes.sort_by_key(|(_, it)| it.egress.is_empty());
    let neighbors = nested_json_members(neighbors)
        .filter_map(|(device, address, _)| Some((giid_of_device(device)?, address.parse().ok()?)));
    PimState {
        routes: routes.into_iter().take(MAX_ROUTES_READ_FROM_PIMD).collect(),
        neighbors: neighbors.take(MAX_NEIGHBORS_READ_FROM_PIMD).collect(),
    }
}

fn parse_pim_route((group, source, entry): (&str, &str, &Value)) -> Option<(Channel, PimRoute)> {
    let source = if source == "*" {
        None
    } else {
        Some(source.parse().ok()?)
    };
    let outgoing = || entry.get("oil").into_iter().flat_map(json_members);
    let devices = || outgoing().map(|(device, _)| device.as_str());
    let route = PimRoute {
        ingress: giid_of_device(entry.get("iif")?.as_str()?)?,
        egress: devices().filter_map(giid_of_device).collect(),
        // A (*,G) route lists the device only to discover sources.
        is_registering: source.is_some() && devices().any(|it| it == PIM_REGISTER_DEVICE_NAME),
    };
    let group = group.parse().ok()?;
    Some((Channel { group, source }, route))
}

fn nested_json_members(object: &Value) -> impl Iterator<Item = (&str, &str, &Value)> {
    json_members(object).flat_map(|(outer, it)| {
        json_members(it).map(move |(inner, value)| (&**outer, &**inner, value))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use types::Giid;

    use super::*;

    #[test]
    fn unresolved_routes_and_the_register_device_are_left_out() {
        let routes = json!({"233.252.0.1": {
            "*": {"iif": "g2", "oil": {"g1": {}, "pimreg": {}}},
            "192.0.2.10": {"iif": "g1", "oil": {"pimreg": {}}},
            "198.51.100.10": {"iif": "<iif?>"},
        }});
        let state = parse_pim_state(&routes, &json!({"g1": {}, "g2": {"203.0.113.10": {}}}));
        let found: Vec<_> = state
            .routes
            .values()
            .map(|it| (it.ingress.0, it.egress.len(), it.is_registering))
            .collect();
        assert_eq!(found, [(2, 1, false), (1, 0, true)]);
        assert_eq!(
            Vec::from_iter(state.neighbors),
            [(Giid(2), "203.0.113.10".parse().unwrap())]
        );
    }
}
