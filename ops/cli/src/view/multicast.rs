//! Renders `show igmp`, `show pim` and `show mroute`.

use proto::ops::MulticastReply;

use crate::render::TableBuilder;
use crate::view::ViewOptions;

pub(crate) fn igmp_tables(reply: &MulticastReply, options: ViewOptions) -> String {
    let interfaces = TableBuilder::new(&reply.interfaces)
        .column("Interface", |it| &it.interface)
        .column("Protocol", |it| &it.protocol)
        .column("Role", |it| &it.role)
        .column("Querier", |it| it.querier().to_owned());
    let memberships = TableBuilder::new(&reply.memberships)
        .column("Interface", |it| &it.interface)
        .column("Group", |it| &it.group)
        .column("Source", |it| it.source.as_deref().unwrap_or("*"))
        .column("Reporter", |it| &it.reporter)
        .column("Expires In", |it| format!("{} s", it.expires_in_s));
    let interfaces = table_or_notice("IGMP or MLD interfaces", &interfaces, options);
    interfaces + "\n" + &table_or_notice("memberships", &memberships, options)
}

pub(crate) fn pim_tables(reply: &MulticastReply, options: ViewOptions) -> String {
    let neighbors = TableBuilder::new(&reply.pim_neighbors)
        .column("Interface", |it| &it.interface)
        .column("Neighbor", |it| &it.address)
        .column("State", |it| staleness_label(it.stale));
    let points = TableBuilder::new(&reply.rendezvous_points)
        .column("Groups", |it| &it.groups)
        .column("Rendezvous Point", |it| &it.address);
    let neighbors = table_or_notice("neighbors", &neighbors, options);
    let points = table_or_notice("static rendezvous points", &points, options);
    format!("PIM state: {}\n\n{neighbors}\n{points}", reply.pim_state)
}

pub(crate) fn mroute_table(reply: &MulticastReply, options: ViewOptions) -> String {
    let routes = TableBuilder::new(&reply.routes)
        .column("Source", |it| it.source.as_deref().unwrap_or("*"))
        .column("Group", |it| &it.group)
        .column("Service", |it| it.service().to_owned())
        .column("Incoming", |it| it.incoming.as_deref().unwrap_or("*"))
        .column("Outgoing", |it| it.outgoing.join(", "))
        .column("Packets", |it| it.packets)
        .column("State", |it| staleness_label(it.stale));
    table_or_notice("multicast routes", &routes, options)
}

const fn staleness_label(is_stale: bool) -> &'static str {
    if is_stale { "stale" } else { "current" }
}

fn table_or_notice<T: Copy>(what: &str, table: &TableBuilder<T>, options: ViewOptions) -> String {
    if table.is_empty() {
        return format!("No {what}.\n");
    }
    table.render(options.rows)
}
