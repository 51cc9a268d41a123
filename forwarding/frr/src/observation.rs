//! Polls the daemons for neighbour state, and determines which neighbours have sent their routes.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use config::valid::OspfVersion;
use fib::Origin;
use routing::{ConvergenceProgress, Event, Neighbor};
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
    /// The neighbours whose routes the daemons have received, and pass on to zebra.
    heard_neighbors: BTreeSet<Neighbor>,
}

/// What the RIB knows of the protocols whose routes it holds.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Holds {
    /// The protocols whose progress should be reported.
    pub protocols: Vec<Origin>,
    /// The neighbours that BFD has found unreachable. No restart waits for them.
    pub unreachable_neighbors: BTreeSet<(Origin, IpAddr)>,
    /// The neighbours whose routes have all arrived, and which need not be reported again.
    pub returned_neighbors: BTreeSet<Neighbor>,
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
    /// The neighbour's address on that interface.
    pub address: Option<IpAddr>,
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
    /// Polls the daemons of `plan`. Also returns the RIB's events for the progress of each protocol in `holds`.
    pub(crate) async fn poll_daemons(
        home: &Path,
        plan: &Plan,
        holds: &Holds,
    ) -> (Self, Vec<Event>) {
        let unreachable = &holds.unreachable_neighbors;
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
        let mut events = Vec::new();
        for &origin in &holds.protocols {
            let applies = |of: Option<Origin>| of.is_none_or(|of| of == origin);
            let relevant = awaited.iter().filter(|(of, _)| applies(*of));
            let waiting_for = relevant.map(|(_, it)| it.clone()).collect();
            let heard = seen.heard_neighbors.difference(&holds.returned_neighbors);
            let heard = heard.filter(|it| it.origin == origin).copied().collect();
            events.extend(progress_events(home, plan, origin, waiting_for, heard).await);
        }
        (seen, events)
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
            Daemon::Ospf6 => (OspfVersion::V3, "ipv6 ospf6 neighbor detail"),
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
                self.heard_neighbors
                    .extend(heard_bgp_neighbors(&reply, &sessions));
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
            // Routes across a shared link need the adjacency with its designated router, for any next hop.
            let heard = there.filter(|_| is_converged).filter_map(|it| it.address);
            self.heard_neighbors.extend(heard.map(|address| Neighbor {
                origin: Origin::Ospf,
                address,
                interface: Some(*interface),
            }));
            (!is_converged).then(|| format!("a full adjacency of {daemon} on {name}"))
        });
        let awaited = awaited.collect();
        self.adjacencies.extend(found);
        Ok(awaited)
    }
}

/// Reports the `heard` neighbours of `origin`, and whether it is still `waiting_for` anything.
async fn progress_events(
    home: &Path,
    plan: &Plan,
    origin: Origin,
    mut waiting_for: Vec<String>,
    mut heard: BTreeSet<Neighbor>,
) -> [Event; 2] {
    if origin == Origin::Ospf && (waiting_for.is_empty() || !heard.is_empty()) {
        for daemon in gracefully_restarting_daemons(home, plan).await {
            heard.retain(|it| it.address.is_ipv6() != (daemon == Daemon::Ospf6));
            waiting_for.push(format!("the end of {daemon}'s graceful restart"));
        }
    }
    let is_selecting = origin == Origin::Bgp && has_unselected_paths(home).await;
    if is_selecting {
        heard.clear();
    }
    let mut routes = 0;
    // Counting makes zebra walk its whole table.
    if !is_selecting && (waiting_for.is_empty() || !heard.is_empty()) {
        if let Ok(count) = installed_route_count(home, origin).await {
            routes = count;
        } else {
            heard.clear();
            waiting_for = vec![Daemon::Zebra.to_string()];
        }
    }
    let progress = if is_selecting {
        ConvergenceProgress::Selecting
    } else if waiting_for.is_empty() {
        ConvergenceProgress::Complete { routes }
    } else {
        ConvergenceProgress::Waiting(waiting_for)
    };
    let neighbors = Event::NeighborsHeard {
        origin,
        neighbors: heard,
        routes,
    };
    [neighbors, Event::ProgressReported(origin, progress)]
}

/// Whether bgpd is between two batches of the selection that follows a restart. It selects 10,000 routes at a time, and
/// only the timer for the next batch shows that more follow.
async fn has_unselected_paths(home: &Path) -> bool {
    let timer = async {
        let mut vty = Vty::open(home, Daemon::Bgp).await?;
        vty.has_timer("bgp_route_select_timer_expire").await
    };
    timer.await.unwrap_or(false)
}

/// The BGP neighbours from which no more routes are due. While bgpd defers its selection for one neighbour, it also
/// withholds the routes of all others in that address family.
fn heard_bgp_neighbors(reply: &Value, sessions: &[BgpSession]) -> Vec<Neighbor> {
    let deferring = json_members(reply).filter(|(_, it)| defers_selection(it));
    let deferred_is_v6: BTreeSet<_> = deferring
        .map(|(address, _)| address.contains(':'))
        .collect();
    let heard = sessions.iter().filter(|it| {
        it.state == BGP_SHUTDOWN_STATE_NAME
            || it.is_converged() && !deferred_is_v6.contains(&it.neighbor.is_ipv6())
    });
    let neighbor = |session: &BgpSession| Neighbor {
        origin: Origin::Bgp,
        address: session.neighbor,
        interface: None,
    };
    heard.map(neighbor).collect()
}

/// Whether bgpd selects no paths in the address family of this neighbour. It says so only for one with graceful restart.
fn defers_selection(neighbor: &Value) -> bool {
    let families = neighbor
        .get("gracefulRestartInfo")
        .into_iter()
        .flat_map(json_members);
    let mut timers = families.filter_map(|(_, it)| it.get("timers"));
    timers.any(|it| it.get("selectionDeferralTimerRemaining").is_some())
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
    let end_of_rib = value.pointer("/gracefulRestartInfo/endOfRibRecv");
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
    let awaited = match session.up_for {
        None => (!is_shut_down).then(|| format!("a session with {address}")),
        Some(_) if !session.is_converged() => Some(format!("End-of-RIB from {address}")),
        Some(_) => defers_selection(value).then(|| "the selection of paths".to_owned()),
    };
    Some((session, awaited))
}

/// Parses the OSPF neighbours. ospfd has a list for each router ID, and ospf6d an object for each `ID%DEVICE`.
fn parse_adjacencies(version: OspfVersion, reply: &Value) -> Vec<OspfAdjacency> {
    let lists = reply.get("neighbors").into_iter().flat_map(json_members);
    let listed = lists.flat_map(|(id, list)| json_items(list).map(move |it| (id, it)));
    let adjacency = |(id, value): (&String, &Value)| {
        let text = |names: &[&str]| names.iter().find_map(|name| value.get(name))?.as_str();
        let word = |names: &[&str]| text(names)?.split([':', '/']).next();
        Some(OspfAdjacency {
            version,
            router_id: id.split('%').next()?.to_owned(),
            interface: giid_of_device(word(&["ifaceName", "interface"])?)?,
            address: text(&["ifaceAddress", "linkLocalAddress"]).and_then(|it| it.parse().ok()),
            state: word(&["nbrState", "neighborState"])?.to_owned(),
        })
    };
    listed
        .chain(json_members(reply))
        .filter_map(adjacency)
        .collect()
}

/// Lists the OSPF daemons whose graceful restart is still in progress. Such a daemon installs no routes until all its
/// former neighbours are back, and then flushes its Grace-LSAs.
async fn gracefully_restarting_daemons(home: &Path, plan: &Plan) -> Vec<Daemon> {
    let mut restarting = Vec::new();
    for (&daemon, links) in &plan.graceful_restart_links {
        if !links.is_empty() && may_have_own_grace_lsa(home, daemon).await {
            restarting.push(daemon);
        }
    }
    restarting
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
    fn deferred_selection_withholds_the_routes_of_all_neighbours_of_its_family() {
        let plain =
            json!({ "remoteAs": 64510, "bgpState": "Established", "bgpTimerUpMsec": 60_000 });
        let mut deferring = plain.clone();
        deferring["gracefulRestartInfo"] =
            json!({ "ipv4Unicast": { "timers": { "selectionDeferralTimerRemaining": 50 } } });
        let reply = json!({
            "203.0.113.10": plain, "203.0.113.11": deferring, "2001:db8:2::10": plain,
            "2001:db8:2::11": { "remoteAs": 64510, "bgpState": "Active" },
        });
        let parsed = json_members(&reply).filter_map(parse_bgp_session);
        let sessions: Vec<_> = parsed.map(|(session, _)| session).collect();
        let heard = heard_bgp_neighbors(&reply, &sessions);
        let heard: Vec<_> = heard.iter().map(|it| it.address.to_string()).collect();
        assert_eq!(heard, ["2001:db8:2::10"]);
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
