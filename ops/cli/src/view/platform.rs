//! Renders `show platform`: hardware, drivers and packet I/O modes.

use proto::ops::PlatformReply;

use crate::render::{TableBuilder, UNKNOWN_CELL, format_size};
use crate::view::{View, ViewOptions};

impl View for PlatformReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let cores = if self.cores == 1 { "core" } else { "cores" };
        let model = text_or_unknown(&self.processor);
        let [total, available] = [self.memory_bytes, self.memory_available_bytes].map(format_size);
        let (threads, reason) = (self.session_processors, &self.session_processors_reason);
        let facts = [
            ("System", text_or_unknown(&self.system)),
            ("Kernel", text_or_unknown(&self.kernel)),
            ("Processor", format!("{model}, {} {cores}", self.cores)),
            ("Memory", format!("{total}, {available} available")),
            ("Session processors", format!("{threads}, {reason}")),
            ("Heartbeats", text_or_unknown(&self.heartbeats)),
        ];
        let facts = facts.map(|(name, fact)| format!("{:<20}{fact}\n", format!("{name}:")));
        let devices = TableBuilder::new(&self.devices)
            .column("Device", |it| &it.name)
            .column("Interface", |it| it.interfaces.join("\n"))
            .column("Driver", |it| text_or_unknown(&it.driver))
            .column("Bus", |it| text_or_unknown(&it.bus))
            .column("Rx Queues", |it| it.receive_queues)
            .column("Fast Path", |it| &it.fast_path)
            .column("Port", |it| &it.port);
        format!("{}\n{}", facts.concat(), devices.render(options.rows))
    }
}

fn text_or_unknown(fact: &str) -> String {
    if fact.is_empty() { UNKNOWN_CELL } else { fact }.to_owned()
}
