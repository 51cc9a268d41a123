//! Decodes control snapshots of versions 3 to 9, which lack the later fields.

use super::state::ControlState;
use crate::snapshot::SnapshotError;

/// Decodes a snapshot of versions 3 to 9, or returns `None` for another version. Later versions only added collections
/// at the end, so each missing one is appended as empty: a zero length byte.
pub(super) fn decode(version: u8, content: &[u8]) -> Option<Result<ControlState, SnapshotError>> {
    const EMPTY_LIST: u8 = 0;
    let missing: &[u8] = match version {
        // Role changes, maintenance windows, superseded forced quorums, drills, failover impacts, convergence records
        // and commit annotations.
        3 => &[EMPTY_LIST; 7],
        // The last six of these.
        4 => &[EMPTY_LIST; 6],
        5 => &[EMPTY_LIST; 5],
        6 => &[EMPTY_LIST; 4],
        7 => &[EMPTY_LIST; 2],
        8 => &[EMPTY_LIST],
        9 => &[],
        _ => return None,
    };
    let whole = [content, missing].concat();
    Some(postcard::from_bytes(&whole).map_err(SnapshotError::Damaged))
}

#[cfg(test)]
mod tests {
    use types::Revision;

    use super::*;
    use crate::ControlCommand;
    use crate::snapshot::Versioned;

    #[test]
    fn snapshots_of_versions_3_to_8_decode_with_later_fields_empty() {
        let mut state = ControlState::default();
        state.apply(&ControlCommand::SetConfig {
            base: Revision(0),
            text: "config".to_owned(),
            author: "root".to_owned(),
            at_unix_ms: 9,
        });
        let mut written = state.encode().unwrap();
        for (version, parts) in [(8, 1), (7, 1), (6, 2), (5, 1), (4, 1), (3, 1)] {
            for _ in 0..parts {
                assert_eq!(written.pop(), Some(0), "there is none");
            }
            written[0] = version;
            assert_eq!(ControlState::decode(&written), Ok(state.clone()));
        }
    }
}
