//! Invariant: the witness votes on log positions and never receives or stores payload.

use raft::MemberKind;

use super::{AppliedState, Invariant, Observation};
use crate::disk::contains_bytes;
use crate::workload::TEXT_FORBIDDEN_ON_WITNESS;

/// Checks that no payload is sent to the witness, applied by it or stored on its disk.
#[derive(Debug, Default)]
pub(super) struct WitnessNeverGetsPayload;

impl Invariant for WitnessNeverGetsPayload {
    fn name(&self) -> &'static str {
        "blind_witness"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::MessageSent {
                to: MemberKind::Witness,
                bytes,
            } if contains_bytes(bytes, TEXT_FORBIDDEN_ON_WITNESS.as_bytes()) => {
                Err("content was sent to the witness".to_owned())
            }
            Observation::Applied {
                kind: MemberKind::Witness,
                position,
                state,
                ..
            } => {
                let holds = match state {
                    AppliedState::Control(state) => **state != state.redacted_for_witness(),
                    AppliedState::State(sessions) => sessions.count > 0,
                };
                if holds {
                    Err(format!("the witness holds content at {position:?}"))
                } else {
                    Ok(())
                }
            }
            Observation::Ended(end) => {
                let has_payload = |member: &&super::FinalMemberState| {
                    member.kind == MemberKind::Witness && member.disk_has_config_text
                };
                match end.members.iter().find(has_payload) {
                    Some(_) => Err("the disk of the witness holds content".to_owned()),
                    None => Ok(()),
                }
            }
            Observation::MessageSent { .. }
            | Observation::Applied { .. }
            | Observation::Requested(_)
            | Observation::Replied { .. }
            | Observation::DiskRestored(_)
            | Observation::Stopped { .. } => Ok(()),
        }
    }
}
