//! Usage and limits of the data plane's tables.

use context::format::count_to_f64;

use super::NodeView;

pub(crate) struct TableUsage {
    pub(crate) name: String,
    pub(crate) used: u64,
    pub(crate) limit: u64,
}

impl TableUsage {
    pub(crate) fn used_percent(&self) -> f64 {
        100.0 * count_to_f64(self.used) / count_to_f64(self.limit)
    }
}

/// The usage of the session table, the neighbour table and the ports of each source NAT address.
pub(crate) fn table_usage(ctx: &NodeView) -> Vec<TableUsage> {
    let table = |name: &str, used, limit| TableUsage {
        name: name.to_owned(),
        used,
        limit,
    };
    let neighbors = ctx.data_plane.status().neighbors().len() as u64;
    let sessions = ctx.data_plane.status().counters().sessions;
    let max_sessions = ctx.data_plane.sessions().max_sessions();
    let mut tables = vec![
        table("sessions", sessions, max_sessions),
        table("neighbors", neighbors, forwarding::MAX_NEIGHBORS as u64),
    ];
    for (address, used) in ctx.data_plane.nat_ports().ports_in_use() {
        let name = format!("source-nat/{address}");
        tables.push(table(&name, used.into(), forwarding::NAT_PORTS_PER_ADDRESS));
    }
    tables
}
