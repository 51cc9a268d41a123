//! Hardware metrics of the data plane's devices. Traffic comes from Tandem's counters, because the kernel
//! does not see every frame.

use std::collections::BTreeMap;

use context::format::count_to_f64;
use forwarding::{InterfaceStatus, Traffic};
use telemetry::{Measurement, kinds};
use types::Instant;

use super::INTERFACE_KEY;
use super::machine::read_or_empty;
use super::sensors::hw_status_measures;
use crate::process::threads::numbers_after_label;

/// Each device's received and sent byte counters at the last poll, and the time of that poll.
#[derive(Debug, Default)]
pub(super) struct DeviceTrafficSampler(BTreeMap<String, ([u64; 2], Instant)>);

impl DeviceTrafficSampler {
    /// Reads the hardware metrics of the network device of each of `interfaces`. May block in device drivers.
    pub(super) fn sample(
        &mut self,
        interfaces: &[InterfaceStatus],
        now: Instant,
    ) -> Vec<Measurement> {
        let (before, mut all) = (std::mem::take(&mut self.0), Vec::new());
        let mut devices = BTreeMap::<_, Vec<_>>::new();
        for it in interfaces {
            let drops = [it.traffic.rx_drops, it.traffic.tx_drops];
            let labels = [(INTERFACE_KEY, it.name.as_str())];
            all.extend(kinds::NETWORK_DROPS.rx_tx_measurements(&labels, drops));
            devices.entry(it.device.as_str()).or_default().push(it);
        }
        let table = read_or_empty("/proc/self/net/dev");
        for (device, interfaces) in devices {
            let named = &[("hw.id", device), ("hw.type", "network")];
            let sum = |of: fn(&Traffic) -> u64| interfaces.iter().map(|it| of(&it.traffic)).sum();
            let bytes: [u64; 2] = [sum(|it| it.rx_bytes), sum(|it| it.tx_bytes)];
            let is_up = interfaces.iter().any(|it| it.link.oper_up);
            all.extend(kinds::PORT_IO.rx_tx_measurements(named, bytes));
            let packets: [u64; 2] = [sum(|it| it.rx_packets), sum(|it| it.tx_packets)];
            all.extend(kinds::PORT_PACKETS.rx_tx_measurements(named, packets));
            all.push(kinds::PORT_UP.measurement(named, u64::from(is_up)));
            let state = if is_up { "ok" } else { "failed" };
            all.extend(hw_status_measures(named, state));
            if let Some(errors @ [rx, tx]) = parse_device_errors(&table, device) {
                all.extend(
                    kinds::NETWORK_ERRORS.rx_tx_measurements(&[(INTERFACE_KEY, device)], errors),
                );
                all.push(kinds::HW_ERRORS.measurement(named, rx + tx));
            }
            if let Some(mbps) = forwarding::link_speed_mbps(device) {
                let (limit, last) = (f64::from(mbps) * 1e6 / 8.0, before.get(device));
                let rate = last.and_then(|then| max_byte_rate(*then, (bytes, now)));
                all.push(kinds::PORT_LIMIT.measurement(named, limit));
                all.extend(rate.map(|it| kinds::PORT_UTILIZATION.measurement(named, it / limit)));
            }
            self.0.insert(device.to_owned(), (bytes, now));
        }
        all
    }
}

/// Parses a device's receive and transmit errors from `/proc/net/dev`. Each line has eight receive and eight transmit
/// columns; errors are the third of each.
fn parse_device_errors(table: &str, device: &str) -> Option<[f64; 2]> {
    let name = format!("{device}:");
    let mut lines = table.lines().map(str::trim_start);
    let line = lines.find(|it| it.starts_with(&name))?;
    let figures = numbers_after_label(line, &name);
    Some([*figures.get(2)?, *figures.get(10)?])
}

/// The higher of the receive and transmit rates between two byte counter samples, in bytes per second; `None` if the
/// counters were reset.
fn max_byte_rate(
    (before, then): ([u64; 2], Instant),
    (bytes, now): ([u64; 2], Instant),
) -> Option<f64> {
    let received = bytes[0].checked_sub(before[0])?;
    let more = received.max(bytes[1].checked_sub(before[1])?);
    (now > then).then(|| count_to_f64(more) / (now - then).as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_net_dev_errors_are_parsed_and_the_rate_uses_the_busier_direction() {
        let table =
            " face |bytes\n  eth10: 0 0 9 0 0 0 0 0 0 0 9\n  eth1: 1 2 3 4 5 6 7 8 9 10 11 12\n";
        assert_eq!(
            [
                parse_device_errors(table, "eth1"),
                parse_device_errors(table, "eth")
            ],
            [Some([3.0, 11.0]), None]
        );
        let (then, now) = (Instant::START, Instant::from_nanos(2_000_000_000));
        assert_eq!(max_byte_rate(([5, 5], then), ([9, 25], now)), Some(10.0));
        assert_eq!(max_byte_rate(([5, 5], then), ([1, 25], now)), None);
    }
}
