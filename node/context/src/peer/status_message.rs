//! Encodes and decodes the status message that each node sends to its peer.

use ha::measured::HealthMeasurements;
use ha::report::StatusReport;
use raft_state::VersionedEncoding;
use runtime::Clock;
use serde::{Deserialize, Serialize};
use types::extensions::{self, Extensions};
use types::{Instant, NodeId};

/// The tags of the status message's extension fields.
const TAG_NAT_EXHAUSTED: u8 = 1;
const TAG_TABLE_FULL: u8 = 2;
const TAG_NO_NEXT_HOP: u8 = 3;
const TAG_VIRTUAL_MAC_BLOCKED: u8 = 4;
const TAG_FAILED_PATHS: u8 = 5;
const TAG_MEASUREMENTS: u8 = 6;
/// The tag of the sum of the sender's clock steps, which is the last extension.
const TAG_CLOCK_STEPS: u8 = 16;

/// The status message extension that carries a node's service faults and link check results.
#[derive(Debug, Deserialize, Serialize)]
struct MeasurementsExtension(HealthMeasurements);

impl VersionedEncoding for MeasurementsExtension {
    const VERSION: u8 = 1;
}

/// The status that a node sends to its peer. Add fields as extensions of [`VersionedEncoding`], which every build skips
/// if it does not know them; a peer ignores a status with another version byte.
#[derive(Debug, Deserialize, Serialize)]
pub struct StatusMessage(
    pub StatusReport,
    /// The sender's [`Clock::steps_since_start_us`].
    #[serde(skip)]
    pub i64,
);

impl VersionedEncoding for StatusMessage {
    const VERSION: u8 = 11;

    fn write_extensions(&self, out: &mut Vec<u8>) {
        let faults = &self.0.facts.traffic;
        if faults.nat_ports_exhausted {
            extensions::write_field(out, TAG_NAT_EXHAUSTED, &[]);
        }
        if faults.session_table_full {
            extensions::write_field(out, TAG_TABLE_FULL, &[]);
        }
        if let Some(names) = &faults.routes_without_next_hop {
            extensions::write_field(out, TAG_NO_NEXT_HOP, names.as_bytes());
        }
        if let Some(devices) = &faults.devices_blocking_virtual_mac {
            extensions::write_field(out, TAG_VIRTUAL_MAC_BLOCKED, devices.as_bytes());
        }
        if !faults.failed_paths.is_empty() {
            let ids = faults.failed_paths.iter().flat_map(|it| it.to_be_bytes());
            extensions::write_field(out, TAG_FAILED_PATHS, &ids.collect::<Vec<_>>());
        }
        let measured = faults.measurements.clone().map(MeasurementsExtension);
        if let Some(Ok(bytes)) = measured.map(|it| it.encode()) {
            extensions::write_field(out, TAG_MEASUREMENTS, &bytes);
        }
        if self.1 != 0 {
            extensions::write_field(out, TAG_CLOCK_STEPS, &self.1.to_be_bytes());
        }
    }

    fn read_extensions(&mut self, fields: Extensions<'_>) -> Result<(), raft_state::SnapshotError> {
        let (ids, _) = fields.get(TAG_FAILED_PATHS).unwrap_or_default().as_chunks();
        let text = |tag| Some(String::from_utf8_lossy(fields.get(tag)?).into_owned());
        self.0.facts.traffic = ha::verdict::TrafficFaults {
            measurements: fields
                .get(TAG_MEASUREMENTS)
                .and_then(|it| Some(MeasurementsExtension::decode(it).ok()?.0)),
            failed_paths: ids.iter().copied().map(u64::from_be_bytes).collect(),
            nat_ports_exhausted: fields.get(TAG_NAT_EXHAUSTED).is_some(),
            session_table_full: fields.get(TAG_TABLE_FULL).is_some(),
            devices_blocking_virtual_mac: text(TAG_VIRTUAL_MAC_BLOCKED),
            routes_without_next_hop: text(TAG_NO_NEXT_HOP),
        };
        let steps = fields
            .get(TAG_CLOCK_STEPS)
            .and_then(|it| it.try_into().ok());
        self.1 = steps.map_or(0, i64::from_be_bytes);
        Ok(())
    }
}

pub fn send(cluster: &raft::StateGroupHandle, report: StatusReport, clock: Clock) {
    match StatusMessage(report, clock.steps_since_start_us()).encode() {
        Ok(bytes) => cluster.set_status_message_for_peer(bytes),
        Err(error) => tracing::error!(%error, "cannot encode the status message for the peer"),
    }
}

/// The latest status report from `node` and its arrival time; `None` if that time equals `known`.
pub fn latest_report_if_new(
    cluster: &raft::StateGroupHandle,
    node: NodeId,
    known: Option<Instant>,
) -> Option<(StatusReport, Instant)> {
    let (bytes, at) = cluster.last_status_message_from(node)?;
    if known == Some(at) {
        return None;
    }
    match StatusMessage::decode(&bytes) {
        Ok(StatusMessage(report, _)) => Some((report, at)),
        Err(error) => {
            tracing::debug!(%error, %node, "cannot decode the peer's status message");
            None
        }
    }
}
