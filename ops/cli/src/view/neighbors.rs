//! Renders `show neighbors`: the ARP and Neighbor Discovery table.

use proto::ops::NeighborsReply;

use crate::render::Columns;
use crate::view::{View, ViewOptions};

impl View for NeighborsReply {
    fn body(&self, options: ViewOptions) -> String {
        Columns::of(&self.neighbors)
            .column("Dev Name", |it| &it.interface)
            .column("IP", |it| &it.ip)
            .column("MAC Address", |it| &it.mac)
            .render(options.rows)
    }
}
