//! Renders `show peers` and `show sessions recovery`: SVR peer paths and their sessions.

use proto::ops::{PeersReply, SessionsReply};

use crate::args::RowLimit;
use crate::render::{TableBuilder, format_micros, format_uptime};
use crate::view::sessions::count_footer;
use crate::view::{View, ViewOptions};

impl View for PeersReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let authentication = super::peer_keys::authentication_section(self, options);
        if self.paths.is_empty() {
            return format!(
                "This node has no peers: none of its network-interfaces has an adjacency.\n{authentication}"
            );
        }
        TableBuilder::new(&self.paths)
            .column("Peer", |it| &it.peer)
            .column("Network Interface", |it| &it.interface)
            .column("Destination", |it| &it.destination)
            .column("Status", |it| &it.status)
            .column("Duration", |it| format_uptime(it.status_ms))
            .optional_column("Vector", |it| it.vector.as_ref())
            .optional_column("Latency", |it| Some(format_micros(it.quality?.latency_us)))
            .optional_column("Jitter", |it| Some(format_micros(it.quality?.jitter_us)))
            .optional_column("Loss", |it| Some(format!("{} %", it.quality?.loss_percent)))
            .optional_column("MTU", |it| it.mtu)
            .optional_column("MOS", |it| Some(format!("{:.2}", it.quality?.mos)))
            .optional_column("Seen As", |it| it.seen_as.as_ref())
            .optional_column("Peer Interface", |it| it.peer_interface.as_ref())
            .render(options.rows)
            + &authentication
    }
}

pub(crate) fn svr_session_recovery_table(reply: &SessionsReply, _: ViewOptions) -> String {
    let sessions = reply.sessions.iter();
    let table = TableBuilder::new(sessions.filter_map(|it| Some((it, it.peer.as_ref()?))))
        .column("UUID", |(_, peer)| &peer.uuid)
        .column("Peer", |(_, peer)| &peer.name)
        .column("End", |(_, peer)| &peer.end)
        .column("Proto", |(session, _)| &session.protocol)
        .column("Source", |(_, peer)| &peer.source)
        .column("Destination", |(_, peer)| &peer.destination)
        .column("Waypoint", |(_, peer)| &peer.waypoint)
        .column("Peer Waypoint", |(_, peer)| &peer.peer_waypoint)
        .column("Moves", |(_, peer)| peer.moves)
        .optional_column("Recovery", |(_, peer)| {
            (!peer.state.is_empty()).then_some(&peer.state)
        })
        .column("Encryption", |(_, peer)| &peer.encryption);
    table.render(RowLimit::All) + &count_footer(reply)
}
