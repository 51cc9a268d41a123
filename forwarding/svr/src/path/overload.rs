//! Keeps a path up while this router itself may be dropping the peer's hellos.

use core::time::Duration;

use types::Instant;

use super::{PeerPath, Status, startup_grace_period};

/// The longest time by which overload delays the detection of a dead path. The peer is asked for 500 hellos meanwhile.
const MAX_EXCUSED_SILENCE: Duration = Duration::from_secs(10);

impl PeerPath {
    /// Counts the peer's silence only from `overloaded_at`, and asks for hellos once the usual time has passed.
    pub(super) fn excuse_silence_until(&mut self, overloaded_at: Instant) {
        let silence = match self.state.status {
            Status::Unknown => Some((self.state.status_since, startup_grace_period(&self.plan))),
            // A peer that hears nothing still sends hellos, which BFD discards.
            Status::Up | Status::HoldDown => {
                let detection_time = self.bfd.status().detection_time;
                self.bfd.last_received_at().zip(detection_time)
            }
            Status::Down => None,
        };
        let Some((since, allowed)) = silence.filter(|(since, _)| *since < overloaded_at) else {
            return;
        };
        let latest = since + MAX_EXCUSED_SILENCE;
        let counts_from = overloaded_at.min(latest);
        self.bfd.restart_detection_time(counts_from);
        if self.state.status == Status::Unknown {
            self.status_deadline = counts_from + allowed;
        }
        self.hole_punch
            .schedule_if_idle(since + allowed, latest + allowed);
    }
}
