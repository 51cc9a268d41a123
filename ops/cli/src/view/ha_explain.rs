//! Renders `show ha explain`: the predicted effect of each failure.

use proto::ops::HaExplainReply;

use crate::args::{ExplainArgs, FailureKind};
use crate::failure::Failure;
use crate::render::TableBuilder;
use crate::view::request::failed_checks_text;
use crate::view::{View, ViewOptions};

impl View for HaExplainReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let table = TableBuilder::new(&self.consequences)
            .column("Failure", |it| match &it.group {
                Some(group) => format!("{} {}, for {group}", it.kind, it.name),
                None => format!("{} {}", it.kind, it.name),
            })
            .column("Effect", |it| &it.effect)
            .column("Estimated outage", |it| match it.gap_ms {
                Some(0) => "none".to_owned(),
                Some(ms) => format!("{ms} ms"),
                None => "until repaired".to_owned(),
            })
            .column("Max sessions lost", |it| {
                it.sessions_lost
                    .map_or_else(|| "unknown".to_owned(), |lost| lost.to_string())
            });
        table.render(options.rows) + &failed_checks_text(&self.checks)
    }
}

/// Keeps only the consequences of the failure that `args` selects. If the name matches none, the error lists the valid
/// names.
pub(crate) fn filter_by_what_if_failure(
    mut reply: HaExplainReply,
    args: &ExplainArgs,
) -> Result<HaExplainReply, Failure> {
    let Some(event) = args.event else {
        return Ok(reply);
    };
    let kinds = match event {
        FailureKind::NodeDown => ["active-node", "standby-node"],
        FailureKind::Link => ["interface", "ha-link"],
    };
    let all = &mut reply.consequences;
    all.retain(|it| kinds.contains(&it.kind.as_str()));
    let Some(name) = &args.name else {
        return Ok(reply);
    };
    let names = all.iter().map(|it| it.name.as_str());
    let known = names.collect::<Vec<_>>().join(", ");
    all.retain(|it| it.name == *name);
    if all.is_empty() {
        let name = name.clone();
        return Err(Failure::UnknownFailureTarget { name, known });
    }
    Ok(reply)
}
