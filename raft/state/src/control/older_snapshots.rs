//! Reads the control snapshots that stores of earlier releases hold. Nothing writes these formats.

use super::state::ControlState;
use crate::snapshot::SnapshotError;

/// The format of cluster version 13, and the oldest that a release wrote: the positional fields without extensions.
const FORMAT_WITHOUT_EXTENSIONS: u8 = 9;

/// Returns `None` for an unknown `format`.
pub(super) fn decode(format: u8, content: &[u8]) -> Option<Result<ControlState, SnapshotError>> {
    (format == FORMAT_WITHOUT_EXTENSIONS)
        .then(|| postcard::from_bytes(content).map_err(SnapshotError::Damaged))
}
