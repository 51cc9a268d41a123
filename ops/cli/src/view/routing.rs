//! Renders `show routing convergence`, `show bgp summary` and `show ospf neighbors`.

use core::fmt::Write as _;

use proto::ops::{
    BgpNeighbor, ClearBgpReply, OspfNeighbor, RestartRoutingReply, RouteSweep, RoutingDaemon,
    RoutingProtocol, RoutingReply,
};

use crate::render::{Table, UNKNOWN, format_duration_ms, format_timestamp, or_unknown, uptime};
use crate::view::{View, ViewOptions};

impl View for RoutingReply {
    fn body(&self, options: ViewOptions) -> String {
        let mut text = placement_summary(self);
        if self.is_here {
            let titles = [
                "Protocol",
                "State",
                "Since",
                "Routes",
                "Stale",
                "Hold Left",
                "Waits For",
            ];
            text +=
                &Table::with_rows(titles, self.protocols.iter().map(protocol)).render(options.rows);
            let titles = ["Daemon", "Process", "Up", "Failures", "Last Failure"];
            text.push('\n');
            text += &Table::with_rows(titles, self.daemons.iter().map(daemon)).render(options.rows);
        }
        if !self.sweeps.is_empty() {
            text.push('\n');
            text += &sweeps(&self.sweeps, options);
        }
        text
    }
}

impl View for ClearBgpReply {
    fn body(&self, _: ViewOptions) -> String {
        let action = if self.soft {
            "Refreshed routes"
        } else {
            "Reset BGP"
        };
        format!("{action} with {}.\n", self.neighbors.join(", "))
    }
}

impl View for RestartRoutingReply {
    fn body(&self, _: ViewOptions) -> String {
        format!(
            "Restarting FRR. Forwarding continues on {} learnt routes, which are held until their \
             protocols converge.\n",
            self.held
        )
    }
}

/// `show bgp summary`.
pub(crate) fn bgp_summary(reply: &RoutingReply, options: ViewOptions) -> String {
    let row = |neighbor: &BgpNeighbor| {
        let yes_no = |is_so| match neighbor.uptime_ms {
            None => UNKNOWN,
            Some(_) if is_so => "yes",
            Some(_) => "no",
        };
        [
            neighbor.address.clone(),
            neighbor.remote_as.to_string(),
            neighbor.state.clone(),
            or_unknown(neighbor.uptime_ms.map(uptime)),
            neighbor.prefixes_accepted.to_string(),
            neighbor.prefixes_sent.to_string(),
            yes_no(neighbor.graceful_restart).to_owned(),
            yes_no(neighbor.end_of_rib).to_owned(),
            or_unknown(
                neighbor
                    .last_reset
                    .as_ref()
                    .filter(|_| neighbor.uptime_ms.is_none()),
            ),
        ]
    };
    let titles = [
        "Neighbor",
        "AS",
        "State",
        "Up",
        "Accepted",
        "Announced",
        "Graceful Restart",
        "End-of-RIB",
        "Last Reset",
    ];
    let table = Table::with_rows(titles, reply.bgp_neighbors.iter().map(row));
    table_if_local(reply, || table.render(options.rows))
}

/// `show ospf neighbors`.
pub(crate) fn ospf_neighbors(reply: &RoutingReply, options: ViewOptions) -> String {
    let row = |neighbor: &OspfNeighbor| {
        [
            neighbor.router_id.clone(),
            format!("ospfv{}", neighbor.version),
            neighbor.interface.clone(),
            neighbor.state.clone(),
        ]
    };
    let titles = ["Neighbor", "Protocol", "Interface", "State"];
    let table = Table::with_rows(titles, reply.ospf_neighbors.iter().map(row));
    table_if_local(reply, || table.render(options.rows))
}

fn table_if_local(reply: &RoutingReply, table: impl FnOnce() -> String) -> String {
    if reply.is_here && reply.troubles.is_empty() {
        table()
    } else if reply.is_here {
        placement_summary(reply) + &table()
    } else {
        placement_summary(reply)
    }
}

fn placement_summary(reply: &RoutingReply) -> String {
    let Some(placement) = &reply.placement else {
        return "The configuration has no routing protocol.\n".to_owned();
    };
    let mut text = match (reply.is_here, reply.is_connected) {
        (true, true) => format!("The routing stack runs here (prefer {placement}).\n"),
        (true, false) => format!(
            "The routing stack is starting here (prefer {placement}); zebra has not connected yet.\n"
        ),
        (false, _) => {
            format!(
                "The routing stack runs on the active node (prefer {placement}): query that node.\n"
            )
        }
    };
    for fault in &reply.troubles {
        let _infallible = writeln!(text, "Warning: {fault}.");
    }
    if reply.is_here {
        text.push('\n');
    }
    text
}

fn protocol(protocol: &RoutingProtocol) -> [String; 7] {
    [
        protocol.name.clone(),
        protocol.state.clone(),
        format_timestamp(protocol.since_unix_ms),
        protocol.routes.to_string(),
        protocol.stale.to_string(),
        or_unknown(protocol.hold_left_ms.map(format_duration_ms)),
        or_unknown(Some(protocol.awaits.join("\n")).filter(|it| !it.is_empty())),
    ]
}

fn daemon(daemon: &RoutingDaemon) -> [String; 5] {
    [
        daemon.name.clone(),
        or_unknown(daemon.process_id),
        or_unknown(daemon.uptime_ms.map(uptime)),
        daemon.failures.to_string(),
        or_unknown(daemon.last_failure.as_ref()),
    ]
}

/// Formats the sweeps of stale routes as a table, in the given order.
pub(super) fn sweeps<'a>(
    all: impl IntoIterator<Item = &'a RouteSweep>,
    options: ViewOptions,
) -> String {
    let titles = ["Swept At", "Protocol", "Held", "Swept", "Kept", "Reason"];
    Table::with_rows(titles, all.into_iter().map(sweep)).render(options.rows)
}

fn sweep(sweep: &RouteSweep) -> [String; 6] {
    let awaited = sweep.awaited.iter().map(|it| format!("without {it}"));
    let lost = sweep.without_graceful_restart.iter();
    let lost = lost.map(|it| {
        format!(
            "{} lacked our routes for {}: no graceful restart",
            it.neighbor,
            format_duration_ms(it.away_ms)
        )
    });
    let why: Vec<_> = [sweep.cause.clone()]
        .into_iter()
        .chain(awaited)
        .chain(lost)
        .collect();
    [
        format_timestamp(sweep.unix_ms),
        sweep.protocol.clone(),
        format_duration_ms(sweep.held_ms),
        sweep.swept.to_string(),
        sweep.kept.to_string(),
        why.join("\n"),
    ]
}
