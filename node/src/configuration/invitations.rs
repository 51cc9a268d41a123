//! Deletes the `invitation-expires` of each peer that has made its first contact.
//!
//! The data plane refuses a first handshake after that time. Only the configuration survives a restart, a takeover and a
//! restore, so a commit records that an invitation was used.

use std::collections::BTreeMap;
use std::time::Duration;

use config::edit::Edit;
use config::schema::peer_keys::INVITATION_EXPIRES;
use context::running::RunningConfig;
use raft::ControlGroupHandle;
use raft_state::{ConfirmationState, ControlCommand};
use runtime::actor::Event;
use runtime::{Actor, Clock, watch};
use types::{Instant, Name};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time from the first contact to the commit, in which the operator who set up the peer can make further changes
/// without a conflict.
const COMMIT_DELAY: Duration = Duration::from_mins(1);

pub(crate) struct InvitationRecorder {
    pub(crate) router: String,
    pub(crate) control: ControlGroupHandle,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) clock: Clock,
    pub(crate) running: watch::Receiver<RunningConfig>,
    /// When to record each used invitation, by its peer and expiry.
    pub(crate) used: BTreeMap<(Name, u64), Instant>,
    pub(crate) check_at: Option<Instant>,
}

impl Actor for InvitationRecorder {
    /// A wake-up after the configuration has changed.
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.running.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.check_at
    }

    async fn handle(&mut self, _: Event<()>, now: Instant) {
        let running = self.running.cloned();
        let peers = running
            .valid
            .router(&self.router)
            .into_iter()
            .flat_map(|it| &it.peers);
        let open: Vec<_> = peers
            .filter_map(|it| Some((it.name.clone(), it.invitation_expires_unix_s?)))
            .collect();
        self.used.retain(|it, _| open.contains(it));
        let soon_unix_s = self.clock.unix_millis() / 1_000 + 2 * COMMIT_DELAY.as_secs();
        for (peer, expiry) in &open {
            let status = self.data_plane.status().svr_key_exchange(peer, now);
            if status.last_handshake.is_some() {
                let at = if *expiry < soon_unix_s {
                    now
                } else {
                    now + COMMIT_DELAY
                };
                self.used.entry((peer.clone(), *expiry)).or_insert(at);
            }
        }
        if let Some(command) = self.next_commit(&running, now)
            && let Err(error) = self.control.propose(command).await
        {
            tracing::debug!(%error, "cannot record that an invitation was used; retrying");
        }
        self.check_at = (!open.is_empty()).then(|| self.clock.next_tick(CHECK_INTERVAL));
    }
}

impl InvitationRecorder {
    /// The commit for the invitations that are due; `None` while another commit is unapplied or unconfirmed.
    fn next_commit(&self, running: &RunningConfig, now: Instant) -> Option<ControlCommand> {
        let due = self.used.iter().filter(|(_, at)| **at <= now);
        let due: Vec<_> = due.map(|((peer, _), _)| peer.as_str()).collect();
        let state = self.control.state();
        let is_settled = matches!(
            state.confirmation_state(),
            None | Some(ConfirmationState::Confirmed)
        );
        if due.is_empty() || !is_settled || state.revision() != running.revision {
            return None;
        }
        let mut candidate = config::parse(&state.config()?.text).ok()?;
        for peer in &due {
            let entry =
                Edit::read(&format!("authority router {} peer {peer}", self.router)).ok()?;
            let unset = Edit::Unset(entry.path().clone(), &INVITATION_EXPIRES, None);
            candidate.apply(&unset).ok()?;
        }
        Some(ControlCommand::SetConfig {
            base: running.revision,
            text: config::render(&candidate),
            author: format!("first contact of peer {}", due.first()?),
            at_unix_ms: self.clock.unix_millis(),
        })
    }
}
