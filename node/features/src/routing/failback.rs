//! Decides when open sessions leave a service path that has `failback`.
//!
//! The standby runs the same timers on the states that it adopts from the active node, so a takeover does not restart them.

use std::collections::{BTreeMap, BTreeSet};

use session::policy::{ServiceRoute, ServiceRoutePathId};
use types::Instant;

use super::service_paths::{PathStatus, have_common_tenant};

/// For each service path with `failback`, since when a preferred path has been up without interruption.
#[derive(Default)]
pub(super) struct FailbackTimers(BTreeMap<ServiceRoutePathId, Instant>);

impl FailbackTimers {
    /// Returns the paths that sessions must leave. Each of `groups` has the paths of one service and IP family, in
    /// configuration order.
    pub(super) fn update<'a>(
        &mut self,
        groups: impl Iterator<Item = &'a [PathStatus]>,
        now: Instant,
    ) -> BTreeSet<ServiceRoutePathId> {
        let (before, mut due) = (std::mem::take(&mut self.0), BTreeSet::new());
        for group in groups {
            for (position, status) in group.iter().enumerate() {
                let Some((delay, hop)) = status.path.failback_delay.zip(status.hop) else {
                    continue;
                };
                let route = &status.path.route;
                let mut live = group.iter().enumerate().filter(|(_, it)| it.is_up);
                if live
                    .any(|(index, it)| is_preferred_over(&it.path.route, route, index < position))
                {
                    let id = route.path_id(hop);
                    let since = before.get(&id).copied().unwrap_or(now);
                    self.0.insert(id, since);
                    due.extend((now - since >= delay).then_some(id));
                }
            }
        }
        due
    }
}

/// Whether some tenant prefers a path of the service-route `other` to a path of `route`. If both are the same route,
/// the result is `is_earlier`: whether the next hop of the first path is configured before that of the second.
fn is_preferred_over(other: &ServiceRoute, route: &ServiceRoute, is_earlier: bool) -> bool {
    if other.name == route.name {
        return is_earlier;
    }
    have_common_tenant(other, route) && other.priority < route.priority
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use forwarding::NextHopLiveness;
    use types::{Giid, Hop};

    use super::*;
    use crate::routing::service_paths::{PathFault, PathObservations, ServicePaths};

    const SERVICE_ROUTES_CONFIG: &str = "
config authority service far address 198.18.0.0/15
config authority service far access-policy lan permission allow
config authority router pair service-route main service-name far
config authority router pair service-route main next-hop a wan gateway-ip 203.0.113.10
config authority router pair service-route metered service-name far
config authority router pair service-route metered next-hop a wan gateway-ip 203.0.113.11
config authority router pair service-route metered failback true
config authority router pair service-route metered failback-delay 30
";

    const PORT_FORWARD_CONFIG: &str = "
config authority service www interface-address wan
config authority service www transport tcp port-range 8443
config authority service www scope public
config authority router pair service-route main service-name www
config authority router pair service-route main nat-target 192.0.2.80
config authority router pair service-route main priority 10
";

    fn configured_paths(valid: &config::Valid) -> ServicePaths {
        paths_of(valid, &valid.routers()[0])
    }

    fn paths_of(valid: &config::Valid, router: &config::valid::Router) -> ServicePaths {
        let mut paths = ServicePaths::default();
        paths.configure(valid.authority(), router, &router.nodes[0]);
        paths
    }

    fn empty_observations_at(second: u64) -> PathObservations<'static> {
        static NO_INTERFACES: BTreeSet<Giid> = BTreeSet::new();
        static NO_FAILURES: BTreeSet<u64> = BTreeSet::new();
        PathObservations {
            now: Instant::START + Duration::from_secs(second),
            probe_results: BTreeMap::new(),
            standby_interfaces: &NO_INTERFACES,
            peer_reported_failure_ids: &NO_FAILURES,
            lookup_route: &|_| None,
        }
    }

    /// Evaluates the paths at each (second, whether the main gateway answers), and returns whether failback is due.
    fn due_at<const N: usize>(setting: &str, steps: [(u64, bool); N]) -> [bool; N] {
        let example = include_str!("../../../../proto/config/examples/site.conf");
        let setting = format!("config authority router pair service-route {setting}\n");
        let valid = config::check(&[example, SERVICE_ROUTES_CONFIG, &setting].concat()).unwrap();
        let mut paths = configured_paths(&valid);
        steps.map(|(second, is_main_up)| {
            let mut state = NextHopLiveness::default();
            state.dead_gateways.extend((!is_main_up).then(|| Hop {
                interface: Giid(2),
                neighbor: "203.0.113.10".parse().unwrap(),
            }));
            paths.update(&mut state, &empty_observations_at(second));
            !state.paths_to_leave_for_failback.is_empty()
        })
    }

    #[test]
    fn failback_waits_until_the_preferred_path_has_been_up_without_interruption() {
        let steps = [
            (0, true),
            (29, false),
            (31, true),
            (60, true),
            (61, true),
            (62, false),
        ];
        assert_eq!(
            due_at("main priority 10", steps),
            [false, false, false, false, true, false]
        );
    }

    #[test]
    fn dhcp_uplink_whose_lease_has_no_router_attracts_no_sessions() {
        let office = include_str!("../../../../proto/config/examples/office.conf");
        let more = "config authority router pair service-route fibre failback true
            config authority router pair service-route fibre failback-delay 0
            config authority router pair service-route cable priority 5\n";
        let text = office.replace("            priority 20\n", "") + more;
        let valid = config::check(&text).unwrap();
        let mut interfaces = valid.routers()[0].all_interfaces();
        let cable = interfaces.find(|it| it.name.as_str() == "cable").unwrap();
        for gateway in [None, "198.51.100.2".parse().ok()] {
            let lease = config::valid::LeasedAddress {
                address: "198.51.100.1/24".parse().unwrap(),
                gateway,
                ..config::valid::LeasedAddress::default()
            };
            let leases = config::valid::UplinkLeases::of_dhcp([(cable.giid, lease)]);
            let router = valid.routers()[0].with_leases(&leases);
            let mut state = NextHopLiveness::default();
            paths_of(&valid, &router).update(&mut state, &empty_observations_at(0));
            assert_eq!(state.failed_paths.is_empty(), gateway.is_some());
            assert_eq!(
                state.paths_to_leave_for_failback.is_empty(),
                gateway.is_none()
            );
        }
    }

    /// Evaluates a forward with the server 192.0.2.80, which answers no ARP request, and `more` service-route settings.
    /// Returns the number of probed servers, and each route of the forward with its fault and whether it is selected.
    fn forward_with_silent_server(more: &[&str]) -> (usize, Vec<(Option<PathFault>, bool)>) {
        let example = include_str!("../../../../proto/config/examples/site.conf");
        let mut text = [example, PORT_FORWARD_CONFIG].concat();
        for line in more {
            text.extend(["config authority router pair service-route ", line, "\n"]);
        }
        let mut paths = configured_paths(&config::check(&text).unwrap());
        let on_lan = |neighbor| Hop {
            interface: Giid(1),
            neighbor,
        };
        let lookup_route = |server| Some(on_lan(server));
        let seen = PathObservations {
            lookup_route: &lookup_route,
            ..empty_observations_at(0)
        };
        let mut state = NextHopLiveness {
            dead_gateways: [on_lan("192.0.2.80".parse().unwrap())].into(),
            ..NextHopLiveness::default()
        };
        paths.update(&mut state, &seen);
        let statuses = paths.statuses.iter();
        let forwards = statuses.filter(|it| it.path.route.target.is_some());
        let states = forwards.map(|it| (it.fault, it.is_selected)).collect();
        (paths.servers_to_probe().len(), states)
    }

    #[test]
    fn server_is_probed_and_replaced_only_if_its_tenants_have_another() {
        let spare = [
            "spare service-name www",
            "spare nat-target 192.0.2.81",
            "spare tenant lan",
        ];
        assert_eq!(
            forward_with_silent_server(&spare[..2]),
            (2, vec![(Some(PathFault::ServerDown), false), (None, true)])
        );
        assert_eq!(forward_with_silent_server(&[]), (0, vec![(None, true)]));
        assert_eq!(
            forward_with_silent_server(&spare),
            (0, vec![(None, true); 2])
        );
    }

    #[test]
    fn service_routes_of_equal_or_lower_preference_cause_no_failback() {
        for setting in ["main priority 100", "main priority 200"] {
            assert_eq!(due_at(setting, [(0, true), (99, true)]), [false; 2]);
        }
    }
}
