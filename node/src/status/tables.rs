//! What of the data plane can be full.

use super::stats::exact;
use crate::api::Desk;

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

impl Desk {
    /// Sessions, neighbours, and the ports of each address that sessions are translated to.
    pub(crate) fn tables(&self) -> Vec<Table> {
        let table = |name: &str, used, limit| Table {
            name: name.to_owned(),
            used,
            limit,
        };
        let neighbors = self.data_plane.neighbors().len() as u64;
        let mut tables = vec![
            table(
                "sessions",
                self.data_plane.counts().sessions,
                self.data_plane.max_sessions(),
            ),
            table("neighbors", neighbors, forwarding::MAX_NEIGHBORS as u64),
        ];
        for (address, used) in self.data_plane.ports_in_use() {
            let name = format!("source-nat/{address}");
            tables.push(table(&name, used.into(), forwarding::PORTS_OF_AN_ADDRESS));
        }
        tables
    }
}
