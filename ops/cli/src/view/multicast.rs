//! Renders `show igmp`, `show pim` and `show mroute`.

use proto::ops::MulticastReply;

use crate::render::Table;
use crate::view::ViewOptions;

pub(crate) fn igmp(reply: &MulticastReply, options: ViewOptions) -> String {
    let interfaces = reply
        .interfaces
        .iter()
        .map(|it| [it.interface.as_str(), &it.protocol, &it.role, it.querier()].map(str::to_owned));
    let memberships = reply.memberships.iter().map(|it| {
        [
            it.interface.as_str(),
            &it.group,
            it.source.as_deref().unwrap_or("*"),
            &it.reporter,
            &format!("{} s", it.expires_in_s),
        ]
        .map(str::to_owned)
    });
    [
        table(
            "IGMP or MLD interfaces",
            ["Interface", "Protocol", "Role", "Querier"],
            interfaces,
            options,
        ),
        table(
            "memberships",
            ["Interface", "Group", "Source", "Reporter", "Expires In"],
            memberships,
            options,
        ),
    ]
    .join("\n")
}

pub(crate) fn pim(reply: &MulticastReply, options: ViewOptions) -> String {
    let neighbors = reply
        .pim_neighbors
        .iter()
        .map(|it| [it.interface.as_str(), &it.address, state(it.stale)].map(str::to_owned));
    let points = reply
        .rendezvous_points
        .iter()
        .map(|it| [it.groups.clone(), it.address.clone()]);
    [
        format!("PIM state: {}\n", reply.pim_state),
        table(
            "neighbors",
            ["Interface", "Neighbor", "State"],
            neighbors,
            options,
        ),
        table(
            "static rendezvous points",
            ["Groups", "Rendezvous Point"],
            points,
            options,
        ),
    ]
    .join("\n")
}

pub(crate) fn mroute(reply: &MulticastReply, options: ViewOptions) -> String {
    let routes = reply.routes.iter().map(|it| {
        [
            it.source.as_deref().unwrap_or("*"),
            &it.group,
            it.service(),
            it.incoming.as_deref().unwrap_or("*"),
            &it.outgoing.join(", "),
            &it.packets.to_string(),
            state(it.stale),
        ]
        .map(str::to_owned)
    });
    table(
        "multicast routes",
        [
            "Source", "Group", "Service", "Incoming", "Outgoing", "Packets", "State",
        ],
        routes,
        options,
    )
}

const fn state(is_stale: bool) -> &'static str {
    if is_stale { "stale" } else { "current" }
}

fn table<const N: usize>(
    subject: &str,
    titles: [&'static str; N],
    rows: impl ExactSizeIterator<Item = [String; N]>,
    options: ViewOptions,
) -> String {
    if rows.len() == 0 {
        return format!("No {subject}.\n");
    }
    Table::with_rows(titles, rows).render(options.rows)
}
