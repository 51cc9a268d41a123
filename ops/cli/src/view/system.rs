//! Renders `show system` and its subcommands in the SSR layout. Every node's role is `combo`.

use proto::ops::{HaReply, RoutingDaemon, RoutingReply, VersionReply};

use crate::render::{Table, TableBuilder, format_uptime, property_block};
use crate::view::ViewOptions;

const SSR_NODE_ROLE: &str = "combo";

pub(crate) fn system_summary(reply: &VersionReply, _: ViewOptions) -> String {
    let lines = [
        ("Status", "running".to_owned()),
        ("Version", reply.version.clone()),
        ("Uptime", format_uptime(reply.uptime_ms)),
        ("Role", SSR_NODE_ROLE.to_owned()),
        ("Alarm Count", reply.alarms.to_string()),
    ];
    property_block(&format!("{}.{}", reply.node, reply.router), &lines)
}

/// The names of the local node and its peer, as `node.router`.
fn node_names(reply: &HaReply) -> [String; 2] {
    let peer = reply.peer.as_ref();
    let name = |node: &str| format!("{node}.{}", reply.router);
    let peer = peer.map_or_else(String::new, |it| name(&it.name));
    [name(&reply.node), peer]
}

pub(crate) fn connectivity_table(reply: &HaReply, options: ViewOptions) -> String {
    let state = match &reply.peer {
        None => "unconfigured",
        Some(_) if reply.links.iter().any(|it| it.state == "up") => "connected",
        Some(_) => "disconnected",
    };
    let [local, remote] = node_names(reply);
    let row = [local, remote, state.to_owned()];
    Table::with_rows(["Local Node", "Remote Node", "State"], [row]).render(options.rows)
}

pub(crate) fn link_connectivity_table(reply: &HaReply, options: ViewOptions) -> String {
    let [local, remote] = node_names(reply);
    TableBuilder::new(&reply.links)
        .column("Local Node", |_| &local)
        .column("Remote Node", |_| &remote)
        .column("Service", |it| format!("heartbeats on {}", it.name))
        .column("Address", |it| &it.remote)
        .column("Message", |it| &it.state)
        .render(options.rows)
}

/// Renders `show system processes`. Only the routing daemons have a value in the Primary column.
pub(crate) fn processes_table(reply: &RoutingReply, options: ViewOptions) -> String {
    let row = |process: &str, status: &str, primary: &str| {
        [&reply.node, process, status, primary, SSR_NODE_ROLE].map(str::to_owned)
    };
    let daemon = |it: &RoutingDaemon| {
        let status = it.process_id.map_or("stopped", |_| "running");
        row(&it.name, status, if reply.is_here { "Y" } else { "N" })
    };
    let rows = [row("highway", "running", "")].into_iter();
    let titles = ["Node", "Process", "Status", "Primary", "Role"];
    Table::with_rows(titles, rows.chain(reply.daemons.iter().map(daemon))).render(options.rows)
}
