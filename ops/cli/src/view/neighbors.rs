//! Renders `show neighbors`: the ARP and Neighbor Discovery table.

use proto::ops::{Neighbor, NeighborsReply};

use crate::render::Table;
use crate::view::{View, ViewOptions};

impl View for NeighborsReply {
    fn body(&self, look: ViewOptions) -> String {
        let row = |neighbor: &Neighbor| {
            [
                neighbor.interface.clone(),
                neighbor.ip.clone(),
                neighbor.mac.clone(),
            ]
        };
        let titles = ["Dev Name", "IP", "MAC Address"];
        Table::with_rows(titles, self.neighbors.iter().map(row)).render(look.rows)
    }
}
