//! Renders `show platform`: hardware, drivers and packet I/O modes.

use proto::ops::{PlatformDevice, PlatformReply};

use crate::render::{Table, UNKNOWN, size};
use crate::view::{View, ViewOptions};

impl View for PlatformReply {
    fn body(&self, look: ViewOptions) -> String {
        let cores = if self.cores == 1 { "core" } else { "cores" };
        let facts = [
            ("System", known(&self.system)),
            ("Kernel", known(&self.kernel)),
            (
                "Processor",
                format!("{}, {} {cores}", known(&self.processor), self.cores),
            ),
            (
                "Memory",
                format!(
                    "{}, {} available",
                    size(self.memory_bytes),
                    size(self.memory_available_bytes)
                ),
            ),
            (
                "Session processors",
                format!(
                    "{}, {}",
                    self.session_processors, self.session_processors_reason
                ),
            ),
            ("Heartbeats", known(&self.heartbeats)),
        ];
        let facts = facts.map(|(name, fact)| format!("{:<20}{fact}\n", format!("{name}:")));
        let row = |device: &PlatformDevice| {
            [
                device.name.clone(),
                device.interfaces.join("\n"),
                known(&device.driver),
                known(&device.bus),
                device.receive_queues.to_string(),
                device.fast_path.clone(),
                device.port.clone(),
            ]
        };
        let titles = [
            "Device",
            "Interface",
            "Driver",
            "Bus",
            "Rx Queues",
            "Fast Path",
            "Port",
        ];
        let devices = Table::with_rows(titles, self.devices.iter().map(row));
        format!("{}\n{}", facts.concat(), devices.render(look.rows))
    }
}

fn known(fact: &str) -> String {
    if fact.is_empty() { UNKNOWN } else { fact }.to_owned()
}
