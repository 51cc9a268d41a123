//! Renders `show version`.

use proto::ops::VersionReply;

use crate::render::{Table, format_uptime};
use crate::view::{View, ViewOptions};

impl View for VersionReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let row = [
            self.router.clone(),
            self.node.clone(),
            self.version.clone(),
            format_uptime(self.uptime_ms),
        ];
        Table::with_rows(["Router", "Node", "Version", "Uptime"], [row]).render(options.rows)
    }
}
