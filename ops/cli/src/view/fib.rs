//! Renders `show fib` and `show rib`.

use proto::ops::{FibReply, RibReply, Route};

use crate::args::RowLimit;
use crate::render::{TableBuilder, format_timestamp};
use crate::view::{View, ViewOptions};

impl View for FibReply {
    fn render_body(&self, _: ViewOptions) -> String {
        match (&self.address, self.routes.as_slice()) {
            (Some(address), []) => format!("No route to {address}.\n"),
            (Some(_), routes) => routes_table(routes),
            (None, routes) => {
                let shown = routes.chunk_by(|one, next| one.prefix == next.prefix);
                routes_table(routes) + &truncation_note(shown.count(), self.total)
            }
        }
    }
}

impl View for RibReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let is_one = |one: &Route, next: &Route| {
            (&one.prefix, &one.origin, one.distance) == (&next.prefix, &next.origin, next.distance)
        };
        let shown = self.routes.chunk_by(is_one).count();
        routes_table(&self.routes)
            + &truncation_note(shown, self.total)
            + routing_on_peer_note(self)
    }
}

pub(crate) fn rib_summary(reply: &RibReply, options: ViewOptions) -> String {
    let table = TableBuilder::new(&reply.sources)
        .column("Route Source", |it| &it.origin)
        .column("Routes", |it| it.routes)
        .column("FIB", |it| it.in_fib)
        .column("Stale", |it| it.stale);
    table.render(options.rows) + routing_on_peer_note(reply)
}

const fn routing_on_peer_note(reply: &RibReply) -> &'static str {
    if reply.is_elsewhere {
        "The routing stack runs on the active node; 'tandem show fib' shows this node's copy of the learnt routes.\n"
    } else {
        ""
    }
}

/// Formats all of `routes` as a table; the node has already applied the row limit.
fn routes_table(routes: &[Route]) -> String {
    let via = |it: &Route| match it.weight {
        0 | 1 => it.via.clone(),
        weight => format!("{} (weight {weight})", it.via),
    };
    TableBuilder::new(routes)
        .column("Prefix", |it| &it.prefix)
        .column("Via", via)
        .optional_column("Interface", |it| it.interface.as_ref())
        .column("Origin", |it| &it.origin)
        .column("Distance", |it| it.distance)
        .optional_column("Learnt", |it| it.since_unix_ms.map(format_timestamp))
        .column("State", |it| &it.state)
        .render(RowLimit::All)
}

fn truncation_note(shown: usize, total: u64) -> String {
    if shown as u64 >= total {
        return String::new();
    }
    format!(
        "{shown} of {total} routes are shown: use --rows for more, or 'tandem show fib lookup ADDRESS'\n"
    )
}
