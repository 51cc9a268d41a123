//! Renders `show nat`.

use proto::ops::{NatEntry, NatReply};

use super::firewall::wrap_conditions;
use crate::render::TableBuilder;
use crate::view::{View, ViewOptions};

impl View for NatReply {
    fn render_body(&self, options: ViewOptions) -> String {
        destination_nat(self, options) + "\n" + &source_nat(self, options)
    }
}

pub(crate) fn destination_nat(reply: &NatReply, options: ViewOptions) -> String {
    entries_table("Destination NAT", &reply.destination_nat, options)
}

pub(crate) fn source_nat(reply: &NatReply, options: ViewOptions) -> String {
    entries_table("Source NAT", &reply.source_nat, options)
}

fn entries_table(heading: &str, entries: &[NatEntry], options: ViewOptions) -> String {
    if entries.is_empty() {
        return format!("{heading} is not configured.\n");
    }
    let table = TableBuilder::new(entries)
        .column("Entry", |it| format!("{} {}", it.kind, it.name))
        .column("Source", |it| wrap_conditions(&it.source))
        .column("Destination", |it| wrap_conditions(&it.destination))
        .column("Transport", |it| wrap_conditions(&it.transport))
        .column("Translation", |it| wrap_conditions(&it.translation));
    format!("{heading}:\n{}", table.render(options.rows))
}
