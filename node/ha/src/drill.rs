//! Detects traffic loss on the node that is active during a failover drill.
//!
//! Packets that never arrive cannot be counted, so each interface's rate is compared with its rate before the
//! drill. The rate falls if the switch port rejects the virtual MAC, the node drops packets, or its packets
//! get no replies. Traffic that ended by itself is recognised afterwards: it does not resume when the role
//! returns.

use core::time::Duration;

use serde::{Deserialize, Serialize};
use types::{Giid, Instant};

/// Rates are taken over so long at least.
pub const WINDOW: Duration = Duration::from_millis(500);
/// Of fewer packets a second nothing can be said.
const FEW: u64 = 50;

/// Packets that have come in by each interface of a node and were not dropped, since it started.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Tally {
    /// When they were counted, by that node's clock.
    pub at: Instant,
    /// How many.
    pub packets: Vec<(Giid, u64)>,
}

/// What is missing on one interface.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Loss {
    /// Where.
    pub interface: Giid,
    /// How many of a hundred packets.
    pub percent: u8,
}

/// Compares tallies of one node with the rates that were usual.
#[derive(Clone, Debug)]
pub struct Gauge {
    /// Packets a second, of the interfaces that had enough.
    usual: Vec<(Giid, u64)>,
    /// Where the next window begins.
    since: Option<Tally>,
}

impl Gauge {
    /// What is usual on `interfaces` is what came between these two tallies.
    pub fn new(interfaces: &[Giid], [first, last]: [&Tally; 2]) -> Self {
        let rates = interfaces
            .iter()
            .filter_map(|id| Some((*id, rate(*id, first, last)?)));
        Self {
            usual: rates.filter(|(_, rate)| *rate >= FEW).collect(),
            since: None,
        }
    }

    /// The same for one of its interfaces.
    #[must_use]
    pub fn only(mut self, interface: Giid) -> Self {
        self.usual.retain(|(id, _)| *id == interface);
        self
    }

    /// Takes the next tally. When that ends a window, says where most was missing in it.
    pub fn see(&mut self, tally: &Tally) -> Option<Loss> {
        // A node that has started again counts from the beginning.
        self.since.take_if(|since| since.at > tally.at);
        let since = self.since.get_or_insert_with(|| tally.clone());
        if tally.at - since.at < WINDOW {
            return None;
        }
        let since = core::mem::replace(since, tally.clone());
        self.between([&since, tally])
    }

    /// Where most was missing between two tallies of any node; `None` if too little is usual everywhere.
    pub fn between(&self, [first, last]: [&Tally; 2]) -> Option<Loss> {
        let losses = self.usual.iter().filter_map(|(interface, usual)| {
            let missing = usual.saturating_sub(rate(*interface, first, last)?);
            Some(Loss {
                interface: *interface,
                percent: u8::try_from(missing.saturating_mul(100) / usual).unwrap_or(100),
            })
        });
        losses.max_by_key(|loss| loss.percent)
    }
}

/// Packets a second.
fn rate(interface: Giid, first: &Tally, last: &Tally) -> Option<u64> {
    let count = |tally: &Tally| {
        let found = tally.packets.iter().find(|(id, _)| *id == interface);
        found.map(|(_, packets)| *packets)
    };
    let packets = u128::from(count(last)?.saturating_sub(count(first)?));
    let micros = last.at.saturating_since(first.at).as_micros();
    u64::try_from((packets * 1_000_000).checked_div(micros)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAN: Giid = Giid(1);
    const WAN: Giid = Giid(2);

    fn tally(millis: u64, lan: u64, wan: u64) -> Tally {
        Tally {
            at: Instant::START + Duration::from_millis(millis),
            packets: vec![(LAN, lan), (WAN, wan)],
        }
    }

    fn gauge(lan: u64, wan: u64) -> Gauge {
        Gauge::new(&[LAN, WAN], [&tally(0, 0, 0), &tally(1_000, lan, wan)])
    }

    #[test]
    fn answers_that_stay_away_are_a_loss_though_questions_go_on() {
        let mut gauge = gauge(1_000, 1_000);
        assert_eq!(gauge.see(&tally(7_000, 40, 40)), None);
        assert_eq!(gauge.see(&tally(7_400, 440, 440)), None, "too short a time");
        let percent = gauge.see(&tally(7_500, 560, 540)).map(|loss| loss.percent);
        assert_eq!(percent, Some(0));
        let loss = Loss {
            interface: WAN,
            percent: 80,
        };
        assert_eq!(gauge.see(&tally(8_000, 1_060, 640)), Some(loss));
    }

    #[test]
    fn a_quiet_interface_and_one_of_another_group_say_nothing() {
        let silence = [&tally(0, 0, 0), &tally(500, 0, 0)];
        assert_eq!(gauge(49, 49).between(silence), None);
        let of_lan = Gauge::new(&[LAN], [&tally(0, 0, 0), &tally(1_000, 0, 1_000)]);
        assert_eq!(of_lan.between(silence), None);
    }

    #[test]
    fn a_node_that_has_started_again_is_measured_from_there() {
        let mut gauge = gauge(1_000, 1_000);
        gauge.see(&tally(9_000, 9_000, 9_000));
        assert_eq!(gauge.see(&tally(100, 0, 0)), None);
        let percent = gauge.see(&tally(600, 500, 500)).map(|loss| loss.percent);
        assert_eq!(percent, Some(0));
    }
}
