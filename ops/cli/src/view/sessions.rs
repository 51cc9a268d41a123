//! Renders `show sessions`, one row per direction.

use proto::ops::{Flow, Session, SessionsReply};

use crate::args::RowLimit;
use crate::failure::Failure;
use crate::render::{TableBuilder, format_uptime, or_unknown, property_block};
use crate::view::{View, ViewOptions};

impl View for SessionsReply {
    /// Renders the session table. The row limit is ignored, because the node has already applied it to the sessions.
    fn render_body(&self, _: ViewOptions) -> String {
        let flows = self.sessions.iter().flat_map(|it| {
            let (forward, reverse) = (it.forward.as_ref(), it.reverse.as_ref());
            [(it, "fwd", forward), (it, "rev", reverse)]
        });
        let table = TableBuilder::new(flows)
            .column("Session Id", |(it, ..)| &it.id)
            .column("Dir", |(_, direction, _)| direction)
            .column("Service", |(it, ..)| &it.service)
            .column("Tenant", |(it, ..)| it.tenant.as_deref().unwrap_or(""))
            .optional_column("Dev Name", |(.., flow)| Some(&flow?.interface))
            .column("Proto", |(it, ..)| &it.protocol)
            .optional_column("Src IP", |(.., flow)| Some(&flow?.src_ip))
            .optional_column("Src Port", |(.., flow)| Some(flow?.src_port))
            .optional_column("Dest IP", |(.., flow)| Some(&flow?.dst_ip))
            .optional_column("Dest Port", |(.., flow)| Some(flow?.dst_port))
            .optional_column("NAT IP", |(.., flow)| flow?.nat_ip.as_ref())
            .optional_column("NAT Port", |(.., flow)| flow?.nat_port)
            .column("State", |(it, ..)| &it.state)
            .column("Timeout", |(it, ..)| format!("{} s", it.timeout_ms / 1_000))
            .column("Uptime", |(it, ..)| format_uptime(it.uptime_ms))
            .optional_column("Packets", |(.., flow)| Some(flow?.volume.as_ref()?.packets))
            .optional_column("Bytes", |(.., flow)| Some(&flow?.volume.as_ref()?.bytes));
        table.render(RowLimit::All) + &count_footer(self)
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
    // An SVR session's packets carry waypoint addresses, so show the original endpoints.
    let ends = |it: &Session| match (&it.peer, &it.forward) {
        (Some(peer), _) => (peer.source.clone(), peer.destination.clone()),
        (None, Some(it)) => (end(&it.src_ip, it.src_port), end(&it.dst_ip, it.dst_port)),
        (None, None) => (String::new(), String::new()),
    };
    let table = TableBuilder::new(&reply.sessions)
        .column("Bandwidth", |it| format_bit_rate(it.bits_per_second))
        .column("Source", |it| ends(it).0)
        .column("Destination", |it| ends(it).1)
        .column("Protocol", |it| &it.protocol)
        .column("Service", |it| &it.service)
        .column("Tenant", |it| it.tenant.as_deref().unwrap_or(""))
        .render(RowLimit::All);
    format!(
        "{table}{} of {} sessions match and carry traffic\n",
        reply.matched, reply.total
    )
}

/// Formats bits per second with an SI prefix: `640.0 kbit/s`.
pub(super) fn format_bit_rate(bits: u64) -> String {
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
        let why = format!("node {} has no session {id}: it may have ended", reply.node);
        return Err(Failure::command(why));
    }
    Ok(reply)
}

pub(crate) fn session_details(reply: &SessionsReply, _: ViewOptions) -> String {
    let one = |it: &Session| {
        let (owner, epoch) = (&it.owner_name, &it.epoch);
        let redundancy = match it.version {
            0 => "LOCAL".to_owned(),
            version if !owner.is_empty() => {
                format!("version {version} of node {owner}, epoch {epoch}")
            }
            version => format!("version {version} of member {}, epoch {epoch}", it.owner),
        };
        let left = it
            .expires_in_ms
            .map(|ms| format!(", {} s left", ms / 1_000));
        let timeout = format!("{} s{}", it.timeout_ms / 1_000, left.unwrap_or_default());
        let flow = |flow: Option<&Flow>| or_unknown(flow.map(format_flow));
        let peer = it.peer.as_ref();
        let lines = [
            ("Service Name", it.service.clone()),
            ("Source Tenant", or_unknown(it.tenant.as_ref())),
            ("Peer Name", or_unknown(peer.map(|peer| &peer.name))),
            ("Protocol", it.protocol.clone()),
            ("Session State", it.state.clone()),
            ("Redundancy State", redundancy),
            ("Uptime", format_uptime(it.uptime_ms)),
            ("Timeout", timeout),
            ("Forward Flow", flow(it.forward.as_ref())),
            ("Reverse Flow", flow(it.reverse.as_ref())),
        ];
        property_block(&format!("Session {}", it.id), &lines)
    };
    reply.sessions.iter().map(one).collect()
}

fn format_flow(it: &Flow) -> String {
    let nat = it.nat_ip.as_ref().zip(it.nat_port);
    let nat = nat.map(|(ip, port)| format!(", NAT {ip} port {port}"));
    let volume = it.volume.as_ref();
    let volume = volume.map(|it| format!(", {} packets, {} bytes", it.packets, it.bytes));
    format!(
        "on {} from {} port {} to {} port {}",
        it.interface, it.src_ip, it.src_port, it.dst_ip, it.dst_port
    ) + &nat.unwrap_or_default()
        + &volume.unwrap_or_default()
}

/// The footer of the session table, with the numbers of shown, matching and total sessions.
pub(super) fn count_footer(reply: &SessionsReply) -> String {
    let (shown, matched, total) = (reply.sessions.len(), reply.matched, reply.total);
    format!("{shown} of {matched} matching sessions are shown, {total} are in the table\n")
}
