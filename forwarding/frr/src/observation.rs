//! Polls the daemons for neighbour state, and determines whether all neighbours have sent their routes.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use config::valid::OspfVersion;
use fib::Origin;
use routing::ConvergenceProgress;
use serde_json::Value;
use types::Giid;

use crate::daemon::Daemon;
use crate::plan::{Plan, giid_of_device};
use crate::vty::{Vty, VtyError};

/// A neighbour without graceful restart need not send End-of-RIB. Its initial update is assumed complete once the
/// session has been up for this long.
const IMPLICIT_END_OF_RIB_DELAY: Duration = Duration::from_secs(5);
/// The state shown for an administratively disabled BGP session.
const BGP_SHUTDOWN_STATE_NAME: &str = "Shutdown";

/// The BGP sessions and OSPF adjacencies found by one poll of all FRR daemons.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ProtocolSnapshot {
    /// The BGP sessions.
    pub sessions: Vec<BgpSession>,
    /// The OSPF adjacencies, for IPv4 and IPv6.
    pub adjacencies: Vec<OspfAdjacency>,
    /// A description of each expected session or adjacency that is missing, with its protocol.
    pub missing_neighbor_descriptions: Vec<(Origin, String)>,
    pub(crate) responsive_daemons: Vec<Daemon>,
}

/// The state of the session with one BGP neighbour.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct BgpSession {
    /// The neighbour's address.
    pub neighbor: IpAddr,
    /// This router's address in the session; `None` unless the session is established.
    pub local_address: Option<IpAddr>,
    /// The neighbour's AS number.
    pub remote_as: u64,
    /// The name of the BGP state as in RFC 4271 §8, or `Shutdown`.
    pub state: String,
    /// How long the session has been established; `None` if it is not.
    pub up_for: Option<Duration>,
    /// The number of prefixes accepted from the neighbour.
    pub prefixes_accepted: u64,
    /// The number of prefixes advertised to the neighbour.
    pub prefixes_sent: u64,
    /// Whether both sides advertised graceful restart, so that the neighbour retains this router's routes during a
    /// restart.
    pub has_graceful_restart: bool,
    /// Whether the neighbour has sent End-of-RIB, which completes its initial update.
    pub is_end_of_rib_received: bool,
    /// The reason for the last session reset.
    pub last_reset_reason: Option<String>,
}

/// An OSPF neighbour.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct OspfAdjacency {
    /// The OSPF version.
    pub version: OspfVersion,
    /// The neighbour's router ID.
    pub router_id: String,
    /// The interface of the adjacency.
    pub interface: Giid,
    /// The name of the OSPF neighbour state, as in RFC 2328 §10.1.
    pub state: String,
}

impl BgpSession {
    /// Whether the session is established and the neighbour's initial update is complete.
    pub fn is_converged(&self) -> bool {
        let is_unmarked = |time| !self.has_graceful_restart && time >= IMPLICIT_END_OF_RIB_DELAY;
        self.up_for
            .is_some_and(|time| self.is_end_of_rib_received || is_unmarked(time))
    }

    fn describe_if_down(&self) -> Option<String> {
        let is_missed = self.up_for.is_none() && self.state != BGP_SHUTDOWN_STATE_NAME;
        is_missed.then(|| format!("there is no session with BGP neighbor {}", self.neighbor))
    }
}

impl ProtocolSnapshot {
    /// Polls the daemons of `plan`. Also returns the progress of each protocol in `converging`, which does not wait for
    /// a BGP session with `unreachable` neighbours.
    pub(crate) async fn poll_daemons(
        home: &Path,
        plan: &Plan,
        converging: &[Origin],
        unreachable: &BTreeSet<(Origin, IpAddr)>,
    ) -> (Self, Vec<(Origin, ConvergenceProgress)>) {
        let (mut seen, mut awaited) = (Self::default(), Vec::new());
        for daemon in plan.daemons() {
            let pending = seen.poll_daemon(home, plan, daemon, unreachable).await;
            seen.responsive_daemons
                .extend(pending.is_ok().then_some(daemon));
            // Unicast convergence does not wait for pimd.
            if daemon == Daemon::Pim {
                continue;
            }
            let pending = pending.unwrap_or_else(|_| vec![daemon.to_string()]);
            awaited.extend(pending.into_iter().map(|it| (daemon.route_origin(), it)));
        }
        let mut progress = Vec::new();
        for &origin in converging {
            let applies = |of: Option<Origin>| of.is_none_or(|of| of == origin);
            let relevant = awaited.iter().filter(|(of, _)| applies(*of));
            let mut waiting_for: Vec<_> = relevant.map(|(_, it)| it.clone()).collect();
            if origin == Origin::Ospf && waiting_for.is_empty() {
                waiting_for = unfinished_ospf_restarts(home, plan).await;
            }
            let value = if waiting_for.is_empty() {
                let counted = installed_route_count(home, origin).await;
                let silent = |_| ConvergenceProgress::Waiting(vec![Daemon::Zebra.to_string()]);
                counted.map_or_else(silent, |routes| ConvergenceProgress::Complete { routes })
            } else {
                ConvergenceProgress::Waiting(waiting_for)
            };
            progress.push((origin, value));
        }
        (seen, progress)
    }

    /// Polls one FRR daemon for its neighbours. Returns the unmet conditions for convergence, as text.
    async fn poll_daemon(
        &mut self,
        home: &Path,
        plan: &Plan,
        daemon: Daemon,
        unreachable: &BTreeSet<(Origin, IpAddr)>,
    ) -> Result<Vec<String>, VtyError> {
        let mut vty = Vty::open(home, daemon).await?;
        let (version, command) = match daemon {
            Daemon::Ospf => (OspfVersion::V2, "ip ospf neighbor"),
            Daemon::Ospf6 => (OspfVersion::V3, "ipv6 ospf6 neighbor"),
            Daemon::Bgp => {
                let reply = vty.show("bgp neighbors").await?;
                let parsed = json_members(&reply).filter_map(parse_bgp_session);
                let parsed = parsed.map(|(session, awaited)| {
                    let is_given_up = session.up_for.is_none()
                        && unreachable.contains(&(Origin::Bgp, session.neighbor));
                    (session, awaited.filter(|_| !is_given_up))
                });
                let (sessions, awaited): (Vec<_>, Vec<_>) = parsed.unzip();
                for absent in sessions.iter().filter_map(BgpSession::describe_if_down) {
                    self.missing_neighbor_descriptions
                        .push((Origin::Bgp, absent));
                }
                self.sessions = sessions;
                return Ok(awaited.into_iter().flatten().collect());
            }
            Daemon::Mgmt | Daemon::Zebra | Daemon::Static | Daemon::Bfd | Daemon::Pim => {
                return Ok(Vec::new());
            }
        };
        let found = parse_adjacencies(version, &vty.show(command).await?);
        let expected = plan.ospf_adjacency_interface_names.iter();
        let expected = expected.filter(|((of, _), _)| *of == version);
        let awaited = expected.filter_map(|((_, interface), name)| {
            let there = found.iter().filter(|it| it.interface == *interface);
            let is_full = |it: &OspfAdjacency| it.state == "Full";
            // The adjacency between two non-designated routers stays in 2-Way.
            let is_done =
                |it: &OspfAdjacency| is_full(it) || ["2-Way", "Twoway"].contains(&&*it.state);
            let has_full = there.clone().any(is_full);
            if !has_full {
                let description = format!("{daemon} has no full adjacency on {name}");
                self.missing_neighbor_descriptions
                    .push((Origin::Ospf, description));
            }
            let is_converged = has_full && there.clone().all(is_done);
            (!is_converged).then(|| format!("a full adjacency of {daemon} on {name}"))
        });
        let awaited = awaited.collect();
        self.adjacencies.extend(found);
        Ok(awaited)
    }
}

/// Parses one neighbour of bgpd's JSON output. Also returns the unmet condition for convergence, if any.
fn parse_bgp_session((address, value): (&String, &Value)) -> Option<(BgpSession, Option<String>)> {
    let text = |name| value.get(name).and_then(Value::as_str).map(str::to_owned);
    let family_info = value.get("addressFamilyInfo");
    let families = || family_info.into_iter().flat_map(json_members);
    let sum = |name| {
        let counts = families().filter_map(|(_, it)| it.get(name)?.as_u64());
        counts.sum()
    };
    let of_restart = |path: &str| value.pointer(&format!("/gracefulRestartInfo/{path}"));
    let end_of_rib = of_restart("endOfRibRecv");
    let is_shut_down = value.get("adminShutDown").is_some();
    let state = text("bgpState")?;
    let up_ms = value.get("bgpTimerUpMsec").and_then(Value::as_u64);
    let up_for = up_ms.map(Duration::from_millis);
    let offer = value.pointer("/neighborCapabilities/gracefulRestart");
    let local_address = text("hostLocal").and_then(|it| it.parse().ok());
    let session = BgpSession {
        neighbor: address.parse().ok()?,
        local_address: local_address.filter(|_| state == "Established"),
        remote_as: value.get("remoteAs")?.as_u64()?,
        up_for: up_for.filter(|_| state == "Established"),
        state: if is_shut_down {
            BGP_SHUTDOWN_STATE_NAME.to_owned()
        } else {
            state
        },
        prefixes_accepted: sum("acceptedPrefixCounter"),
        prefixes_sent: sum("sentPrefixCounter"),
        has_graceful_restart: offer.is_some_and(|offer| offer == "advertisedAndReceived"),
        is_end_of_rib_received: end_of_rib.is_some_and(|it| json_members(it).next().is_some()),
        last_reset_reason: text("lastResetDueTo"),
    };
    let deferral = "timers/selectionDeferralTimerRemaining";
    let defers =
        families().any(|(family, _)| of_restart(&format!("{family}/{deferral}")).is_some());
    let awaited = match session.up_for {
        None => (!is_shut_down).then(|| format!("a session with {address}")),
        Some(_) if !session.is_converged() => Some(format!("End-of-RIB from {address}")),
        Some(_) => defers.then(|| "the selection of paths".to_owned()),
    };
    Some((session, awaited))
}

/// Parses the OSPF neighbours. ospfd groups them by router ID, and ospf6d returns a flat list.
fn parse_adjacencies(version: OspfVersion, reply: &Value) -> Vec<OspfAdjacency> {
    let all = reply.get("neighbors").unwrap_or(&Value::Null);
    let by_id = json_members(all)
        .flat_map(|(id, list)| json_items(list).map(move |it| (Some(id.as_str()), it)));
    let listed = json_items(all).map(|it| (it.get("neighborId").and_then(Value::as_str), it));
    let adjacency = |(id, value): (Option<&str>, &Value)| {
        let word = |names: [&str; 2]| {
            let text = names.iter().find_map(|name| value.get(name))?.as_str()?;
            text.split([':', '/']).next()
        };
        Some(OspfAdjacency {
            version,
            router_id: id?.to_owned(),
            interface: giid_of_device(word(["ifaceName", "interfaceName"])?)?,
            state: word(["nbrState", "state"])?.to_owned(),
        })
    };
    by_id.chain(listed).filter_map(adjacency).collect()
}

/// Lists the OSPF graceful restarts still in progress. A restarting daemon installs no routes until all its former
/// neighbours are back, and then flushes its Grace-LSAs.
async fn unfinished_ospf_restarts(home: &Path, plan: &Plan) -> Vec<String> {
    let mut awaited = Vec::new();
    for (&daemon, links) in &plan.graceful_restart_links {
        if !links.is_empty() && may_have_own_grace_lsa(home, daemon).await {
            awaited.push(format!("the end of {daemon}'s graceful restart"));
        }
    }
    awaited
}

/// Whether an OSPF daemon has not yet flushed its Grace-LSAs, or does not reply.
pub(crate) async fn may_have_own_grace_lsa(home: &Path, daemon: Daemon) -> bool {
    let command = if daemon == Daemon::Ospf {
        "ip ospf database opaque-link self-originate"
    } else {
        "ipv6 ospf6 database self-originated"
    };
    let database = async { Vty::open(home, daemon).await?.show(command).await };
    database.await.as_ref().map_or(true, has_grace_lsa)
}

/// Whether `database` has an unexpired Grace-LSA. Searches at any depth, as layouts vary by daemon and version.
fn has_grace_lsa(database: &Value) -> bool {
    const LSA_MAX_AGE_S: u64 = 3_600;
    let is_live = |(field, kind, age): (&str, &str, &str)| {
        let age = database.get(age).and_then(Value::as_u64);
        database.get(field).is_some_and(|it| it == kind) && age.is_some_and(|it| it < LSA_MAX_AGE_S)
    };
    let layouts = [("opaqueType", "Grace-LSA", "lsaAge"), ("type", "GR", "age")];
    let values = json_members(database).map(|(_, it)| it);
    let mut children = values.chain(json_items(database));
    layouts.into_iter().any(is_live) || children.any(has_grace_lsa)
}

async fn installed_route_count(home: &Path, origin: Origin) -> Result<usize, VtyError> {
    let mut vty = Vty::open(home, Daemon::Zebra).await?;
    let mut routes = 0;
    for family in ["ip", "ipv6"] {
        let summary = vty.show(&format!("{family} route summary")).await?;
        for line in summary.get("routes").into_iter().flat_map(json_items) {
            // The substring match covers ebgp and ibgp, and ospf and ospf6.
            let name = line.get("type").and_then(Value::as_str);
            if name.is_some_and(|name| name.contains(origin.as_str())) {
                routes += line.get("fib").and_then(Value::as_u64).unwrap_or_default();
            }
        }
    }
    Ok(usize::try_from(routes).unwrap_or(usize::MAX))
}

pub(crate) fn json_members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

pub(crate) fn json_items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn unmet_convergence_condition(more: &Value) -> Option<String> {
        let mut text = json!({
            "remoteAs": 64510, "bgpState": "Established", "bgpTimerUpMsec": 60_000,
            "addressFamilyInfo": { "ipv4Unicast": {} },
            "neighborCapabilities": { "gracefulRestart": "advertisedAndReceived" },
            "gracefulRestartInfo": { "endOfRibRecv": {} },
        });
        for (name, value) in json_members(more) {
            text[name] = value.clone();
        }
        parse_bgp_session((&"203.0.113.10".to_owned(), &text))
            .unwrap()
            .1
    }

    #[test]
    fn convergence_waits_for_end_of_rib_from_a_graceful_restart_neighbour() {
        assert_eq!(
            unmet_convergence_condition(&json!({})).unwrap(),
            "End-of-RIB from 203.0.113.10"
        );
        let marked = json!({ "gracefulRestartInfo": { "endOfRibRecv": { "ipv4Unicast": true } } });
        assert_eq!(unmet_convergence_condition(&marked), None);
    }

    #[test]
    fn convergence_waits_briefly_without_graceful_restart_and_skips_shut_down_peers() {
        assert_eq!(
            unmet_convergence_condition(&json!({ "neighborCapabilities": {} })),
            None
        );
        assert!(
            unmet_convergence_condition(
                &json!({ "neighborCapabilities": {}, "bgpTimerUpMsec": 4_000 })
            )
            .is_some()
        );
        assert!(unmet_convergence_condition(&json!({ "bgpState": "Active" })).is_some());
        assert_eq!(
            unmet_convergence_condition(&json!({ "bgpState": "Idle", "adminShutDown": true })),
            None
        );
    }
}
