//! Counts the sessions, NAT ports and XDP flows that remain after all sessions have expired.

use std::fmt;
use std::time::Duration;

use anyhow::bail;
use aya::Pod;
use aya::maps::{HashMap, Map, MapData, loaded_maps};
use runtime::Clock;
use serde_json::{Value, json};

use lab::demo::testbed::Testbed;
use lab::progress::Progress;
use lab::topology::Side;

/// Time allowed for all state to expire. A closed connection is kept for four minutes (RFC 5382 REQ-5), and its NAT
/// port for a few more seconds.
const MAX_WAIT_FOR_SESSION_EXPIRY: Duration = Duration::from_mins(6);
/// Interval between two counts of the sessions, NAT ports and XDP flows that have not expired yet.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The numbers of sessions, NAT ports and XDP flows that have not expired, summed over both nodes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LeakCounts {
    sessions: u32,
    nat_ports: u32,
    xdp_flows: u32,
}

impl LeakCounts {
    /// Polls until no session, NAT port or XDP flow remains or the timeout expires, and returns the last counts.
    pub(super) fn wait_until_zero(
        testbed: &mut Testbed,
        clock: Clock,
        progress: &Progress,
    ) -> anyhow::Result<Self> {
        let deadline = clock.now() + MAX_WAIT_FOR_SESSION_EXPIRY;
        loop {
            testbed.cluster.check_running()?;
            let left = Self::count_remaining(testbed)?;
            progress.set_spinner_message(&left.to_string());
            if left.total() == 0 || clock.now() >= deadline {
                return Ok(left);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn count_remaining(testbed: &Testbed) -> anyhow::Result<Self> {
        let mut left = Self {
            xdp_flows: count_xdp_flows()?,
            ..Self::default()
        };
        for side in Side::BOTH {
            let value = |metric| testbed.cluster.session_metric(side, metric);
            left.sessions += round_to_u32(value("session-count")?)?;
            left.nat_ports += round_to_u32(value("source-nat-port-count")?)?;
        }
        Ok(left)
    }

    pub(super) const fn total(&self) -> u32 {
        self.sessions + self.nat_ports + self.xdp_flows
    }

    pub(super) fn as_json(&self) -> Value {
        json!({ "sessions": self.sessions, "nat_ports": self.nat_ports, "kernel_flows": self.xdp_flows })
    }
}

impl fmt::Display for LeakCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            sessions,
            nat_ports,
            xdp_flows,
        } = self;
        write!(
            f,
            "{sessions} sessions, {nat_ports} NAT ports and {xdp_flows} flows in the kernel are left"
        )
    }
}

fn round_to_u32(value: f64) -> anyhow::Result<u32> {
    Ok(format!("{value:.0}").parse()?)
}

/// Counts the XDP flows of all nodes on this machine.
fn count_xdp_flows() -> anyhow::Result<u32> {
    let mut all = 0;
    // Ignore errors: an unprivileged user sees no maps, and other processes' maps can disappear at any time.
    for info in loaded_maps().filter_map(Result::ok) {
        let count = match info.name_as_str() {
            Some("flows4") => count_map_entries::<[u8; 16], [u8; 48]>(info.id())?,
            Some("flows6") => count_map_entries::<[u8; 40], [u8; 72]>(info.id())?,
            Some(_) | None => 0,
        };
        all += count;
    }
    Ok(all)
}

fn count_map_entries<K: Pod, V: Pod>(id: u32) -> anyhow::Result<u32> {
    let Ok(map) = MapData::from_id(id) else {
        return Ok(0);
    };
    let map = HashMap::<_, K, V>::try_from(Map::HashMap(map))?;
    let mut count = 0;
    for key in map.keys() {
        if key.is_err() {
            bail!("the kernel's flows cannot be listed");
        }
        count += 1;
    }
    Ok(count)
}
