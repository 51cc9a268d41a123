//! What operators ask about sessions, in pieces small enough that no packet waits for them.

use std::net::IpAddr;

use session::Share;
use tokio::sync::oneshot;
use types::{Direction, Instant, SessionId, SessionRecord, Volume};

use crate::worker::command::Command;
use crate::model::error::Stopped;
use crate::control::handle::Handle;
use crate::state::outbox::Outbox;
use crate::shard::Shard;

/// Places that are looked at for one piece of a list: some hundred microseconds of a worker's time.
const PLACES: u32 = 512;
/// Sessions whose volumes are asked for at once: two questions to the kernel for each.
const VOLUMES: usize = 64;

/// A line of the list of sessions.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Listed {
    /// The session. The timeouts of a closing connection are those that apply on this node.
    pub record: SessionRecord,
    /// What this node has forwarded of it lately, in bits a second of both directions.
    pub bandwidth: u64,
}

/// What a node has seen of a session, in both directions.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Volumes {
    /// From the side that opened it.
    pub forward: Volume,
    /// Back to it.
    pub reverse: Volume,
    /// Where its dialogue with a peer stands, if it has one.
    pub dialogue: Option<svr::dialogue::State>,
}

impl Handle {
    /// Gives all sessions to `each`. The processors go on with their packets in between, so it is no picture of one moment.
    pub async fn sessions(&self, mut each: impl FnMut(Listed) + Send) -> Result<(), Stopped> {
        let _stay = self.0.moving.read().await;
        let crew = self.0.crew.load_full();
        let mut rests: Vec<_> = crew.workers.iter().map(|worker| (worker, 0)).collect();
        while !rests.is_empty() {
            let mut answers = Vec::new();
            for (worker, from) in rests {
                let (reply, answer) = oneshot::channel();
                worker.send(Command::Sessions { from, reply }).await?;
                answers.push((worker, answer));
            }
            rests = Vec::new();
            for (worker, answer) in answers {
                let (records, rest) = answer.await.map_err(|_| Stopped)?;
                records.into_iter().for_each(&mut each);
                rests.extend(rest.map(|from| (worker, from)));
            }
        }
        Ok(())
    }

    /// Whose the sessions are, by each processor. What has come and gone is told once: there is to be one caller.
    pub async fn take_shares(&self) -> Result<Vec<Share>, Stopped> {
        let _stay = self.0.moving.read().await;
        let mut shares = Vec::new();
        for worker in &self.0.crew.load_full().workers {
            let (reply, answer) = oneshot::channel();
            worker.send(Command::Shares { reply }).await?;
            shares.extend(answer.await.map_err(|_| Stopped)?);
        }
        Ok(shares)
    }

    /// The configured size of the session table.
    #[must_use]
    pub fn max_sessions(&self) -> u64 {
        self.0.live.load().topology.plan.limits.max_sessions as u64
    }

    /// For each address that sessions are translated to: the ports that they have, in its busiest protocol.
    pub fn ports_in_use(&self) -> Vec<(IpAddr, u32)> {
        self.0.shared.nat.lock().busiest().collect()
    }

    /// What this node has seen of some sessions. Those that are gone by now are not in the answer.
    pub async fn volumes(
        &self,
        sessions: &[SessionId],
    ) -> Result<Vec<(SessionId, Volumes)>, Stopped> {
        let _stay = self.0.moving.read().await;
        let crew = self.0.crew.load_full();
        let mut volumes = Vec::with_capacity(sessions.len());
        // Each session is one worker's, and nobody knows whose.
        for chunk in sessions.chunks(VOLUMES * crew.workers.len().max(1)) {
            let mut answers = Vec::new();
            for worker in &crew.workers {
                let (reply, answer) = oneshot::channel();
                let sessions = chunk.to_vec();
                worker.send(Command::Volumes { sessions, reply }).await?;
                answers.push(answer);
            }
            for answer in answers {
                volumes.extend(answer.await.map_err(|_| Stopped)?);
            }
        }
        Ok(volumes)
    }
}

impl Shard {
    /// A piece of the list of sessions, and where the next one begins.
    pub fn records(&self, from: u32) -> (Vec<Listed>, Option<u32>) {
        let table = &self.state.table;
        let until = from.saturating_add(PLACES).min(table.places());
        let slots = (from..until).filter_map(|place| table.at(place));
        let listed = |slot| {
            let session = table.get(slot)?;
            let mut record = session.record();
            let timeout = session.idle_timeout_under(table.limits());
            if timeout < record.idle_timeout() {
                record.timeout_ms = u32::try_from(timeout.as_millis()).ok()?;
                record.initial_timeout_ms = record.timeout_ms;
            }
            Some(Listed {
                record,
                bandwidth: table.bandwidth(slot),
            })
        };
        (
            slots.filter_map(listed).collect(),
            (until < table.places()).then_some(until),
        )
    }

    /// Looks at what the next few sessions have carried; returns when to go on.
    pub(crate) fn survey(&mut self, out: &impl Outbox) -> Instant {
        self.state.table.survey(self.env.now, |session, direction| {
            out.repeated(session.arrives_at(direction), &session.key(direction))
                .volume
        })
    }

    /// What has gone by of those sessions that are here, by this shard and by the fast path.
    pub fn volumes(&self, sessions: &[SessionId], out: &impl Outbox) -> Vec<(SessionId, Volumes)> {
        let table = &self.state.table;
        let volumes = |id: &SessionId| {
            let session = table.get(table.find(*id)?)?;
            let volume = |direction| {
                let mut volume = session.volume(direction);
                if session.is_repeated(direction) {
                    let (ingress, key) = (session.arrives_at(direction), session.key(direction));
                    volume.add(out.repeated(ingress, &key).volume);
                }
                volume
            };
            let volumes = Volumes {
                forward: volume(Direction::Forward),
                reverse: volume(Direction::Reverse),
                dialogue: session.peered().map(|it| it.dialogue.state()),
            };
            Some((*id, volumes))
        };
        sessions.iter().filter_map(volumes).collect()
    }
}
