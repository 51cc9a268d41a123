//! Renders `show igmp`, `show pim` and `show mroute`.

use proto::ops::MulticastReply;

use crate::render::Columns;
use crate::view::ViewOptions;

pub(crate) fn igmp(reply: &MulticastReply, options: ViewOptions) -> String {
    let interfaces = Columns::of(&reply.interfaces)
        .column("Interface", |it| &it.interface)
        .column("Protocol", |it| &it.protocol)
        .column("Role", |it| &it.role)
        .column("Querier", |it| it.querier().to_owned());
    let memberships = Columns::of(&reply.memberships)
        .column("Interface", |it| &it.interface)
        .column("Group", |it| &it.group)
        .column("Source", |it| it.source.as_deref().unwrap_or("*"))
        .column("Reporter", |it| &it.reporter)
        .column("Expires In", |it| format!("{} s", it.expires_in_s));
    [
        table("IGMP or MLD interfaces", &interfaces, options),
        table("memberships", &memberships, options),
    ]
    .join("\n")
}

pub(crate) fn pim(reply: &MulticastReply, options: ViewOptions) -> String {
    let neighbors = Columns::of(&reply.pim_neighbors)
        .column("Interface", |it| &it.interface)
        .column("Neighbor", |it| &it.address)
        .column("State", |it| state(it.stale));
    let points = Columns::of(&reply.rendezvous_points)
        .column("Groups", |it| &it.groups)
        .column("Rendezvous Point", |it| &it.address);
    [
        format!("PIM state: {}\n", reply.pim_state),
        table("neighbors", &neighbors, options),
        table("static rendezvous points", &points, options),
    ]
    .join("\n")
}

pub(crate) fn mroute(reply: &MulticastReply, options: ViewOptions) -> String {
    let routes = Columns::of(&reply.routes)
        .column("Source", |it| it.source.as_deref().unwrap_or("*"))
        .column("Group", |it| &it.group)
        .column("Service", |it| it.service().to_owned())
        .column("Incoming", |it| it.incoming.as_deref().unwrap_or("*"))
        .column("Outgoing", |it| it.outgoing.join(", "))
        .column("Packets", |it| it.packets)
        .column("State", |it| state(it.stale));
    table("multicast routes", &routes, options)
}

const fn state(is_stale: bool) -> &'static str {
    if is_stale { "stale" } else { "current" }
}

fn table<T: Copy>(subject: &str, columns: &Columns<T>, options: ViewOptions) -> String {
    if columns.is_empty() {
        return format!("No {subject}.\n");
    }
    columns.render(options.rows)
}
