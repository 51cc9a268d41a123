//! What the catalogue (observability.md 4) has beside the registry's figures: histograms, and states with a series for each
//! that there is. No screen of ours shows them, and no history is kept of them here.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use types::Durations;

use crate::Shape::{self, Counter, Gauge, Histogram, UpDown};

/// Series that [`Timings`] keeps. Their attributes are ours, not a client's, and come to less.
const SERIES: usize = 1_000;

/// An instrument without a path.
#[derive(Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Kind {
    pub(crate) name: &'static str,
    pub(crate) shape: Shape,
    /// UCUM.
    pub(crate) unit: &'static str,
    pub(crate) help: &'static str,
}

/// Declares each with its help as its documentation.
macro_rules! kinds {
    ($($kind:ident: $name:literal, $shape:expr, $unit:literal, $help:literal;)*) => {
        $(#[doc = $help] pub static $kind: Kind = Kind { name: $name, shape: $shape, unit: $unit, help: $help };)*
        #[cfg(test)]
        pub(crate) static ALL: &[&Kind] = &[$(&$kind),*];
    };
}

kinds! {
    QUEUE_WAIT: "tandem.thread.queue.wait.duration", Histogram, "s", "How long frames have waited for a session processor.";
    SESSIONS_CREATED: "tandem.session.created", Counter, "{session}", "Sessions that packets have opened here.";
    VERDICT: "tandem.ha.verdict", UpDown, "{state}", "1 for the verdict on the pair, 0 for the others.";
    READINESS: "tandem.ha.readiness", UpDown, "{check}", "1 for each check behind the verdict that passes, 0 for each that fails.";
    CLOCK_OFFSET: "tandem.clock.offset", Gauge, "s", "How far the other node's clock is ahead, as heartbeats measure it.";
    FAILOVER: "tandem.ha.failover.duration", Histogram, "s", "The phases of this node's takeovers.";
    OUTAGE: "tandem.ha.outage.duration", Histogram, "s", "From the other node's last word until the first packet has left this one.";
    RAFT_ROLE: "tandem.raft.role", UpDown, "{state}", "1 for this node's role in a Raft group, 0 for the other one.";
    RAFT_COMMIT: "tandem.raft.commit.duration", Histogram, "s", "Until a proposal of this node is agreed on.";
    VRRP_STATE: "tandem.vrrp.state", UpDown, "{state}", "1 for the state of a virtual router here, 0 for the others.";
    CONVERGENCE: "tandem.rib.convergence.duration", Histogram, "s", "For how long a protocol's stale routes were held.";
    PROGRAMMING: "tandem.fib.programming.duration", Histogram, "s", "From news of routes until the data plane has them.";
    BGP_STATE: "tandem.bgp.peer.state", UpDown, "{state}", "1 for the state of the session with a BGP neighbour, 0 for the others.";
    BGP_UPTIME: "tandem.bgp.peer.uptime", Gauge, "s", "Since that session is established.";
    BGP_PREFIXES: "tandem.bgp.peer.prefixes", UpDown, "{prefix}", "Accepted of a BGP neighbour, and sent to it.";
    OSPF_STATE: "tandem.ospf.neighbor.state", UpDown, "{state}", "1 for the state of an OSPF neighbour, 0 for the others.";
    UPTIME: "process.uptime", Gauge, "s", "Since the node has started.";
    RECOVERY: "tandem.ws.recovery.duration", Histogram, "s", "From the request to recover a session until its answer.";
    REQUEST: "http.server.request.duration", Histogram, "s", "From a REST call until its response is made.";
    SAMPLE: "tandem.stats.sample.duration", Histogram, "s", "The work on one sample of the registry.";
    COMMIT: "tandem.config.commit.duration", Histogram, "s", "From an order to commit until its answer.";
}

type Attributes = Vec<(&'static str, String)>;

/// One series of a [`Kind`], now.
#[derive(Clone, Debug, PartialEq)]
pub struct Measure {
    pub(crate) kind: &'static Kind,
    pub(crate) attributes: Attributes,
    pub(crate) value: Value,
}

/// What a series says.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// In its instrument's unit.
    Number(f64),
    /// Of a histogram, since the node's start.
    Durations(Box<Durations>),
}

impl From<f64> for Value {
    fn from(number: f64) -> Self {
        Self::Number(number)
    }
}

impl From<Durations> for Value {
    fn from(durations: Durations) -> Self {
        Self::Durations(Box::new(durations))
    }
}

impl Kind {
    /// Its series with these attributes.
    pub fn of(
        &'static self,
        attributes: &[(&'static str, &str)],
        value: impl Into<Value>,
    ) -> Measure {
        Measure {
            kind: self,
            attributes: owned(attributes),
            value: value.into(),
        }
    }

    /// A series for each of `states` under the attribute `name`: 1 for the `present` one, 0 for the others. One that is not
    /// among them is added, so that the sum is always 1.
    pub fn one_hot(
        &'static self,
        attributes: &[(&'static str, &str)],
        (name, states): (&'static str, &[&str]),
        present: &str,
    ) -> Vec<Measure> {
        let present = present.to_ascii_lowercase().replace('-', "_");
        let unlisted = Some(present.as_str()).filter(|it| !states.contains(it));
        let series = |state: &str| {
            let value = f64::from(u8::from(state == present));
            self.of(&[attributes, &[(name, state)]].concat(), value)
        };
        states.iter().copied().chain(unlisted).map(series).collect()
    }
}

/// Histograms of what nobody else keeps count of. Clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Timings(Arc<Mutex<BTreeMap<(&'static Kind, Attributes), Durations>>>);

impl Timings {
    /// Makes a series of something rare before it happens: else Prometheus sees no increase the first time.
    pub fn expect(&self, kind: &'static Kind, attributes: &[(&'static str, &str)]) {
        self.0.lock().entry((kind, owned(attributes))).or_default();
    }

    /// Something has taken so long.
    pub fn add(&self, kind: &'static Kind, attributes: &[(&'static str, &str)], took: Duration) {
        let (series, mut all) = ((kind, owned(attributes)), self.0.lock());
        if all.len() < SERIES || all.contains_key(&series) {
            all.entry(series).or_default().add(took);
        }
    }

    /// All that there are.
    pub fn measures(&self) -> Vec<Measure> {
        let all = self.0.lock();
        let measures = all.iter().map(|((kind, attributes), durations)| Measure {
            kind,
            attributes: attributes.clone(),
            value: (*durations).into(),
        });
        measures.collect()
    }
}

fn owned(attributes: &[(&'static str, &str)]) -> Attributes {
    let pairs = attributes.iter();
    pairs
        .map(|(name, value)| (*name, (*value).to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn o22_the_states_of_one_thing_sum_to_one_whatever_it_is_in() {
        for (present, values) in [
            ("No-Quorum", &[0.0, 1.0][..]),
            ("unheard-of", &[0.0, 0.0, 1.0]),
        ] {
            let series = VERDICT.one_hot(&[], ("state", &["protected", "no_quorum"]), present);
            let expected = values.iter().copied().map(Value::Number);
            assert!(
                series.into_iter().map(|it| it.value).eq(expected),
                "{present}"
            );
        }
    }

    #[test]
    fn series_beyond_the_bound_are_not_kept_and_the_others_go_on() {
        let timings = Timings::default();
        for route in (0..=SERIES).chain([0]) {
            timings.add(&REQUEST, &[("route", &route.to_string())], Duration::ZERO);
        }
        let all = timings.measures();
        assert_eq!(all.len(), SERIES);
        assert!(matches!(&all[0].value, Value::Durations(it) if it.count() == 2));
    }
}
