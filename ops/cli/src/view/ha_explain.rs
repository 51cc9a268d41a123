//! Renders `show ha explain`: the predicted effect of each failure.

use proto::ops::{HaConsequence, HaExplainReply};

use crate::args::{Event, ExplainArgs};
use crate::failure::Failure;
use crate::render::Table;
use crate::view::request::complaints;
use crate::view::{View, ViewOptions};

impl View for HaExplainReply {
    fn body(&self, look: ViewOptions) -> String {
        let row = |told: &HaConsequence| {
            let gap = match told.gap_ms {
                Some(0) => "none".to_owned(),
                Some(ms) => format!("{ms} ms"),
                None => "until repaired".to_owned(),
            };
            [
                match &told.group {
                    Some(group) => format!("{} {}, for {group}", told.kind, told.name),
                    None => format!("{} {}", told.kind, told.name),
                },
                told.effect.clone(),
                gap,
                told.sessions_lost
                    .map_or_else(|| "unknown".to_owned(), |lost| lost.to_string()),
            ]
        };
        let titles = ["Failure", "Effect", "Estimated outage", "Max sessions lost"];
        let table = Table::with_rows(titles, self.consequences.iter().map(row));
        table.render(look.rows) + &complaints(&self.checks)
    }
}

/// Of `reply` what the operator asks about; an error names what there is, if that is not.
pub(crate) fn explained(
    mut reply: HaExplainReply,
    asked: &ExplainArgs,
) -> Result<HaExplainReply, Failure> {
    let Some(event) = asked.event else {
        return Ok(reply);
    };
    let kinds = match event {
        Event::NodeDown => ["active-node", "standby-node"],
        Event::Link => ["interface", "ha-link"],
    };
    reply
        .consequences
        .retain(|told| kinds.contains(&told.kind.as_str()));
    let Some(name) = &asked.name else {
        return Ok(reply);
    };
    let names = reply.consequences.iter().map(|told| told.name.as_str());
    let known = names.collect::<Vec<_>>().join(", ");
    reply.consequences.retain(|told| told.name == *name);
    if reply.consequences.is_empty() {
        return Err(Failure::NothingToFail {
            name: name.clone(),
            known,
        });
    }
    Ok(reply)
}
