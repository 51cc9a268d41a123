//! Renders `show clients`.

use proto::ops::{ClientHost, ClientsReply};

use super::sessions::format_bit_rate;
use crate::render::{TableBuilder, format_size};
use crate::view::{View, ViewOptions, note_lines};

impl View for ClientsReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let mut notes = self.notes.clone();
        if self.clients.is_empty() {
            return format!("No matching client is known.\n{}", note_lines(&notes));
        }
        if self.total > self.clients.len() as u64 {
            notes.push(format!(
                "{} clients match: use a filter to see the others.",
                self.total
            ));
        }
        let addresses = |it: &ClientHost| {
            [std::slice::from_ref(&it.address), &it.other_addresses]
                .concat()
                .join("\n")
        };
        let size = |bytes: &str| bytes.parse().ok().map(format_size);
        let table = TableBuilder::new(&self.clients)
            // A line break in a name must not look like another row.
            .optional_column("Name", |it| it.name.as_deref().map(str::escape_debug))
            .column("Address", addresses)
            .optional_column("MAC Address", |it| it.mac.as_ref())
            .column("Interface", |it| &it.interface)
            .optional_column("VLAN", |it| it.vlan)
            .column("DHCP", |it| &it.assignment)
            .column("Sessions", |it| it.sessions)
            .column("Download", |it| format_bit_rate(it.download_bps))
            .column("Upload", |it| format_bit_rate(it.upload_bps))
            .optional_column("Downloaded", |it| size(&it.download_bytes))
            .optional_column("Uploaded", |it| size(&it.upload_bytes));
        table.render(options.rows) + &note_lines(&notes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_name_can_neither_control_the_terminal_nor_add_a_row() {
        let name = Some("a\n\u{1b}[2J\u{202e}b".to_owned());
        let clients = vec![ClientHost {
            name,
            ..ClientHost::default()
        }];
        let text = ClientsReply {
            clients,
            ..ClientsReply::default()
        }
        .render_body(ViewOptions::ALL_ROWS);
        assert!(text.contains(r"a\n\u{1b}[2J\u{202e}b"), "{text}");
        assert_eq!(text.lines().count(), 4);
    }
}
