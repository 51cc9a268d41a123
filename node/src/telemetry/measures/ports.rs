//! Hardware metrics of the data plane's devices. Traffic comes from Tandem's counters, because the kernel
//! does not see every frame.

use std::collections::BTreeMap;

use forwarding::{InterfaceStatus, Traffic};
use telemetry::{Measure, kinds};
use types::Instant;

use super::INTERFACE;
use super::machine::read;
use super::sensors::status;
use crate::process::format::exact;
use crate::process::threads::numbers;

/// The bytes that each device had received and sent at the last look, and when that was.
#[derive(Debug, Default)]
pub(super) struct Ports(BTreeMap<String, ([u64; 2], Instant)>);

impl Ports {
    /// May wait for drivers.
    pub(super) fn look(&mut self, interfaces: &[InterfaceStatus], now: Instant) -> Vec<Measure> {
        let (before, mut all) = (std::mem::take(&mut self.0), Vec::new());
        let mut devices = BTreeMap::<_, Vec<_>>::new();
        for it in interfaces {
            let drops = [it.traffic.rx_drops, it.traffic.tx_drops];
            all.extend(kinds::NETWORK_DROPS.both_ways(&[(INTERFACE, it.name.as_str())], drops));
            devices.entry(it.device.as_str()).or_default().push(it);
        }
        let table = read("/proc/self/net/dev");
        for (device, interfaces) in devices {
            let named = &[("hw.id", device), ("hw.type", "network")];
            let sum = |of: fn(&Traffic) -> u64| interfaces.iter().map(|it| of(&it.traffic)).sum();
            let bytes: [u64; 2] = [sum(|it| it.rx_bytes), sum(|it| it.tx_bytes)];
            let is_up = interfaces.iter().any(|it| it.link.oper_up);
            all.extend(kinds::PORT_IO.both_ways(named, bytes));
            all.extend(
                kinds::PORT_PACKETS
                    .both_ways(named, [sum(|it| it.rx_packets), sum(|it| it.tx_packets)]),
            );
            all.push(kinds::PORT_UP.of(named, u64::from(is_up)));
            all.extend(status(named, if is_up { "ok" } else { "failed" }));
            if let Some(errors @ [came, went]) = errors(&table, device) {
                all.extend(kinds::NETWORK_ERRORS.both_ways(&[(INTERFACE, device)], errors));
                all.push(kinds::HW_ERRORS.of(named, came + went));
            }
            if let Some(limit) = forwarding::speed(device).map(|mbit| f64::from(mbit) * 1e6 / 8.0) {
                let rate = before
                    .get(device)
                    .and_then(|then| busier_rate(*then, (bytes, now)));
                all.push(kinds::PORT_LIMIT.of(named, limit));
                all.extend(rate.map(|it| kinds::PORT_UTILIZATION.of(named, it / limit)));
            }
            self.0.insert(device.to_owned(), (bytes, now));
        }
        all
    }
}

/// A line of `/proc/net/dev` is "name:", eight figures of what has come and eight of what has gone; the third are errors.
fn errors(table: &str, device: &str) -> Option<[f64; 2]> {
    let name = format!("{device}:");
    let line = table
        .lines()
        .map(str::trim_start)
        .find(|it| it.starts_with(&name))?;
    let figures = numbers(line, &name);
    Some([*figures.get(2)?, *figures.get(10)?])
}

/// In bytes a second; none across a reset of the counters.
fn busier_rate(
    (before, then): ([u64; 2], Instant),
    (bytes, now): ([u64; 2], Instant),
) -> Option<f64> {
    let more = bytes[0]
        .checked_sub(before[0])?
        .max(bytes[1].checked_sub(before[1])?);
    (now > then).then(|| exact(more) / (now - then).as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_the_third_column_and_the_busier_direction_counts() {
        let table =
            " face |bytes\n  eth10: 0 0 9 0 0 0 0 0 0 0 9\n  eth1: 1 2 3 4 5 6 7 8 9 10 11 12\n";
        assert_eq!(
            [errors(table, "eth1"), errors(table, "eth")],
            [Some([3.0, 11.0]), None]
        );
        let (then, now) = (Instant::START, Instant::from_nanos(2_000_000_000));
        assert_eq!(busier_rate(([5, 5], then), ([9, 25], now)), Some(10.0));
        assert_eq!(busier_rate(([5, 5], then), ([1, 25], now)), None);
    }
}
