//! Renders `show faults`.

use proto::ops::FaultsReply;

use crate::view::{View, ViewOptions};

impl View for FaultsReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let faults = self.faults.iter().zip(1..).map(|(it, number)| {
            format!(
                "{number:>2}. {}: {}\n    next: {}\n",
                it.kind, it.found, it.next_step
            )
        });
        let none = self.faults.is_empty().then(|| "No fault was found. 'trace' explains a single flow, and 'show ha' checks the pair.\n".to_owned());
        let notes = self.notes.iter().map(|it| format!("{it}\n"));
        faults.chain(none).chain(notes).collect()
    }
}
