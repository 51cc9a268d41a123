//! Polls the daemons for neighbour state, and determines whether all neighbours have sent their
//! routes.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use config::valid::OspfVersion;
use fib::Origin;
use routing::Progress;
use serde_json::Value;
use types::Giid;

use crate::daemon::Daemon;
use crate::plan::Plan;
use crate::vty::{Vty, VtyError};

/// A neighbour without graceful restart need not send End-of-RIB: it has said everything when it has been there for so long.
const WITHOUT_MARKER: Duration = Duration::from_secs(5);
/// The state of a session that is not wanted.
const SHUTDOWN: &str = "Shutdown";

/// The result of polling all daemons.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Observation {
    /// Of BGP.
    pub sessions: Vec<BgpSession>,
    /// Of both versions of OSPF.
    pub adjacencies: Vec<OspfAdjacency>,
    /// Neighbours that should be there and are not, in words.
    pub absent: Vec<(Origin, String)>,
    /// The daemons that have answered.
    pub(crate) awake: Vec<Daemon>,
}

/// A BGP neighbour.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct BgpSession {
    /// Its address.
    pub neighbor: IpAddr,
    /// Its autonomous system.
    pub remote_as: u64,
    /// As RFC 4271 §8 names it, or `Shutdown`.
    pub state: String,
    /// For how long it has been established; `None` if it is not.
    pub up_for: Option<Duration>,
    /// Prefixes that were taken from it.
    pub accepted: u64,
    /// Prefixes that it was given.
    pub sent: u64,
    /// It has offered graceful restart, and so keeps our routes if we have.
    pub helps: bool,
    /// It has said all that it had when the session began.
    pub has_sent_end_of_rib: bool,
    /// Why the session ended last.
    pub last_reset: Option<String>,
}

/// An OSPF neighbour.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct OspfAdjacency {
    /// Of which OSPF.
    pub version: OspfVersion,
    /// Its router-id.
    pub router_id: String,
    /// Where it is heard.
    pub interface: Giid,
    /// As RFC 2328 §10.1 names it.
    pub state: String,
}

impl BgpSession {
    /// Whether it is established, and the neighbour has said all that it had.
    pub fn is_whole(&self) -> bool {
        let is_unmarked = |time| !self.helps && time >= WITHOUT_MARKER;
        self.up_for
            .is_some_and(|time| self.has_sent_end_of_rib || is_unmarked(time))
    }

    fn absence(&self) -> Option<String> {
        let is_missed = self.up_for.is_none() && self.state != SHUTDOWN;
        is_missed.then(|| format!("there is no session with BGP neighbor {}", self.neighbor))
    }
}

impl Observation {
    /// Asks the daemons of `plan`. Gives as well how far those of the protocols are that are `converging`.
    pub(crate) async fn make(
        home: &Path,
        plan: &Plan,
        converging: &[Origin],
    ) -> (Self, Vec<(Origin, Progress)>) {
        let (mut seen, mut awaited) = (Self::default(), Vec::new());
        for daemon in plan.daemons() {
            let lacks = seen.ask(home, plan, daemon).await;
            seen.awake.extend(lacks.is_ok().then_some(daemon));
            // Unicast convergence does not wait for pimd.
            if daemon == Daemon::Pim {
                continue;
            }
            let lacks = lacks.unwrap_or_else(|_| vec![daemon.to_string()]);
            awaited.extend(lacks.into_iter().map(|words| (daemon.origin(), words)));
        }
        let mut progress = Vec::new();
        for &origin in converging {
            let its = awaited
                .iter()
                .filter(|(of, _)| of.is_none_or(|of| of == origin));
            let mut its: Vec<_> = its.map(|(_, words)| words.clone()).collect();
            if origin == Origin::Ospf && its.is_empty() {
                its = unfinished_restarts(home, plan).await;
            }
            let said = if its.is_empty() {
                let counted = selected(home, origin).await;
                let silent = |_| Progress::Awaits(vec![Daemon::Zebra.to_string()]);
                counted.map_or_else(silent, |routes| Progress::Complete { routes })
            } else {
                Progress::Awaits(its)
            };
            progress.push((origin, said));
        }
        (seen, progress)
    }

    /// Gives what the daemon waits for.
    async fn ask(
        &mut self,
        home: &Path,
        plan: &Plan,
        daemon: Daemon,
    ) -> Result<Vec<String>, VtyError> {
        let mut vty = Vty::open(home, daemon).await?;
        let (version, question) = match daemon {
            Daemon::Ospf => (OspfVersion::V2, "ip ospf neighbor"),
            Daemon::Ospf6 => (OspfVersion::V3, "ipv6 ospf6 neighbor"),
            Daemon::Bgp => {
                let answer = vty.show("bgp neighbors").await?;
                let (sessions, awaited): (_, Vec<_>) = members(&answer).filter_map(session).unzip();
                self.sessions = sessions;
                let absent = self.sessions.iter().filter_map(BgpSession::absence);
                self.absent.extend(absent.map(|it| (Origin::Bgp, it)));
                return Ok(awaited.into_iter().flatten().collect());
            }
            Daemon::Mgmt | Daemon::Zebra | Daemon::Static | Daemon::Bfd | Daemon::Pim => {
                return Ok(Vec::new());
            }
        };
        let found = adjacencies(version, &vty.show(question).await?);
        let spoken = plan.adjacent.iter().filter(|((its, _), _)| *its == version);
        let awaited = spoken.filter_map(|((_, interface), name)| {
            let there = found.iter().filter(|it| it.interface == *interface);
            let is_full = |it: &OspfAdjacency| it.state == "Full";
            // Routers of which neither is designated go no further.
            let is_done =
                |it: &OspfAdjacency| is_full(it) || ["2-Way", "Twoway"].contains(&&*it.state);
            if !there.clone().any(is_full) {
                let words = format!("{daemon} has no full adjacency on {name}");
                self.absent.push((Origin::Ospf, words));
            }
            let is_whole = there.clone().any(is_full) && there.clone().all(is_done);
            (!is_whole).then(|| format!("a full adjacency of {daemon} on {name}"))
        });
        let awaited = awaited.collect();
        self.adjacencies.extend(found);
        Ok(awaited)
    }
}

/// A neighbour, and what is awaited of it.
fn session((address, said): (&String, &Value)) -> Option<(BgpSession, Option<String>)> {
    let text = |name| said.get(name).and_then(Value::as_str).map(str::to_owned);
    let families = || said.get("addressFamilyInfo").into_iter().flat_map(members);
    let sum = |name| {
        families()
            .filter_map(|(_, it)| it.get(name)?.as_u64())
            .sum()
    };
    let of_restart = |family: &String, pointer: &str| {
        said.pointer(&format!("/gracefulRestartInfo/{family}/{pointer}"))
    };
    let has_marked = |way: &str| {
        let marked = said.pointer(&format!("/gracefulRestartInfo/{way}"));
        marked.is_some_and(|marked| members(marked).next().is_some())
    };
    let is_shut_down = said.get("adminShutDown").is_some();
    let state = text("bgpState")?;
    let up_for = said.get("bgpTimerUpMsec").and_then(Value::as_u64);
    let offer = said.pointer("/neighborCapabilities/gracefulRestart");
    let session = BgpSession {
        neighbor: address.parse().ok()?,
        remote_as: said.get("remoteAs")?.as_u64()?,
        up_for: up_for
            .filter(|_| state == "Established")
            .map(Duration::from_millis),
        state: if is_shut_down {
            SHUTDOWN.to_owned()
        } else {
            state
        },
        accepted: sum("acceptedPrefixCounter"),
        sent: sum("sentPrefixCounter"),
        helps: offer.is_some_and(|offer| offer == "advertisedAndReceived"),
        has_sent_end_of_rib: has_marked("endOfRibRecv"),
        last_reset: text("lastResetDueTo"),
    };
    let deferral = "timers/selectionDeferralTimerRemaining";
    let defers = families().any(|(family, _)| of_restart(family, deferral).is_some());
    let awaited = match session.up_for {
        None => (!is_shut_down).then(|| format!("a session with {address}")),
        Some(_) if !session.is_whole() => Some(format!("End-of-RIB from {address}")),
        Some(_) => defers.then(|| "the selection of paths".to_owned()),
    };
    Some((session, awaited))
}

/// ospfd lists them by router-id, ospf6d one after the other.
fn adjacencies(version: OspfVersion, answer: &Value) -> Vec<OspfAdjacency> {
    let all = answer.get("neighbors").unwrap_or(&Value::Null);
    let by_id =
        members(all).flat_map(|(id, list)| items(list).map(move |it| (Some(id.as_str()), it)));
    let listed = items(all).map(|it| (it.get("neighborId").and_then(Value::as_str), it));
    let adjacency = |(id, said): (Option<&str>, &Value)| {
        let word = |names: [&str; 2]| {
            let text = names.iter().find_map(|name| said.get(name))?.as_str()?;
            text.split([':', '/']).next()
        };
        let number = word(["ifaceName", "interfaceName"])?.strip_prefix('g')?;
        Some(OspfAdjacency {
            version,
            router_id: id?.to_owned(),
            interface: Giid(number.parse().ok()?),
            state: word(["nbrState", "state"])?.to_owned(),
        })
    };
    by_id.chain(listed).filter_map(adjacency).collect()
}

/// A restarting daemon installs no routes until all its former neighbours are back. It then flushes its Grace-LSAs.
async fn unfinished_restarts(home: &Path, plan: &Plan) -> Vec<String> {
    let mut awaited = Vec::new();
    for (&daemon, links) in &plan.restart_links {
        let question = if daemon == Daemon::Ospf {
            "ip ospf database opaque-link self-originate"
        } else {
            "ipv6 ospf6 database self-originated"
        };
        let database = async { Vty::open(home, daemon).await?.show(question).await };
        if !links.is_empty() && database.await.as_ref().map_or(true, has_grace_lsa) {
            awaited.push(format!("the end of {daemon}'s graceful restart"));
        }
    }
    awaited
}

/// Searches at any depth, because the layout depends on the daemon and its version.
fn has_grace_lsa(database: &Value) -> bool {
    const MAX_AGE: u64 = 3_600;
    let is_live = |(field, kind, age): (&str, &str, &str)| {
        database.get(field).is_some_and(|it| it == kind)
            && database
                .get(age)
                .and_then(Value::as_u64)
                .is_some_and(|it| it < MAX_AGE)
    };
    [("opaqueType", "Grace-LSA", "lsaAge"), ("type", "GR", "age")]
        .into_iter()
        .any(is_live)
        || members(database)
            .map(|(_, it)| it)
            .chain(items(database))
            .any(has_grace_lsa)
}

/// How many routes of `origin` zebra has installed.
async fn selected(home: &Path, origin: Origin) -> Result<usize, VtyError> {
    let mut vty = Vty::open(home, Daemon::Zebra).await?;
    let mut routes = 0;
    for family in ["ip", "ipv6"] {
        let summary = vty.show(&format!("{family} route summary")).await?;
        for line in summary.get("routes").into_iter().flat_map(items) {
            // ebgp and ibgp; ospf and ospf6.
            let name = line.get("type").and_then(Value::as_str);
            if name.is_some_and(|name| name.contains(origin.as_str())) {
                routes += line.get("fib").and_then(Value::as_u64).unwrap_or_default();
            }
        }
    }
    Ok(usize::try_from(routes).unwrap_or(usize::MAX))
}

fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn awaited(more: &Value) -> Option<String> {
        let mut said = json!({
            "remoteAs": 64510, "bgpState": "Established", "bgpTimerUpMsec": 60_000,
            "addressFamilyInfo": { "ipv4Unicast": {} },
            "neighborCapabilities": { "gracefulRestart": "advertisedAndReceived" },
            "gracefulRestartInfo": { "endOfRibRecv": {} },
        });
        for (name, value) in members(more) {
            said[name] = value.clone();
        }
        session((&"203.0.113.10".to_owned(), &said)).unwrap().1
    }

    #[test]
    fn a_neighbour_that_offers_graceful_restart_is_waited_for_until_its_end_of_rib() {
        assert_eq!(awaited(&json!({})).unwrap(), "End-of-RIB from 203.0.113.10");
        let marked = json!({ "gracefulRestartInfo": { "endOfRibRecv": { "ipv4Unicast": true } } });
        assert_eq!(awaited(&marked), None);
    }

    #[test]
    fn another_one_for_some_seconds_and_one_that_is_shut_down_not_at_all() {
        assert_eq!(awaited(&json!({ "neighborCapabilities": {} })), None);
        assert!(awaited(&json!({ "neighborCapabilities": {}, "bgpTimerUpMsec": 4_000 })).is_some());
        assert!(awaited(&json!({ "bgpState": "Active" })).is_some());
        assert_eq!(
            awaited(&json!({ "bgpState": "Idle", "adminShutDown": true })),
            None
        );
    }
}
