//! Renders `show sessions`, one row per direction.

use proto::ops::{Flow, Session, SessionsReply};

use crate::args::Rows;
use crate::failure::Failure;
use crate::render::{Table, UNKNOWN, or_unknown, property_block, uptime};
use crate::view::{View, ViewOptions};

impl View for SessionsReply {
    /// Ignores the row limit: the node has already applied it, to sessions rather than rows.
    fn body(&self, _: ViewOptions) -> String {
        let lines = self.sessions.iter().flat_map(|session| {
            [
                flow_row(session, "fwd", session.forward.as_ref()),
                flow_row(session, "rev", session.reverse.as_ref()),
            ]
        });
        let titles = [
            "Session Id",
            "Dir",
            "Service",
            "Tenant",
            "Dev Name",
            "Proto",
            "Src IP",
            "Src Port",
            "Dest IP",
            "Dest Port",
            "NAT IP",
            "NAT Port",
            "State",
            "Timeout",
            "Uptime",
            "Packets",
            "Bytes",
        ];
        Table::with_rows(titles, lines).render(Rows::All) + &count_footer(self)
    }
}

pub(crate) fn top_sessions(reply: &SessionsReply, _: ViewOptions) -> String {
    let end = |ip: &str, port| {
        if ip.contains(':') {
            format!("[{ip}]:{port}")
        } else {
            format!("{ip}:{port}")
        }
    };
    let line = |it: &Session| {
        let ends = it
            .forward
            .as_ref()
            .map(|it| (end(&it.src_ip, it.src_port), end(&it.dst_ip, it.dst_port)));
        // An SVR session's packets carry waypoint addresses, so show the original endpoints.
        let (source, destination) = it
            .peer
            .as_ref()
            .map(|it| (it.source.clone(), it.destination.clone()))
            .or(ends)
            .unwrap_or_default();
        [
            bit_rate(it.bits_per_second),
            source,
            destination,
            it.protocol.clone(),
            it.service.clone(),
            it.tenant.clone().unwrap_or_default(),
        ]
    };
    let titles = [
        "Bandwidth",
        "Source",
        "Destination",
        "Protocol",
        "Service",
        "Tenant",
    ];
    let table = Table::with_rows(titles, reply.sessions.iter().map(line)).render(Rows::All);
    format!(
        "{table}{} of {} sessions match and carry traffic on node {}; a standby forwards none\n",
        reply.matched, reply.total, reply.node
    )
}

/// Formats bits per second with an SI prefix: `640.0 kbit/s`.
fn bit_rate(bits: u64) -> String {
    let units = [
        (1_000_000_000, "Gbit/s"),
        (1_000_000, "Mbit/s"),
        (1_000, "kbit/s"),
    ];
    match units.into_iter().find(|(unit, _)| bits >= *unit) {
        Some((unit, word)) => format!("{}.{} {word}", bits / unit, bits % unit * 10 / unit),
        None => format!("{bits} bit/s"),
    }
}

/// Returns `reply` if it contains a session, and otherwise an error that session `id` does not exist.
pub(crate) fn require_session(reply: SessionsReply, id: &str) -> Result<SessionsReply, Failure> {
    if reply.sessions.is_empty() {
        return Err(Failure::CommandFailed(format!(
            "node {} has no session {id}: it may have ended",
            reply.node
        )));
    }
    Ok(reply)
}

pub(crate) fn one_session(reply: &SessionsReply, _: ViewOptions) -> String {
    let one = |it: &Session| {
        let redundancy = match it.version {
            0 => "LOCAL".to_owned(),
            version if !it.owner_name.is_empty() => format!(
                "version {version} of node {}, epoch {}",
                it.owner_name, it.epoch
            ),
            version => format!(
                "version {version} of member {}, epoch {}",
                it.owner, it.epoch
            ),
        };
        let left = it
            .expires_in_ms
            .map(|ms| format!(", {} s left", ms / 1_000));
        let peer = it.peer.as_ref();
        let lines = [
            ("Service Name", it.service.clone()),
            ("Source Tenant", or_unknown(it.tenant.as_ref())),
            ("Peer Name", or_unknown(peer.map(|peer| &peer.name))),
            ("Protocol", it.protocol.clone()),
            ("Session State", it.state.clone()),
            ("Redundancy State", redundancy),
            ("Uptime", uptime(it.uptime_ms)),
            (
                "Timeout",
                format!("{} s{}", it.timeout_ms / 1_000, left.unwrap_or_default()),
            ),
            ("Forward Flow", or_unknown(it.forward.as_ref().map(flow))),
            ("Reverse Flow", or_unknown(it.reverse.as_ref().map(flow))),
        ];
        property_block(&format!("Session {}", it.id), &lines)
    };
    reply.sessions.iter().map(one).collect()
}

fn flow(it: &Flow) -> String {
    let nat = it.nat_ip.as_ref().zip(it.nat_port);
    let nat = nat.map(|(ip, port)| format!(", NAT {ip} port {port}"));
    let volume = it
        .volume
        .as_ref()
        .map(|it| format!(", {} packets, {} bytes", it.packets, it.bytes));
    let Flow {
        interface,
        src_ip,
        src_port,
        dst_ip,
        dst_port,
        ..
    } = it;
    format!(
        "on {interface} from {src_ip} port {src_port} to {dst_ip} port {dst_port}{}{}",
        nat.unwrap_or_default(),
        volume.unwrap_or_default()
    )
}

/// The footer of the session table, with the numbers of shown, matching and total sessions.
pub(super) fn count_footer(reply: &SessionsReply) -> String {
    let (shown, matched, total) = (reply.sessions.len(), reply.matched, reply.total);
    format!("{shown} of {matched} matching sessions are shown, {total} are in the table\n")
}

fn flow_row(session: &Session, direction: &str, flow: Option<&Flow>) -> [String; 17] {
    let text = |value: fn(&Flow) -> String| flow.map_or_else(|| UNKNOWN.to_owned(), value);
    let volume = flow.and_then(|flow| flow.volume.as_ref());
    [
        session.id.clone(),
        direction.to_owned(),
        session.service.clone(),
        session.tenant.clone().unwrap_or_default(),
        text(|flow| flow.interface.clone()),
        session.protocol.clone(),
        text(|flow| flow.src_ip.clone()),
        text(|flow| flow.src_port.to_string()),
        text(|flow| flow.dst_ip.clone()),
        text(|flow| flow.dst_port.to_string()),
        text(|flow| or_unknown(flow.nat_ip.as_ref())),
        text(|flow| or_unknown(flow.nat_port)),
        session.state.clone(),
        format!("{} s", session.timeout_ms / 1_000),
        uptime(session.uptime_ms),
        or_unknown(volume.map(|volume| volume.packets)),
        or_unknown(volume.map(|volume| &volume.bytes)),
    ]
}
