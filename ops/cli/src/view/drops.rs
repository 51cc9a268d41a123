//! Renders `show drops`: dropped packets by reason.

use core::fmt::Write as _;

use proto::ops::{Drop as DropLine, DropsReply};

use crate::render::{TableBuilder, format_timestamp};
use crate::view::{View, ViewOptions};

impl View for DropsReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let is_listed = |it: &&DropLine| options.detailed || it.count > 0;
        let listed: Vec<_> = self.drops.iter().filter(is_listed).collect();
        let idle = self.drops.len() - listed.len();
        let mut text = TableBuilder::new(listed)
            .column("Reason", |it| &it.reason)
            .column("Count", |it| it.count)
            .column("Meaning", |it| &it.help)
            .render(options.rows);
        if idle > 0 {
            let _infallible = writeln!(
                text,
                "{idle} of {} reasons have no drops: use --all to list them",
                self.drops.len()
            );
        }
        if !self.unknown_vlans.is_empty() {
            text += "\nUnknown VLANs:\n";
            text += &TableBuilder::new(&self.unknown_vlans)
                .column("Device", |it| &it.device)
                .column("VLAN", |it| it.vlan)
                .column("Frames", |it| it.frames)
                .column("MAC Address", |it| &it.mac)
                .optional_column("Address", |it| it.address.as_ref())
                .column("Last (UTC)", |it| format_timestamp(it.last_unix_ms))
                .render(options.rows);
        }
        text
    }
}
