//! Renders `show reachability`: the matrix, and the flows of each pair with partial access.

use proto::ops::{ReachabilityCell, ReachabilityReply};

use crate::render::{or_unknown, render_table};
use crate::view::{View, ViewOptions, note_lines};

impl View for ReachabilityReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let names = || self.networks.iter().map(|it| it.name.as_str());
        let titles: Vec<_> = std::iter::once("From \\ To").chain(names()).collect();
        let row = |cells: &[ReachabilityCell]| -> Vec<String> {
            let access = |name| {
                or_unknown(
                    cells
                        .iter()
                        .find(|it| it.destination == name)
                        .map(|it| &it.access),
                )
            };
            let source = cells.first().map(|it| it.source.clone());
            source.into_iter().chain(names().map(access)).collect()
        };
        let rows: Vec<_> = self
            .cells
            .chunk_by(|a, b| a.source == b.source)
            .map(row)
            .collect();
        let mut parts = vec![render_table(&titles, &rows, options.rows)];
        for cell in self.cells.iter().filter(|it| !it.allowed.is_empty()) {
            parts.push(format!("\nFrom {} to {}\n", cell.source, cell.destination));
            parts.extend(cell.allowed.iter().map(|it| format!("  allowed  {it}\n")));
            parts.extend(cell.denied.iter().map(|it| format!("  denied   {it}\n")));
        }
        parts.concat() + &note_lines(&self.notes)
    }
}
