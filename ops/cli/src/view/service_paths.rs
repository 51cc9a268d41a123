//! Renders `show service-path`.

use proto::ops::{ServicePath, ServicePathsReply};

use crate::render::{Table, micros, or_unknown};
use crate::view::{View, ViewOptions};

impl View for ServicePathsReply {
    fn body(&self, look: ViewOptions) -> String {
        if self.paths.is_empty() {
            return "This router has no service-route.\n".to_owned();
        }
        let titles = [
            "Service",
            "Route",
            "Interface",
            "Destination",
            "Tenants",
            "Priority",
            "Weight",
            "State",
            "Round Trip",
        ];
        Table::with_rows(titles, self.paths.iter().map(row)).render(look.rows)
    }
}

fn row(path: &ServicePath) -> [String; 9] {
    let destination = match (&path.nat_target, &path.gateway) {
        (Some(target), _) => target.clone(),
        (None, Some(gateway)) => format!("via {gateway}"),
        (None, None) if path.interface.is_some() => "on link".to_owned(),
        (None, None) => path.delivery.clone(),
    };
    let state = match &path.reason {
        Some(reason) => format!("{} ({reason})", path.state),
        None if !path.selected => format!("{} (backup)", path.state),
        None => path.state.clone(),
    };
    [
        path.service.clone(),
        path.service_route.clone(),
        or_unknown(path.interface.as_ref()),
        destination,
        or_unknown((!path.tenants.is_empty()).then(|| path.tenants.join(", "))),
        or_unknown(path.priority),
        or_unknown(path.weight),
        state,
        or_unknown(
            path.probes
                .iter()
                .filter_map(|it| it.round_trip_us)
                .min()
                .map(micros),
        ),
    ]
}
