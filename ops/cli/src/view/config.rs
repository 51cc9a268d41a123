//! Renders `show config`. Standard output carries only the loadable configuration text.

use core::fmt::Write as _;

use proto::ops::ConfigReply;

use crate::render::format_date;
use crate::view::{View, ViewOptions};

impl View for ConfigReply {
    const LOADABLE: bool = true;

    fn stderr_notes(&self) -> String {
        let at = self.at_unix_ms.map(format_date).unwrap_or_default();
        if let Some(name) = &self.candidate {
            return format!(
                "Candidate {name}: originally revision {}, committed by {} {at}. It is not applied\n",
                self.revision, self.author
            );
        }
        let mut lines = format!(
            "Configuration {}, committed by {} {at}\n",
            self.revision, self.author
        );
        if self.committed_revision > self.revision {
            let _infallible = writeln!(
                lines,
                "Configuration {} is committed but not yet applied on this node: see 'tandem show alarms' and the node's log",
                self.committed_revision
            );
        }
        lines
    }

    fn render_body(&self, _: ViewOptions) -> String {
        let end = if self.text.ends_with('\n') || self.text.is_empty() {
            ""
        } else {
            "\n"
        };
        format!("{}{end}", self.text)
    }
}

pub(crate) fn config_version(reply: &ConfigReply, _: ViewOptions) -> String {
    reply.stderr_notes()
}
