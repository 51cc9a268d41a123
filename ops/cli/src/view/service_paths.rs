//! Renders `show service-path`.

use proto::ops::{ServicePath, ServicePathsReply};

use crate::render::{TableBuilder, format_micros};
use crate::view::{View, ViewOptions};

impl View for ServicePathsReply {
    fn render_body(&self, options: ViewOptions) -> String {
        if self.paths.is_empty() {
            return "This router has no service-route.\n".to_owned();
        }
        TableBuilder::new(&self.paths)
            .column("Service", |it| &it.service)
            .column("Route", |it| &it.service_route)
            .optional_column("Interface", |it| it.interface.as_ref())
            .column("Destination", destination_cell)
            .optional_column("Tenants", |it| {
                (!it.tenants.is_empty()).then(|| it.tenants.join(", "))
            })
            .optional_column("Priority", |it| it.priority)
            .optional_column("Weight", |it| it.weight)
            .column("State", state_cell)
            .optional_column("Round Trip", |it| {
                let times = it.probes.iter().filter_map(|probe| probe.round_trip_us);
                times.min().map(format_micros)
            })
            .render(options.rows)
    }
}

fn destination_cell(path: &ServicePath) -> String {
    match (&path.nat_target, &path.gateway) {
        (Some(target), _) => target.clone(),
        (None, Some(gateway)) => format!("via {gateway}"),
        (None, None) if path.interface.is_some() => "on link".to_owned(),
        (None, None) => path.delivery.clone(),
    }
}

fn state_cell(path: &ServicePath) -> String {
    match &path.reason {
        Some(reason) => format!("{} ({reason})", path.state),
        None if !path.selected => format!("{} (backup)", path.state),
        None => path.state.clone(),
    }
}
