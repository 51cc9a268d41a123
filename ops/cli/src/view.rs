//! Text views of API replies. `--json` prints the reply itself instead.

mod alarms;
mod certificate;
mod clients;
mod cluster;
mod commit;
mod config;
mod dhcp;
mod dhcp_client;
mod diagnostics;
mod drops;
mod faults;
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
mod nat;
mod neighbors;
mod peer_keys;
mod peers;
mod platform;
mod processors;
mod reachability;
mod redundancy_groups;
mod remote_servers;
mod request;
mod retention;
mod routing;
mod service_paths;
mod sessions;
mod stats;
mod system;
mod tunnels;
mod upgrade;
mod uplinks;
mod utilization;
mod version;
mod vrrp;

use proto::{HasReplyHeader, ReplyHeader};
use serde::{Serialize, Serializer};

use crate::args::RowLimit;
use crate::render::format_date;
pub(crate) use alarms::{alarm_details, alarm_events_table, alarms_table, events_table};
pub(crate) use certificate::certificate_to_trust;
pub(crate) use commit::format_access_changes;
pub(crate) use config::{config_version, flatten_config, verb_of_flat_form};
pub(crate) use dhcp::dhcp_leases;
pub(crate) use diagnostics::{ping_heading, ping_lines, ping_summary};
pub(crate) use fib::rib_summary;
pub(crate) use ha_explain::filter_by_what_if_failure;
pub(crate) use interfaces::{device_details, device_summary, filter_by_device, network_interfaces};
pub(crate) use multicast::{igmp_tables, mroute_table, pim_tables};
pub(crate) use nat::{destination_nat, source_nat};
pub(crate) use peers::svr_session_recovery_table;
pub(crate) use routing::{bgp_summary, ospf_neighbors};
pub(crate) use sessions::{require_session, session_details, top_sessions};
pub(crate) use stats::{format_metric_value, metric_catalog};
pub(crate) use system::{
    connectivity_table, link_connectivity_table, processes_table, system_summary,
};
pub(crate) use utilization::{utilization_detail, utilization_table};

#[derive(Clone, Copy)]
pub(crate) struct ViewOptions {
    pub(crate) rows: RowLimit,
    /// Whether to show details that are hidden by default, such as drop reasons with a zero count and VRRP timers.
    pub(crate) detailed: bool,
}

impl ViewOptions {
    pub(crate) const ALL_ROWS: Self = Self {
        rows: RowLimit::All,
        detailed: false,
    };
}

/// The header of a text view: the date, and the replying node as `node.router`.
pub(crate) fn reply_heading(stamp: ReplyHeader<'_>) -> String {
    let date = format_date(stamp.unix_ms);
    format!("{date}\nAnswered by {}.{}\n", stamp.node, stamp.router)
}

/// One line for each of a reply's notes.
fn note_lines(notes: &[String]) -> String {
    notes.iter().flat_map(|it| ["Note: ", it, "\n"]).collect()
}

/// An API reply that can be formatted as text.
pub(crate) trait View: Serialize + HasReplyHeader {
    /// Whether standard output must hold only the body, so that it can be loaded as a configuration.
    const IS_BODY_LOADABLE_CONFIG: bool = false;

    /// Additional text for standard error, for a view whose standard output must be a loadable configuration.
    fn stderr_notes(&self) -> String {
        String::new()
    }

    /// Formats the reply as newline-terminated lines of text.
    fn render_body(&self, options: ViewOptions) -> String;
}

/// Wraps a reply with a function that formats one part of it as text. The JSON output is still the whole reply.
pub(crate) struct ReplyWithFormatter<R>(pub(crate) R, pub(crate) fn(&R, ViewOptions) -> String);

impl<R: Serialize> Serialize for ReplyWithFormatter<R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<R: HasReplyHeader> HasReplyHeader for ReplyWithFormatter<R> {
    fn set_stamp(&mut self, stamp: ReplyHeader<'_>) {
        self.0.set_stamp(stamp);
    }

    fn stamp(&self) -> ReplyHeader<'_> {
        self.0.stamp()
    }
}

impl<R: Serialize + HasReplyHeader> View for ReplyWithFormatter<R> {
    fn render_body(&self, options: ViewOptions) -> String {
        self.1(&self.0, options)
    }
}
