//! Renders `show time`, `show notifications`, `show dynamic-dns` and `show backup`.

use proto::ops::RemoteServersReply;

use crate::render::{TableBuilder, format_timestamp, or_unknown};
use crate::view::{View, ViewOptions, note_lines};

impl View for RemoteServersReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let errors = self
            .servers
            .iter()
            .filter_map(|it| Some(format!("{}: {}", it.name, it.error.as_ref()?)));
        let notes = note_lines(&errors.chain(self.notes.iter().cloned()).collect::<Vec<_>>());
        if self.servers.is_empty() {
            return notes;
        }
        let table = TableBuilder::new(&self.servers)
            .column("Name", |it| &it.name)
            .column("State", |it| &it.state)
            .column("Last success (UTC)", |it| {
                or_unknown(it.last_success_unix_ms.map(format_timestamp))
            })
            .column("Detail", |it| &it.detail)
            .render(options.rows);
        table + &notes
    }
}
