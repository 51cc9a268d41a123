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

/// A closed connection stays for four minutes (RFC 5382 REQ-5), and its port for some seconds more.
const TIMEOUT: Duration = Duration::from_mins(6);
/// Between two looks.
const LOOK: Duration = Duration::from_secs(2);

/// Sums over both nodes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Leaks {
    sessions: u32,
    ports: u32,
    flows: u32,
}

impl Leaks {
    /// Looks until nothing is left, or for as long as anything may be.
    pub(super) fn wait_for_none(
        stage: &mut Testbed,
        clock: Clock,
        progress: &Progress,
    ) -> anyhow::Result<Self> {
        let deadline = clock.now() + TIMEOUT;
        loop {
            stage.cluster.check_running()?;
            let left = Self::look(stage)?;
            progress.detail(&left.to_string());
            if left.all() == 0 || clock.now() >= deadline {
                return Ok(left);
            }
            std::thread::sleep(LOOK);
        }
    }

    fn look(stage: &Testbed) -> anyhow::Result<Self> {
        let mut left = Self {
            flows: flows()?,
            ..Self::default()
        };
        for side in Side::BOTH {
            let figure = |metric| stage.cluster.of_sessions(side, metric);
            left.sessions += whole(figure("session-count")?)?;
            left.ports += whole(figure("source-nat-port-count")?)?;
        }
        Ok(left)
    }

    pub(super) const fn all(&self) -> u32 {
        self.sessions + self.ports + self.flows
    }

    pub(super) fn as_json(&self) -> Value {
        json!({ "sessions": self.sessions, "nat_ports": self.ports, "kernel_flows": self.flows })
    }
}

impl fmt::Display for Leaks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            sessions,
            ports,
            flows,
        } = self;
        write!(
            f,
            "{sessions} sessions, {ports} NAT ports and {flows} flows in the kernel are left"
        )
    }
}

fn whole(figure: f64) -> anyhow::Result<u32> {
    Ok(format!("{figure:.0}").parse()?)
}

/// Flows that the kernel forwards by itself, for any node of this machine.
fn flows() -> anyhow::Result<u32> {
    let mut all = 0;
    // Who has no right to look sees none, and others' maps may go at any moment.
    for info in loaded_maps().filter_map(Result::ok) {
        let count = match info.name_as_str() {
            Some("flows4") => entries::<[u8; 16], [u8; 48]>(info.id())?,
            Some("flows6") => entries::<[u8; 40], [u8; 72]>(info.id())?,
            Some(_) | None => 0,
        };
        all += count;
    }
    Ok(all)
}

fn entries<K: Pod, V: Pod>(id: u32) -> anyhow::Result<u32> {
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
