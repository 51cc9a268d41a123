//! Reads the security associations (SAs) that charon lists.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use super::vici::Message;
use crate::{DownReason, PeerStatus};

const MAX_DESCRIBED_CHILDREN: usize = 4;

/// An IKE SA of the tunnel.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct IkeSa {
    /// charon numbers its SAs in the order of their creation.
    pub(super) id: u32,
    pub(super) phase: Phase,
    pub(super) local: IpAddr,
    pub(super) remote: SocketAddr,
    pub(super) algorithms: String,
    pub(super) children: Vec<ChildSa>,
    /// The peer's login name, or the common name or other identity of its certificate, in lower case.
    pub(super) user: String,
    pub(super) has_used_eap: bool,
    /// The addresses that a server has assigned to the peer.
    pub(super) assigned_addresses: Vec<IpAddr>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Phase {
    /// The router has sent `IKE_SA_INIT`.
    Unanswered,
    /// The router has sent `IKE_AUTH`.
    Authenticating,
    /// The peer's handshake is incomplete.
    Responding,
    Established,
    /// The SA has been rekeyed, or is being deleted.
    Closing,
}

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct ChildSa {
    pub(super) id: u32,
    /// The name of its configuration.
    pub(super) name: String,
    pub(super) is_installed: bool,
    pub(super) is_in_udp: bool,
    pub(super) algorithms: String,
    pub(super) received_bytes: u64,
    pub(super) sent_bytes: u64,
    pub(super) local_selectors: Vec<String>,
    pub(super) remote_selectors: Vec<String>,
}

impl IkeSa {
    /// Reads a `list-sa` event. Returns `None` if the SA has no connection or addresses yet.
    pub fn parse(event: &Message) -> Option<Self> {
        let sa = event.sections().next()?;
        let phase = match sa.text("state")? {
            "ESTABLISHED" | "REKEYING" => Phase::Established,
            "CREATED" | "CONNECTING" => match (sa.text("initiator"), sa.text("encr-alg")) {
                (None, _) => Phase::Responding,
                (Some(_), None) => Phase::Unanswered,
                (Some(_), Some(_)) => Phase::Authenticating,
            },
            _ => Phase::Closing,
        };
        let children = sa
            .section("child-sas")
            .into_iter()
            .flat_map(Message::sections);
        Some(Self {
            id: sa.parsed("uniqueid")?,
            phase,
            local: sa.parsed("local-host")?,
            remote: SocketAddr::new(sa.parsed("remote-host")?, sa.parsed("remote-port")?),
            algorithms: algorithms(sa),
            children: children.filter_map(ChildSa::parse).collect(),
            user: sa
                .text("remote-eap-id")
                .or_else(|| sa.text("remote-id").map(common_name))
                .unwrap_or_default()
                .to_ascii_lowercase(),
            has_used_eap: sa.text("remote-eap-id").is_some(),
            assigned_addresses: sa
                .list("remote-vips")
                .iter()
                .flat_map(|it| it.parse())
                .collect(),
        })
    }

    pub(super) fn installed_children(&self) -> impl Iterator<Item = &ChildSa> {
        self.children.iter().filter(|it| it.is_installed)
    }

    pub(super) fn carries_traffic(&self) -> bool {
        self.phase == Phase::Established && self.installed_children().next().is_some()
    }

    /// The algorithms, and the traffic selectors unless they include all traffic.
    pub fn describe(&self) -> String {
        let mut parts = vec![format!("IKE {}", self.algorithms)];
        if let Some(child) = self.installed_children().max_by_key(|it| it.id) {
            let protocol = if child.is_in_udp { "ESP in UDP" } else { "ESP" };
            parts.push(format!("{protocol} {}", child.algorithms));
        }
        for child in self.installed_children().take(MAX_DESCRIBED_CHILDREN) {
            let (local, remote) = (
                child.local_selectors.join(" "),
                child.remote_selectors.join(" "),
            );
            if local != "0.0.0.0/0 ::/0" || remote != local {
                parts.push(format!("between {local} and {remote}"));
            }
        }
        parts.dedup();
        parts.join(", ")
    }
}

impl ChildSa {
    fn parse(sa: &Message) -> Option<Self> {
        Some(Self {
            id: sa.parsed("uniqueid")?,
            name: sa.parsed("name").unwrap_or_default(),
            is_installed: matches!(sa.text("state")?, "INSTALLED" | "UPDATING" | "REKEYING"),
            is_in_udp: sa.text("encap").is_some(),
            algorithms: algorithms(sa),
            received_bytes: sa.parsed("bytes-in").unwrap_or(0),
            sent_bytes: sa.parsed("bytes-out").unwrap_or(0),
            local_selectors: sa.list("local-ts"),
            remote_selectors: sa.list("remote-ts"),
        })
    }
}

/// The last common name of a distinguished name, or else all of `identity`.
fn common_name(identity: &str) -> &str {
    identity
        .rsplit(", ")
        .find_map(|it| it.strip_prefix("CN="))
        .unwrap_or(identity)
}

fn algorithms(sa: &Message) -> String {
    let join = |names: &[&str], separator| {
        let values: Vec<_> = names.iter().filter_map(|it| sa.text(it)).collect();
        values.join(separator)
    };
    let cipher = join(&["encr-alg", "encr-keysize"], "-");
    let others = join(&["integ-alg", "prf-alg", "dh-group"], "/");
    if others.is_empty() {
        cipher
    } else {
        format!("{cipher}/{others}")
    }
}

/// The traffic and the last handshake of a tunnel, across all its SAs.
#[derive(Debug, Default)]
pub(super) struct Totals {
    pub(super) received_bytes: u64,
    pub(super) sent_bytes: u64,
    pub(super) last_handshake_unix_ms: Option<u64>,
    /// The received and sent bytes of each child SA that are included in the totals.
    counted: BTreeMap<u32, (u64, u64)>,
    /// The highest IDs of an IKE SA and a child SA that have carried traffic.
    newest: (u32, u32),
}

impl Totals {
    pub(super) fn update(&mut self, sas: &[IkeSa], unix_ms: u64) {
        let before = std::mem::take(&mut self.counted);
        for child in sas.iter().flat_map(|it| &it.children) {
            let old = before.get(&child.id).copied().unwrap_or_default();
            // An SA that is being deleted is listed without its counters.
            let new = (child.received_bytes.max(old.0), child.sent_bytes.max(old.1));
            self.received_bytes += new.0 - old.0;
            self.sent_bytes += new.1 - old.1;
            self.counted.insert(child.id, new);
        }
        for sa in sas {
            for child in sa.installed_children() {
                let newest = (self.newest.0.max(sa.id), self.newest.1.max(child.id));
                if std::mem::replace(&mut self.newest, newest) != newest {
                    self.last_handshake_unix_ms = Some(unix_ms);
                }
            }
        }
    }

    /// The status of a peer with these totals.
    pub(super) fn status(
        &self,
        name: &str,
        (down, detail): (Option<DownReason>, String),
        endpoint: Option<SocketAddr>,
    ) -> PeerStatus {
        PeerStatus {
            endpoint,
            last_handshake_unix_ms: self.last_handshake_unix_ms,
            received_bytes: self.received_bytes,
            sent_bytes: self.sent_bytes,
            ..PeerStatus::new(name, down, detail)
        }
    }
}
