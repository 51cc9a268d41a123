//! Renders `show routing convergence`, `show bgp summary` and `show ospf neighbors`.

use core::fmt::Write as _;

use proto::ops::{
    ClearBgpReply, ClearTunnelRoutesReply, RestartRoutingReply, RouteSweep, RoutingReply,
    WithdrawnTunnelRoute,
};

use crate::render::{TableBuilder, format_duration_ms, format_timestamp, format_uptime, yes_no};
use crate::view::{View, ViewOptions};

impl View for RoutingReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let mut text = describe_where_routing_runs(self);
        if self.is_here {
            text += &TableBuilder::new(&self.protocols)
                .column("Protocol", |it| &it.name)
                .column("State", |it| &it.state)
                .column("Since", |it| format_timestamp(it.since_unix_ms))
                .column("Routes", |it| it.routes)
                .column("Stale", |it| it.stale)
                .optional_column("Hold Left", |it| it.hold_left_ms.map(format_duration_ms))
                .optional_column("Waits For", |it| {
                    Some(it.awaits.join("\n")).filter(|it| !it.is_empty())
                })
                .render(options.rows);
            text.push('\n');
            text += &TableBuilder::new(&self.daemons)
                .column("Daemon", |it| &it.name)
                .optional_column("Process", |it| it.process_id)
                .optional_column("Up", |it| it.uptime_ms.map(format_uptime))
                .column("Failures", |it| it.failures)
                .optional_column("Last Failure", |it| it.last_failure.as_ref())
                .render(options.rows);
        }
        if !self.sweeps.is_empty() {
            text.push('\n');
            text += &stale_route_sweeps_table(&self.sweeps, options);
        }
        if !self.withdrawn_tunnel_routes.is_empty() {
            text += "\nThese withdrawn routes stay blocked on the uplinks until 'tandem clear tunnel-routes':\n";
            text += &withdrawn_routes_table(&self.withdrawn_tunnel_routes, options);
        }
        text
    }
}

impl View for ClearTunnelRoutesReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let table = withdrawn_routes_table(&self.routes, options);
        format!("Traffic to these prefixes now follows the remaining routes:\n{table}")
    }
}

fn withdrawn_routes_table(routes: &[WithdrawnTunnelRoute], options: ViewOptions) -> String {
    TableBuilder::new(routes)
        .column("Prefix", |it| &it.prefix)
        .column("Tunnel", |it| &it.tunnel)
        .render(options.rows)
}

impl View for ClearBgpReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let action = if self.soft {
            "Refreshed routes"
        } else {
            "Reset BGP"
        };
        format!("{action} with {}.\n", self.neighbors.join(", "))
    }
}

impl View for RestartRoutingReply {
    fn render_body(&self, _: ViewOptions) -> String {
        format!(
            "Restarting FRR. Forwarding continues on {} learnt routes, which are held until their \
             protocols converge.\n",
            self.held
        )
    }
}

/// Renders `show bgp summary`: one row per BGP neighbor.
pub(crate) fn bgp_summary(reply: &RoutingReply, options: ViewOptions) -> String {
    let table = TableBuilder::new(&reply.bgp_neighbors)
        .column("Neighbor", |it| &it.address)
        .column("AS", |it| it.remote_as)
        .column("State", |it| &it.state)
        .optional_column("Up", |it| it.uptime_ms.map(format_uptime))
        .column("Accepted", |it| it.prefixes_accepted)
        .column("Announced", |it| it.prefixes_sent)
        .optional_column("Graceful Restart", |it| {
            it.uptime_ms.map(|_| yes_no(it.graceful_restart))
        })
        .optional_column("End-of-RIB", |it| {
            it.uptime_ms.map(|_| yes_no(it.end_of_rib))
        })
        .optional_column("Last Reset", |it| {
            it.last_reset.as_ref().filter(|_| it.uptime_ms.is_none())
        });
    let bfd = bfd_session_table(reply, "bgp", options);
    table_if_routing_runs_here(reply, table.render(options.rows) + &bfd)
}

/// Renders `show ospf neighbors`: one row per OSPF neighbor.
pub(crate) fn ospf_neighbors(reply: &RoutingReply, options: ViewOptions) -> String {
    let table = TableBuilder::new(&reply.ospf_neighbors)
        .column("Neighbor", |it| &it.router_id)
        .column("Protocol", |it| format!("ospfv{}", it.version))
        .column("Interface", |it| &it.interface)
        .column("State", |it| &it.state);
    let bfd = bfd_session_table(reply, "ospf", options);
    table_if_routing_runs_here(reply, table.render(options.rows) + &bfd)
}

/// Renders the BFD sessions of `protocol`, and those whose setting was deleted. Empty if there are none.
fn bfd_session_table(reply: &RoutingReply, protocol: &str, options: ViewOptions) -> String {
    let mut sessions = reply.bfd_sessions.clone();
    sessions.retain(|it| it.protocols.is_empty() || it.protocols.iter().any(|it| it == protocol));
    if sessions.is_empty() {
        return String::new();
    }
    let table = TableBuilder::new(&sessions)
        .column("BFD Neighbor", |it| &it.neighbor)
        .column("Local Address", |it| &it.local_address)
        .column("Interface", |it| {
            it.interface.as_deref().unwrap_or("multihop")
        })
        .optional_column("State", |it| Some(&it.session.as_ref()?.state))
        .optional_column("Detection", |it| {
            let ms = it.session.as_ref()?.detection_time_us? / 1_000;
            Some(format!("{ms} ms"))
        })
        .optional_column("Used By", |it| {
            Some(it.protocols.join(", ")).filter(|it| !it.is_empty())
        });
    format!("\n{}", table.render(options.rows))
}

fn table_if_routing_runs_here(reply: &RoutingReply, table: String) -> String {
    if reply.is_here && reply.troubles.is_empty() {
        table
    } else if reply.is_here {
        describe_where_routing_runs(reply) + &table
    } else {
        describe_where_routing_runs(reply)
    }
}

fn describe_where_routing_runs(reply: &RoutingReply) -> String {
    let Some(placement) = &reply.placement else {
        return "The configuration has no routing protocol.\n".to_owned();
    };
    let mut text = match (reply.is_here, reply.is_connected) {
        (true, true) => format!("The routing stack runs here (prefer {placement}).\n"),
        (true, false) => format!(
            "The routing stack is starting here (prefer {placement}); zebra has not connected yet.\n"
        ),
        (false, _) => format!(
            "The routing stack runs on the active node (prefer {placement}): query that node.\n"
        ),
    };
    for fault in &reply.troubles {
        let _infallible = writeln!(text, "Warning: {fault}.");
    }
    if reply.is_here {
        text.push('\n');
    }
    text
}

/// Formats the removals of stale routes (sweeps) as a table, in the given order.
pub(super) fn stale_route_sweeps_table<'a>(
    all: impl IntoIterator<Item = &'a RouteSweep>,
    options: ViewOptions,
) -> String {
    TableBuilder::new(all)
        .column("Swept At", |it| format_timestamp(it.unix_ms))
        .column("Protocol", |it| &it.protocol)
        .column("Held", |it| format_duration_ms(it.held_ms))
        .column("Swept", |it| it.swept)
        .column("Kept", |it| it.kept)
        .column("Reason", stale_route_sweep_reason)
        .render(options.rows)
}

fn stale_route_sweep_reason(sweep: &RouteSweep) -> String {
    let awaited = sweep.awaited.iter().map(|it| format!("without {it}"));
    let lost = sweep.without_graceful_restart.iter();
    let lost = lost.map(|it| {
        let (neighbor, time) = (&it.neighbor, format_duration_ms(it.away_ms));
        format!("{neighbor} lacked our routes for {time}: no graceful restart")
    });
    let mut lines = vec![sweep.cause.clone()];
    lines.extend(awaited.chain(lost));
    lines.join("\n")
}
