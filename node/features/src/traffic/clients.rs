//! Computes each client's rates and totals from the samples of the session processors.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use session::table::{ClientKey, ClientSample, ClientScope};

/// A rate is the average of the newest samples that together cover this time.
const RATE_WINDOW: Duration = Duration::from_secs(5);
/// The most addresses with totals. The least busy ones are forgotten first.
const MAX_ADDRESSES: usize = 16_384;

/// The traffic of one address or host. The nodes exchange this type.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct ClientTraffic {
    pub sessions: u64,
    pub(crate) download_bps: u64,
    pub(crate) upload_bps: u64,
    pub(crate) download_bytes: u64,
    pub(crate) upload_bytes: u64,
}

impl ClientTraffic {
    pub const fn add(&mut self, more: Self) {
        self.sessions += more.sessions;
        self.download_bps += more.download_bps;
        self.upload_bps += more.upload_bps;
        self.download_bytes += more.download_bytes;
        self.upload_bytes += more.upload_bytes;
    }

    /// The sort key that puts the highest rate first, and then the most bytes.
    pub(crate) const fn busiest_first(&self) -> Reverse<(u64, u64)> {
        Reverse((
            self.download_bps + self.upload_bps,
            self.download_bytes + self.upload_bytes,
        ))
    }
}

/// The client traffic that one node has forwarded. The nodes exchange this type.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct ClientTrafficTable {
    pub addresses: Vec<(ClientKey, ClientTraffic)>,
    /// Whether active addresses were left out because there are too many.
    pub is_incomplete: bool,
}

#[derive(Default)]
pub(super) struct ClientMeter {
    /// The recent samples of each session processor, newest first. Their scans take different times.
    windows: Vec<VecDeque<ClientSample>>,
    by_address: HashMap<ClientKey, ClientTraffic>,
    pub(super) scope: Arc<ClientScope>,
}

impl ClientMeter {
    /// Adds the new sample of each session processor that has one, and returns the current figures.
    pub(super) fn update(&mut self, samples: Vec<Option<ClientSample>>) -> ClientTrafficTable {
        self.windows.resize_with(samples.len(), VecDeque::new);
        for (window, sample) in self.windows.iter_mut().zip(samples) {
            let Some(sample) = sample else { continue };
            for (key, counts) in &sample.clients {
                let traffic = self.by_address.entry(*key).or_default();
                traffic.download_bytes += counts.download_bytes;
                traffic.upload_bytes += counts.upload_bytes;
            }
            window.push_front(sample);
            let mut covered = Duration::ZERO;
            window.retain(|it| {
                let is_needed = covered < RATE_WINDOW;
                covered += it.duration;
                is_needed
            });
        }
        self.compute_rates();
        self.by_address.retain(|key, _| self.scope.contains(*key));
        let mut addresses: Vec<_> = self
            .by_address
            .iter()
            .map(|(key, it)| (*key, *it))
            .collect();
        let mut is_incomplete = self.windows.iter().flatten().any(|it| it.is_incomplete);
        if addresses.len() > MAX_ADDRESSES {
            addresses.select_nth_unstable_by_key(MAX_ADDRESSES, |(_, it)| it.busiest_first());
            for (key, traffic) in addresses.drain(MAX_ADDRESSES..) {
                is_incomplete |= traffic.sessions > 0;
                self.by_address.remove(&key);
            }
        }
        ClientTrafficTable {
            addresses,
            is_incomplete,
        }
    }

    fn compute_rates(&mut self) {
        for it in self.by_address.values_mut() {
            (it.sessions, it.download_bps, it.upload_bps) = (0, 0, 0);
        }
        for window in &self.windows {
            let covered: Duration = window.iter().map(|it| it.duration).sum();
            let covered_ms = context::format::millis(covered).max(1);
            for (age, sample) in window.iter().enumerate() {
                for (key, counts) in &sample.clients {
                    let Some(traffic) = self.by_address.get_mut(key) else {
                        continue;
                    };
                    traffic.sessions += if age == 0 { counts.sessions } else { 0 };
                    traffic.download_bps += counts.download_bytes * 8_000 / covered_ms;
                    traffic.upload_bps += counts.upload_bytes * 8_000 / covered_ms;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use session::policy::RangeSet;
    use session::table::ClientCounts;
    use types::Giid;

    use super::*;

    fn meter() -> ClientMeter {
        let scope = ClientScope {
            interfaces: [Giid(1)].into(),
            addresses: RangeSet::all(),
        };
        ClientMeter {
            scope: Arc::new(scope),
            ..ClientMeter::default()
        }
    }

    fn sample(seconds: u64, hosts: std::ops::Range<u32>, download_bytes: u64) -> ClientSample {
        let counts = ClientCounts {
            sessions: 1,
            download_bytes,
            upload_bytes: 0,
        };
        let key = |number| (Giid(1), Ipv4Addr::from_bits(0xc612_0000 + number).into());
        ClientSample {
            clients: hosts.map(|it| (key(it), counts)).collect(),
            duration: Duration::from_secs(seconds),
            is_incomplete: false,
        }
    }

    #[test]
    fn processors_with_different_scan_times_add_up_and_totals_outlast_the_traffic() {
        let mut meter = meter();
        let mut update = |samples| {
            let (_, it) = meter.update(samples).addresses[0];
            (it.sessions, it.download_bps, it.download_bytes)
        };
        let fast = || Some(sample(1, 0..1, 100));
        assert_eq!(
            update(vec![fast(), Some(sample(10, 0..1, 1_000))]),
            (2, 1_600, 1_100)
        );
        assert_eq!(update(vec![fast(), None]), (2, 1_600, 1_200));
        assert_eq!(update(vec![Some(sample(5, 0..0, 0))]), (0, 0, 1_200));
    }

    #[test]
    fn a_full_table_keeps_the_busiest_address() {
        let samples = vec![Some(sample(1, 0..1, 9_000)), Some(sample(1, 1..20_000, 60))];
        let table = meter().update(samples);
        assert_eq!(
            (table.addresses.len(), table.is_incomplete),
            (MAX_ADDRESSES, true)
        );
        assert!(
            table
                .addresses
                .iter()
                .any(|(_, it)| it.download_bytes == 9_000)
        );
    }
}
