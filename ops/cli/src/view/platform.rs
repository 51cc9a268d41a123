//! Renders `show platform`: hardware, drivers and packet I/O modes.

use proto::ops::PlatformReply;

use crate::render::{Columns, UNKNOWN, size};
use crate::view::{View, ViewOptions};

impl View for PlatformReply {
    fn body(&self, options: ViewOptions) -> String {
        let cores = if self.cores == 1 { "core" } else { "cores" };
        let processor = format!("{}, {} {cores}", known(&self.processor), self.cores);
        let [total, available] = [self.memory_bytes, self.memory_available_bytes].map(size);
        let (threads, reason) = (self.session_processors, &self.session_processors_reason);
        let facts = [
            ("System", known(&self.system)),
            ("Kernel", known(&self.kernel)),
            ("Processor", processor),
            ("Memory", format!("{total}, {available} available")),
            ("Session processors", format!("{threads}, {reason}")),
            ("Heartbeats", known(&self.heartbeats)),
        ];
        let facts = facts.map(|(name, fact)| format!("{:<20}{fact}\n", format!("{name}:")));
        let devices = Columns::of(&self.devices)
            .column("Device", |it| &it.name)
            .column("Interface", |it| it.interfaces.join("\n"))
            .column("Driver", |it| known(&it.driver))
            .column("Bus", |it| known(&it.bus))
            .column("Rx Queues", |it| it.receive_queues)
            .column("Fast Path", |it| &it.fast_path)
            .column("Port", |it| &it.port);
        format!("{}\n{}", facts.concat(), devices.render(options.rows))
    }
}

fn known(fact: &str) -> String {
    if fact.is_empty() { UNKNOWN } else { fact }.to_owned()
}
