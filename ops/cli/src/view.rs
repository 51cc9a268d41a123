//! Text views of API replies. `--json` prints the reply itself instead.

mod alarms;
mod cluster;
mod commit;
mod config;
mod dhcp;
mod diagnostics;
mod drops;
mod fib;
mod firewall;
mod flows;
mod ha;
mod ha_drift;
mod ha_explain;
mod ha_history;
mod ha_links;
mod interfaces;
mod members;
mod multicast;
mod neighbors;
mod peers;
mod platform;
mod processors;
mod redundancy_groups;
mod request;
mod retention;
mod routing;
mod service_paths;
mod sessions;
mod stats;
mod system;
mod upgrade;
mod utilization;
mod version;
mod vrrp;

use proto::{Stamp, Stamped};
use serde::{Serialize, Serializer};

use crate::args::Rows;
use crate::render::date_line;
pub(crate) use alarms::{alarm_events, alarms, events, one_alarm};
pub(crate) use commit::access_changes;
pub(crate) use config::config_version;
pub(crate) use diagnostics::{ping_heading, ping_lines, ping_summary};
pub(crate) use fib::rib_summary;
pub(crate) use ha_explain::explained;
pub(crate) use interfaces::{device_summary, devices, network_interfaces, of_device};
pub(crate) use multicast::{igmp, mroute, pim};
pub(crate) use peers::recovery;
pub(crate) use routing::{bgp_summary, ospf_neighbors};
pub(crate) use sessions::{found, one_session, top_sessions};
pub(crate) use stats::{catalog, figure};
pub(crate) use system::{connectivity, internal_connectivity, processes, system};
pub(crate) use utilization::{utilization, utilization_detail};

/// Display options for a reply.
#[derive(Clone, Copy)]
pub(crate) struct ViewOptions {
    /// Longest table.
    pub(crate) rows: Rows,
    /// Whether what usually says nothing is wanted as well: reasons that dropped no packet, a virtual router's timers.
    pub(crate) in_full: bool,
}

impl ViewOptions {
    /// Every row, and no more than is usual.
    pub(crate) const WHOLE: Self = Self {
        rows: Rows::All,
        in_full: false,
    };
}

/// The lines on top: the date, and the node as `node.router`.
pub(crate) fn heading(stamp: Stamp<'_>) -> String {
    let Stamp {
        node,
        router,
        unix_ms,
    } = stamp;
    format!("{}\nAnswered by {node}.{router}\n", date_line(unix_ms))
}

/// A reply that people can read.
pub(crate) trait View: Serialize + Stamped {
    /// Whether the body must stand alone on standard output, so that it can be loaded.
    const LOADABLE: bool = false;

    /// What stands beside a body that must stand alone.
    fn beside(&self) -> String {
        String::new()
    }

    /// Its tables, each line complete.
    fn body(&self, look: ViewOptions) -> String;
}

/// A reply of which people read one part, by this function.
pub(crate) struct Part<R>(pub(crate) R, pub(crate) fn(&R, ViewOptions) -> String);

impl<R: Serialize> Serialize for Part<R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<R: Stamped> Stamped for Part<R> {
    fn set_stamp(&mut self, stamp: Stamp<'_>) {
        self.0.set_stamp(stamp);
    }

    fn stamp(&self) -> Stamp<'_> {
        self.0.stamp()
    }
}

impl<R: Serialize + Stamped> View for Part<R> {
    fn body(&self, look: ViewOptions) -> String {
        self.1(&self.0, look)
    }
}
