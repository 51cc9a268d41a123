//! Renders `show neighbors`: the ARP and Neighbor Discovery table.

use proto::ops::NeighborsReply;

use crate::render::TableBuilder;
use crate::view::{View, ViewOptions};

impl View for NeighborsReply {
    fn render_body(&self, options: ViewOptions) -> String {
        TableBuilder::new(&self.neighbors)
            .column("Dev Name", |it| &it.interface)
            .column("IP", |it| &it.ip)
            .column("MAC Address", |it| &it.mac)
            .render(options.rows)
    }
}
