//! Detects traffic loss on the node that is active during a failover drill (a trial switchover and return).
//!
//! Packets that never arrive cannot be counted, so each interface's rate is compared with its rate before the drill.
//! The rate falls if the switch port rejects the virtual MAC, the node drops packets, or its packets get no replies.
//! Traffic that ended by itself is recognised afterwards: it does not resume when the role returns.

use core::time::Duration;

use serde::{Deserialize, Serialize};
use types::{Giid, Instant};

/// Minimum duration over which packet rates are measured.
pub const PACKET_RATE_WINDOW: Duration = Duration::from_millis(500);
/// The minimum packet rate before a drill (a trial switchover) for which an interface's loss is evaluated.
const MIN_PPS_TO_MEASURE_LOSS: u64 = 50;

/// A sample of the packets received and not dropped on each interface of a node since it started.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct PacketCounts {
    /// When the sample was taken, by that node's monotonic clock.
    pub at: Instant,
    /// The packet count of each interface.
    pub packets: Vec<(Giid, u64)>,
}

/// The packet loss on one interface, relative to its rate before a drill (a trial switchover).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct InterfacePacketLoss {
    /// The interface on which the packet rate fell.
    pub interface: Giid,
    /// The decrease of the packet rate, in percent.
    pub percent: u8,
}

/// Measures packet loss by comparing a node's packet counts with baseline rates.
#[derive(Clone, Debug)]
pub struct PacketLossMeter {
    /// The baseline rate in packets per second of each interface with enough traffic.
    baseline: Vec<(Giid, u64)>,
    window_start: Option<PacketCounts>,
}

impl PacketLossMeter {
    /// Creates a gauge whose baseline is the packet rate of each of `interfaces` between two samples.
    pub fn new(interfaces: &[Giid], [first, last]: [&PacketCounts; 2]) -> Self {
        let rate_of = |id: &Giid| Some((*id, packet_rate(*id, first, last)?));
        let rates = interfaces.iter().filter_map(rate_of);
        let busy = rates.filter(|(_, rate)| *rate >= MIN_PPS_TO_MEASURE_LOSS);
        Self {
            baseline: busy.collect(),
            window_start: None,
        }
    }

    /// Restricts the measurement to one interface.
    #[must_use]
    pub fn restricted_to(mut self, interface: Giid) -> Self {
        self.baseline.retain(|(id, _)| *id == interface);
        self
    }

    /// Adds a sample of packet counts. Once `PACKET_RATE_WINDOW` has passed, returns the highest loss of any interface in it.
    pub fn add_sample(&mut self, sample: &PacketCounts) -> Option<InterfacePacketLoss> {
        // The clock and counters of a restarted node begin at zero.
        self.window_start.take_if(|since| since.at > sample.at);
        let since = self.window_start.get_or_insert_with(|| sample.clone());
        if sample.at - since.at < PACKET_RATE_WINDOW {
            return None;
        }
        let since = core::mem::replace(since, sample.clone());
        self.worst_loss([&since, sample])
    }

    /// The worst loss between two samples of either node; `None` if no interface has a baseline.
    pub fn worst_loss(&self, [first, last]: [&PacketCounts; 2]) -> Option<InterfacePacketLoss> {
        let losses = self.baseline.iter().filter_map(|(interface, usual)| {
            let missing = usual.saturating_sub(packet_rate(*interface, first, last)?);
            Some(InterfacePacketLoss {
                interface: *interface,
                percent: u8::try_from(missing.saturating_mul(100) / usual).unwrap_or(100),
            })
        });
        losses.max_by_key(|loss| loss.percent)
    }
}

/// The packet rate of `interface` between two samples, in packets per second.
fn packet_rate(interface: Giid, first: &PacketCounts, last: &PacketCounts) -> Option<u64> {
    let count = |sample: &PacketCounts| {
        let found = sample.packets.iter().find(|(id, _)| *id == interface);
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

    fn packet_counts(millis: u64, lan: u64, wan: u64) -> PacketCounts {
        PacketCounts {
            at: Instant::START + Duration::from_millis(millis),
            packets: vec![(LAN, lan), (WAN, wan)],
        }
    }

    fn loss_meter_with_baseline(lan: u64, wan: u64) -> PacketLossMeter {
        PacketLossMeter::new(
            &[LAN, WAN],
            [&packet_counts(0, 0, 0), &packet_counts(1_000, lan, wan)],
        )
    }

    #[test]
    fn rate_drop_on_one_interface_is_reported_as_loss() {
        let mut gauge = loss_meter_with_baseline(1_000, 1_000);
        assert_eq!(gauge.add_sample(&packet_counts(7_000, 40, 40)), None);
        assert_eq!(
            gauge.add_sample(&packet_counts(7_400, 440, 440)),
            None,
            "too short a time"
        );
        let percent = gauge
            .add_sample(&packet_counts(7_500, 560, 540))
            .map(|loss| loss.percent);
        assert_eq!(percent, Some(0));
        let loss = InterfacePacketLoss {
            interface: WAN,
            percent: 80,
        };
        assert_eq!(
            gauge.add_sample(&packet_counts(8_000, 1_060, 640)),
            Some(loss)
        );
    }

    #[test]
    fn quiet_interfaces_and_those_of_other_groups_are_ignored() {
        let silence = [&packet_counts(0, 0, 0), &packet_counts(500, 0, 0)];
        assert_eq!(loss_meter_with_baseline(49, 49).worst_loss(silence), None);
        let of_lan = PacketLossMeter::new(
            &[LAN],
            [&packet_counts(0, 0, 0), &packet_counts(1_000, 0, 1_000)],
        );
        assert_eq!(of_lan.worst_loss(silence), None);
    }

    #[test]
    fn measurement_window_restarts_when_the_node_restarts() {
        let mut gauge = loss_meter_with_baseline(1_000, 1_000);
        gauge.add_sample(&packet_counts(9_000, 9_000, 9_000));
        assert_eq!(gauge.add_sample(&packet_counts(100, 0, 0)), None);
        let percent = gauge
            .add_sample(&packet_counts(600, 500, 500))
            .map(|loss| loss.percent);
        assert_eq!(percent, Some(0));
    }
}
