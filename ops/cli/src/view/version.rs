//! Renders `show version`.

use proto::ops::VersionReply;

use crate::render::{Table, uptime};
use crate::view::{View, ViewOptions};

impl View for VersionReply {
    fn body(&self, options: ViewOptions) -> String {
        let row = [
            self.router.clone(),
            self.node.clone(),
            self.version.clone(),
            uptime(self.uptime_ms),
        ];
        Table::with_rows(["Router", "Node", "Version", "Uptime"], [row]).render(options.rows)
    }
}
