//! `show service-path`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use config::valid::{ForwardingMethod, Router, ServiceRoute};
use ops::{ApiError, CallContext, Handler};
use proto::ops::{PathProbe, ServicePath, ServicePathsReply, ShowServicePathsRequest};
use types::{Giid, Name};

use crate::routing::Routing;
use crate::routing::service_paths::{PathFault, PathStatus};

impl Handler<ShowServicePathsRequest> for Routing {
    async fn handle(
        &self,
        _: ShowServicePathsRequest,
        _: &CallContext,
    ) -> Result<ServicePathsReply, ApiError> {
        let statuses = Arc::clone(&self.snapshot.get().service_paths);
        let names = interface_names(self);
        let rows = statuses.iter().map(|it| service_path_row(&names, it));
        let mut paths: Vec<_> = rows.collect();
        let valid = self.node.valid_config();
        let router = valid.router(&self.node.identity.router);
        let configured = || router.iter().flat_map(|it| &it.service_routes);
        let is_ordered = |route: &ServiceRoute| {
            configured()
                .filter(|it| it.service == route.service)
                .count()
                > 1
        };
        for route in configured() {
            let delivery = match route.forwarding_method {
                ForwardingMethod::LearnedRoutes if route.options.dnat_address.is_none() => {
                    "learned-routes"
                }
                ForwardingMethod::Peers(_) => "peer",
                ForwardingMethod::LearnedRoutes | ForwardingMethod::NextHops(_) => continue,
            };
            paths.push(ServicePath {
                service: route.service.to_string(),
                service_route: route.name.to_string(),
                delivery: delivery.to_owned(),
                priority: is_ordered(route).then_some(route.options.priority),
                state: "unmonitored".to_owned(),
                selected: true,
                ..ServicePath::default()
            });
        }
        Ok(ServicePathsReply {
            paths,
            ..ServicePathsReply::default()
        })
    }
}

/// The alarm subject and message for each failed service path.
pub(crate) fn failed_path_alarm_texts(feature: &Routing) -> Vec<(String, String)> {
    let statuses = Arc::clone(&feature.snapshot.get().service_paths);
    let names = interface_names(feature);
    let alarm = |status: &PathStatus| {
        // An unanswered uplink has one alarm for all of its paths.
        let fault = status.fault.filter(|it| *it != PathFault::Unanswered)?;
        let interface = names.get(&status.hop?.interface)?;
        let (route, service) = (&status.path.route.name, &status.path.service);
        let subject = format!("{route} by {interface} ({})", address_family(status));
        let fault = fault.as_str();
        let message = format!("path {subject} of service {service} has failed: {fault}");
        Some((subject, message))
    };
    // Skip port forwards without probes: one failed link may carry a thousand of them.
    let monitored = statuses.iter().filter(|it| {
        it.path.route.target.is_none()
            || !it.probe_results.is_empty()
            || it.fault == Some(PathFault::ServerDown)
    });
    monitored.filter_map(alarm).collect()
}

fn interface_names(feature: &Routing) -> BTreeMap<Giid, Name> {
    let valid = feature.node.valid_config();
    let router = valid.router(&feature.node.identity.router).into_iter();
    let interfaces = router.flat_map(Router::all_interfaces);
    interfaces.map(|it| (it.giid, it.name.clone())).collect()
}

fn address_family(status: &PathStatus) -> &'static str {
    if status.path.ip_family_marker.is_ipv4() {
        "ipv4"
    } else {
        "ipv6"
    }
}

fn service_path_row(names: &BTreeMap<Giid, Name>, status: &PathStatus) -> ServicePath {
    let route = &status.path.route;
    let results = status.probe_results.iter();
    let probes = results.map(|(address, result)| PathProbe {
        address: address.to_string(),
        misses: result.map(|it| it.misses.into()),
        round_trip_us: result
            .filter(|it| it.misses == 0)
            .and_then(|it| it.round_trip?.as_micros().try_into().ok()),
    });
    let interface = status.hop.and_then(|it| names.get(&it.interface));
    let open_hop = status.hop.filter(|it| !it.is_awaiting_route());
    ServicePath {
        service: status.path.service.to_string(),
        service_route: route.name.to_string(),
        delivery: route.target.map_or("next-hop", |_| "nat-target").to_owned(),
        family: Some(address_family(status).to_owned()),
        interface: interface.map(Name::to_string),
        gateway: open_hop.map(|it| it.neighbor.to_string()),
        nat_target: route.target.map(|ip| match route.nat_target_port {
            Some(port) => SocketAddr::new(ip, port).to_string(),
            None => ip.to_string(),
        }),
        tenants: route.tenants.iter().map(ToString::to_string).collect(),
        priority: Some(route.priority),
        weight: Some(route.weight.into()),
        state: if status.is_up { "up" } else { "down" }.to_owned(),
        reason: status.fault.map(|it| it.as_str().to_owned()),
        selected: status.is_selected,
        probes: probes.collect(),
    }
}
