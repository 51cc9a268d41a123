//! Decides which child SAs a site's tunnel lacks, and gives the state of each subnet pair. It performs no I/O.
//!
//! A tunnel without a `subnet-pair` proposes all addresses. A policy-based peer narrows that to one of its pairs, so
//! each `remote-network` that is left over gets a request of its own.

use std::net::IpAddr;
use std::time::Duration;

use config::valid::Tunnel;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use types::{Instant, Name};

use super::sa::ChildSa;
use crate::{DownReason, PeerStatus};

/// How long the peer has to open a missing child SA, before the router asks.
const PEER_HEAD_START: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// How long a child SA may be missing before that counts as a refusal.
const ANSWER_TIME: Duration = Duration::from_secs(4);

/// Two networks whose traffic needs a child SA.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Pair {
    /// The name of its status, and of its child's configuration.
    pub(super) name: Name,
    /// `None` lets the peer choose.
    local: Option<IpNet>,
    pub(super) remote: IpNet,
}

impl Pair {
    pub(super) fn all_of(tunnel: &Tunnel) -> Vec<Self> {
        let configured = tunnel.ipsec().into_iter().flat_map(|it| &it.subnet_pairs);
        let pair = |name, local, remote| Self {
            name,
            local,
            remote,
        };
        let pairs: Vec<_> = configured
            .map(|it| {
                pair(
                    PeerStatus::pair_name(&tunnel.name, &it.name),
                    Some(it.local),
                    it.remote,
                )
            })
            .collect();
        if !pairs.is_empty() {
            return pairs;
        }
        tunnel
            .remote_networks
            .iter()
            .map(|it| pair(PeerStatus::pair_name(&tunnel.name, it), None, *it))
            .collect()
    }

    pub(super) const fn is_configured(&self) -> bool {
        self.local.is_some()
    }

    pub(super) fn local(&self) -> IpNet {
        self.local.unwrap_or_else(|| match self.remote {
            IpNet::V4(_) => Ipv4Net::default().into(),
            IpNet::V6(_) => Ipv6Net::default().into(),
        })
    }

    fn is_carried_by(&self, child: &ChildSa) -> bool {
        let contain = |selectors: &[String], network: IpNet| {
            selectors
                .iter()
                .any(|it| it.parse().is_ok_and(|it: IpNet| it.contains(&network)))
        };
        match self.local {
            Some(local) => {
                contain(&child.local_selectors, local)
                    && contain(&child.remote_selectors, self.remote)
            }
            None => (child
                .remote_selectors
                .iter()
                .filter_map(|it| address_range(it)))
            .any(|(first, last)| first <= self.remote.broadcast() && self.remote.network() <= last),
        }
    }
}

/// The first and last address of a selector such as `192.0.2.0/24[tcp/443]` or `192.0.2.5..192.0.2.9`.
fn address_range(selector: &str) -> Option<(IpAddr, IpAddr)> {
    let addresses = selector.split('[').next()?;
    match addresses.split_once("..") {
        Some((first, last)) => first.parse().ok().zip(last.parse().ok()),
        None => addresses
            .parse()
            .ok()
            .map(|it: IpNet| (it.network(), it.broadcast())),
    }
}

/// The requests for one pair since its IKE SA came up.
#[derive(Clone, Debug, Default)]
pub(super) struct PairState {
    missing_since: Option<Instant>,
    request_at: Option<Instant>,
    status: Option<PeerStatus>,
}

impl PairState {
    /// The state after the router has started an IKE SA, and with it each configured pair.
    pub(super) fn initiated(pair: &Pair, now: Instant) -> Self {
        Self {
            request_at: Some(if pair.is_configured() {
                now + RETRY_INTERVAL
            } else {
                now
            }),
            ..Self::default()
        }
    }

    /// Reads the installed `children`. Returns whether to request `pair` now.
    pub(super) fn update(&mut self, pair: &Pair, children: &[&ChildSa], now: Instant) -> bool {
        let between = format!("between {} and {}", pair.local(), pair.remote);
        let status = |down, detail| PeerStatus::new(pair.name.as_str(), down, detail);
        if let Some(child) = children
            .iter()
            .filter(|it| pair.is_carried_by(it))
            .max_by_key(|it| it.id)
        {
            let (received_bytes, sent_bytes) = (child.received_bytes, child.sent_bytes);
            let status = pair.is_configured().then(|| PeerStatus {
                received_bytes,
                sent_bytes,
                ..status(None, between)
            });
            *self = Self {
                status,
                ..Self::default()
            };
            return false;
        }
        let refused = Some(DownReason::SelectorsRefused);
        if let Some(child) = children.iter().find(|it| it.name == pair.name.as_str()) {
            let (local, remote) = (
                child.local_selectors.join(" "),
                child.remote_selectors.join(" "),
            );
            self.status = Some(status(
                refused,
                format!("the peer carries only the traffic between {local} and {remote}"),
            ));
            return false;
        }
        self.status = Some(
            if now < *self.missing_since.get_or_insert(now) + ANSWER_TIME {
                status(Some(DownReason::Connecting), between)
            } else {
                status(
                    refused,
                    format!(
                        "the peer has accepted no SA {between}; compare the networks and ESP proposals"
                    ),
                )
            },
        );
        // A missing IP version is first requested for all its addresses.
        let mut selectors = children.iter().flat_map(|it| &it.remote_selectors);
        if self.missing_since == Some(now)
            && !selectors.any(|it| it.contains(':') == pair.remote.addr().is_ipv6())
        {
            self.request_at = self.request_at.max(Some(now + PEER_HEAD_START));
        }
        let is_due = now >= *self.request_at.get_or_insert(now + PEER_HEAD_START);
        if is_due {
            self.request_at = Some(now + RETRY_INTERVAL);
        }
        is_due
    }

    /// The status of `pair`, whose tunnel may be `down`. A `remote-network` has one only while it alone is missing.
    pub(super) fn status(&self, pair: &Pair, down: Option<DownReason>) -> Option<PeerStatus> {
        match down {
            Some(_) => pair
                .is_configured()
                .then(|| PeerStatus::new(pair.name.as_str(), down, "")),
            None => self.status.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(local: Option<&str>) -> Pair {
        Pair {
            name: "t/a".into(),
            local: local.map(|it| it.parse().unwrap()),
            remote: "10.2.0.0/24".parse().unwrap(),
        }
    }

    fn child(name: &str, remote: &str) -> ChildSa {
        ChildSa {
            name: name.to_owned(),
            local_selectors: vec!["10.1.0.0/24".to_owned()],
            remote_selectors: vec![remote.to_owned()],
            ..ChildSa::default()
        }
    }

    /// The seconds with a request, and the last reason.
    fn run(pair: &Pair, child: &ChildSa) -> (Vec<u64>, Option<DownReason>) {
        let mut state = PairState::default();
        let requests = (0..15)
            .filter(|it| state.update(pair, &[child], Instant::START + Duration::from_secs(*it)))
            .collect();
        (requests, state.status(pair, None).and_then(|it| it.down))
    }

    #[test]
    fn a_pair_is_up_only_if_an_sa_carries_all_of_it() {
        let (pair, refused) = (
            pair(Some("10.1.0.0/24")),
            Some(DownReason::SelectorsRefused),
        );
        assert_eq!(run(&pair, &child("t/b", "10.2.0.0/16")), (vec![], None));
        assert_eq!(
            run(&pair, &child("t/b", "10.3.0.0/24")),
            (vec![1, 11], refused)
        );
        assert_eq!(run(&pair, &child("t/a", "10.2.0.0/25")), (vec![], refused));
        assert_eq!(
            run(&pair, &child("t/a", "10.2.0.0/24[tcp/443]")),
            (vec![], refused)
        );
    }

    #[test]
    fn a_remote_network_is_requested_unless_an_sa_overlaps_it() {
        assert_eq!(
            run(&pair(None), &child("all", "10.2.0.5..10.2.0.9")),
            (vec![], None)
        );
        assert_eq!(
            run(&pair(None), &child("all", "::/0")),
            (vec![1, 11], Some(DownReason::SelectorsRefused))
        );
    }
}
