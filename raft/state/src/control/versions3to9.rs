//! Decodes control snapshots of versions 3 to 9, which lack the later fields.

use super::state::ControlState;
use crate::snapshot::SnapshotError;

/// New parts come last, so the older content is the newer one without its end, and an empty part is written as its length.
/// `None` for other versions.
pub(super) fn decode(version: u8, content: &[u8]) -> Option<Result<ControlState, SnapshotError>> {
    const NOTHING: u8 = 0;
    let missing: &[u8] = match version {
        // Changes of roles, maintenance, who gave way, drills, what came of takeovers, and of routing after them; remarks.
        3 => &[NOTHING; 7],
        // The last six of these.
        4 => &[NOTHING; 6],
        5 => &[NOTHING; 5],
        6 => &[NOTHING; 4],
        7 => &[NOTHING; 2],
        8 => &[NOTHING],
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
    fn older_snapshots_are_read_without_what_came_later() {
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
