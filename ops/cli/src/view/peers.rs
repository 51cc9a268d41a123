//! Renders `show peers` and `show sessions recovery`: SVR peer paths and their sessions.

use proto::ops::{PathQuality, PeerPath, PeersReply, Session, SessionsReply};

use crate::args::Rows;
use crate::render::{Table, micros, or_unknown, uptime};
use crate::view::sessions::count_footer;
use crate::view::{View, ViewOptions};

impl View for PeersReply {
    fn body(&self, look: ViewOptions) -> String {
        if self.paths.is_empty() {
            return "This node has no peers: none of its network-interfaces has an adjacency.\n"
                .to_owned();
        }
        let row = |path: &PeerPath| {
            let measured = |text: fn(PathQuality) -> String| or_unknown(path.quality.map(text));
            [
                path.peer.clone(),
                path.interface.clone(),
                path.destination.clone(),
                path.status.clone(),
                uptime(path.status_ms),
                or_unknown(path.vector.as_ref()),
                measured(|it| micros(it.latency_us)),
                measured(|it| micros(it.jitter_us)),
                measured(|it| format!("{} %", it.loss_percent)),
                measured(|it| format!("{:.2}", it.mos)),
                or_unknown(path.seen_as.as_ref()),
            ]
        };
        let titles = [
            "Peer",
            "Network Interface",
            "Destination",
            "Status",
            "Duration",
            "Vector",
            "Latency",
            "Jitter",
            "Loss",
            "MOS",
            "Seen As",
        ];
        Table::with_rows(titles, self.paths.iter().map(row)).render(look.rows)
    }
}

pub(crate) fn recovery(reply: &SessionsReply, _: ViewOptions) -> String {
    let row = |session: &Session| {
        let peer = session.peer.clone()?;
        Some([
            peer.uuid,
            peer.name,
            peer.end,
            session.protocol.clone(),
            peer.source,
            peer.destination,
            peer.waypoint,
            peer.peer_waypoint,
            peer.moves.to_string(),
            or_unknown(Some(peer.state).filter(|state| !state.is_empty())),
            peer.encryption,
        ])
    };
    let titles = [
        "UUID",
        "Peer",
        "End",
        "Proto",
        "Source",
        "Destination",
        "Waypoint",
        "Peer Waypoint",
        "Moves",
        "Recovery",
        "Encryption",
    ];
    let rows = reply.sessions.iter().filter_map(row);
    Table::with_rows(titles, rows).render(Rows::All) + &count_footer(reply)
}
