//! Renders `show drops`: dropped packets by reason.

use core::fmt::Write as _;

use proto::ops::{Drop as DropLine, DropsReply};

use crate::render::Table;
use crate::view::{View, ViewOptions};

impl View for DropsReply {
    fn body(&self, look: ViewOptions) -> String {
        let listed: Vec<_> = self
            .drops
            .iter()
            .filter(|line| look.detailed || line.count > 0)
            .collect();
        let row = |line: &&DropLine| {
            [
                line.reason.clone(),
                line.count.to_string(),
                line.help.clone(),
            ]
        };
        let rows = listed.iter().map(row);
        let mut text = Table::with_rows(["Reason", "Count", "Meaning"], rows).render(look.rows);
        let idle = self.drops.len() - listed.len();
        if idle > 0 {
            let _infallible = writeln!(
                text,
                "{idle} of {} reasons have no drops: use --all to list them",
                self.drops.len()
            );
        }
        text
    }
}
