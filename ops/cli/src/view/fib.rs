//! Renders `show fib` and `show rib`.

use proto::ops::{FibReply, RibReply, Route, RouteSource};

use crate::args::Rows;
use crate::render::{Table, format_timestamp, or_unknown};
use crate::view::{View, ViewOptions};

impl View for FibReply {
    fn body(&self, _: ViewOptions) -> String {
        match (&self.address, self.routes.as_slice()) {
            (Some(address), []) => format!("No route to {address}.\n"),
            (Some(_), routes) => table(routes),
            (None, routes) => {
                let shown = routes.chunk_by(|one, next| one.prefix == next.prefix);
                table(routes) + &truncation_note(shown.count(), self.total)
            }
        }
    }
}

impl View for RibReply {
    fn body(&self, _: ViewOptions) -> String {
        let is_one = |one: &Route, next: &Route| {
            (&one.prefix, &one.origin, one.distance) == (&next.prefix, &next.origin, next.distance)
        };
        let shown = self.routes.chunk_by(is_one).count();
        table(&self.routes) + &truncation_note(shown, self.total) + remote_stack_note(self)
    }
}

/// `show rib summary`.
pub(crate) fn rib_summary(reply: &RibReply, options: ViewOptions) -> String {
    let row = |source: &RouteSource| {
        let [routes, in_fib, stale] =
            [source.routes, source.in_fib, source.stale].map(|it| it.to_string());
        [source.origin.clone(), routes, in_fib, stale]
    };
    let titles = ["Route Source", "Routes", "FIB", "Stale"];
    Table::with_rows(titles, reply.sources.iter().map(row)).render(options.rows)
        + remote_stack_note(reply)
}

const fn remote_stack_note(reply: &RibReply) -> &'static str {
    if reply.is_elsewhere {
        "The routing stack runs on the active node; 'tandem show fib' shows this node's copy of the learnt routes.\n"
    } else {
        ""
    }
}

/// Formats all of `routes`; the node has already applied the row limit.
fn table(routes: &[Route]) -> String {
    let row = |route: &Route| {
        let weight = if route.weight > 1 {
            format!(" (weight {})", route.weight)
        } else {
            String::new()
        };
        [
            route.prefix.clone(),
            format!("{}{weight}", route.via),
            or_unknown(route.interface.as_ref()),
            route.origin.clone(),
            route.distance.to_string(),
            or_unknown(route.since_unix_ms.map(format_timestamp)),
            route.state.clone(),
        ]
    };
    let titles = [
        "Prefix",
        "Via",
        "Interface",
        "Origin",
        "Distance",
        "Learnt",
        "State",
    ];
    Table::with_rows(titles, routes.iter().map(row)).render(Rows::All)
}

fn truncation_note(shown: usize, total: u64) -> String {
    if shown as u64 >= total {
        return String::new();
    }
    format!(
        "{shown} of {total} routes are shown: use --rows for more, or 'tandem show fib lookup ADDRESS'\n"
    )
}
