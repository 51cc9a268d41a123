//! Usage and limits of the data plane's tables.

use super::NodeView;
use crate::process::format::exact;

/// One such thing.
pub(crate) struct Table {
    pub(crate) name: String,
    pub(crate) used: u64,
    pub(crate) limit: u64,
}

impl Table {
    pub(crate) fn percent(&self) -> f64 {
        100.0 * exact(self.used) / exact(self.limit)
    }
}

/// Sessions, neighbours, and the ports of each address that sessions are translated to.
pub(crate) fn table_usage(ctx: &NodeView) -> Vec<Table> {
    let table = |name: &str, used, limit| Table {
        name: name.to_owned(),
        used,
        limit,
    };
    let neighbors = ctx.data_plane.status().neighbors().len() as u64;
    let mut tables = vec![
        table(
            "sessions",
            ctx.data_plane.status().counts().sessions,
            ctx.data_plane.sessions().limit(),
        ),
        table("neighbors", neighbors, forwarding::MAX_NEIGHBORS as u64),
    ];
    for (address, used) in ctx.data_plane.nat_ports().in_use() {
        let name = format!("source-nat/{address}");
        tables.push(table(&name, used.into(), forwarding::PORTS_OF_AN_ADDRESS));
    }
    tables
}
