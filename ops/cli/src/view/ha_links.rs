//! Renders `show ha links`.

use proto::ops::HaLinksReply;

use crate::render::TableBuilder;
use crate::view::{View, ViewOptions};

impl View for HaLinksReply {
    fn render_body(&self, options: ViewOptions) -> String {
        TableBuilder::new(&self.links)
            .column("Link", |it| &it.name)
            .column("Local", |it| &it.local)
            .column("Remote", |it| &it.remote)
            .column("State", |it| &it.state)
            .optional_column("RTT", |it| it.rtt_us.map(|rtt| format!("{rtt} us")))
            .column("Loss", |it| format!("{:.1} %", it.loss_percent))
            .column("Sent", |it| it.sent)
            .column("Send errors", |it| it.send_errors)
            .column("Received", |it| it.heard)
            .column("Lost", |it| it.lost)
            .column("Invalid", |it| it.undecoded)
            .render(options.rows)
    }
}
