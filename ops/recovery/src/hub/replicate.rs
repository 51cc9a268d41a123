//! Replicates messages to the peer before they are sent to clients.
//!
//! One batch is in flight at a time and carries all changes since the previous one. Its acknowledgement
//! releases its messages for writing.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;
use types::Instant;

use super::Hub;
use super::replica::{Batch, parcel};
use crate::peer_message::{RequestKind, SessionUpdate, Verdict};
use crate::session::SessionId;
use crate::{Action, Peer, PeerRequest, Replication};

/// Between two rosters, and after a shipment that was lost.
pub(super) const ROSTER: Duration = Duration::from_secs(1);

/// Bytes after which a shipment takes no more sessions: heartbeats share the link.
const BATCH_LIMIT: usize = 1 << 20;

impl Hub {
    /// Gives the letter's number.
    pub(super) fn write(&mut self, matter: RequestKind) -> u64 {
        self.mirror.letters += 1;
        let number = self.mirror.letters;
        self.actions.push(Action::Ask(
            number,
            PeerRequest {
                life: self.mirror.life,
                number,
                matter,
            },
        ));
        number
    }

    pub(super) fn ship(&mut self) {
        let (mirror, now) = (&mut self.mirror, self.press.now.at);
        if mirror.peer != Peer::Heard || self.has_left {
            // Its copies of them end by themselves.
            return mirror.ended.clear();
        }
        // An empty roster ends the copies that there are.
        let is_wanted = self.site.limits.replication != Replication::Off;
        if !is_wanted {
            mirror.due.clear();
        }
        let has_roster = now >= mirror.roster_at || !mirror.is_in_step;
        if mirror.under_way.is_some()
            || now < mirror.rests_until
            || mirror.due.is_empty() && mirror.ended.is_empty() && !has_roster
        {
            return;
        }
        let (parcels, sessions) = self.pack();
        let mirror = &mut self.mirror;
        let recoverable = self
            .sessions
            .values()
            .filter(|it| is_wanted && it.is_recoverable());
        let roster = has_roster.then(|| recoverable.map(|it| it.record.id.clone()).collect());
        if has_roster {
            mirror.roster_at = now + ROSTER;
        }
        let (ended, is_all) = (
            std::mem::take(&mut mirror.ended),
            mirror.due.is_empty() && has_roster,
        );
        let number = self.write(RequestKind::Shipment {
            parcels,
            ended: ended.clone(),
            roster,
        });
        self.mirror.under_way = Some(Batch {
            number,
            sent_at: now,
            sessions,
            ended,
            is_all,
        });
    }

    /// What is due, as far as there is room; and each session in it with its last number.
    fn pack(&mut self) -> (Vec<SessionUpdate>, Vec<(SessionId, u64)>) {
        let mirror = &mut self.mirror;
        let (mut parcels, mut sessions, mut bytes) = (Vec::new(), Vec::new(), 0);
        // Those that were left last time come first: nobody starves.
        let mut rest = std::mem::take(&mut mirror.due);
        let first = rest.split_off(&mirror.next_due);
        for session in first
            .iter()
            .chain(&rest)
            .filter_map(|id| self.sessions.get(id))
            .filter(|it| it.is_recoverable())
        {
            if bytes >= BATCH_LIMIT {
                if mirror.due.is_empty() {
                    mirror.next_due = session.record.id.clone();
                }
                mirror.due.insert(session.record.id.clone());
                continue;
            }
            let parcel = parcels.push_mut(parcel(
                &session.record,
                &session.cache,
                session.copied,
                &self.site.node,
            ));
            bytes += session.record.weight()
                + parcel
                    .messages
                    .iter()
                    .map(|it| it.text.len())
                    .sum::<usize>();
            sessions.push((session.record.id.clone(), session.cache.last()));
        }
        (parcels, sessions)
    }

    /// When the messages that wait for the other node are sent without.
    pub(super) fn receipt_deadline(&self) -> Option<Instant> {
        let shipment = self
            .mirror
            .under_way
            .as_ref()
            .filter(|_| self.mirror.is_in_step)?;
        Some(shipment.sent_at + self.site.limits.peer_ack_timeout)
    }

    pub(super) fn waits_for_copy(&self) -> bool {
        self.mirror.is_in_step && self.site.limits.replication == Replication::BeforeSend
    }

    pub(super) fn durability(&self) -> &'static str {
        if self.waits_for_copy() {
            "cluster"
        } else {
            "node"
        }
    }

    pub(super) fn set_in_step(&mut self, is_in_step: bool) {
        self.keeping_clients_told(|hub| hub.mirror.is_in_step = is_in_step);
    }

    /// Makes a `change` that may be one of their durability.
    pub(super) fn keeping_clients_told(&mut self, change: impl FnOnce(&mut Self)) {
        let before = self.waits_for_copy();
        change(self);
        if self.waits_for_copy() != before {
            let recoverable = self.sessions.values().filter(|it| it.is_recoverable());
            let data = json!({ "durability": self.durability() });
            for id in recoverable
                .map(|it| it.record.id.clone())
                .collect::<Vec<_>>()
            {
                self.announce(&id, "session.durability", &data);
            }
        }
    }

    pub(super) fn receipt(
        &mut self,
        shipment: Batch,
        lacking: &[SessionId],
        taken: &[(SessionId, u64)],
    ) {
        for (id, generation) in taken {
            if self
                .sessions
                .get(id)
                .is_some_and(|it| it.record.generation <= *generation)
            {
                self.give_up(id);
            }
        }
        for (id, last) in shipment.sessions {
            if let Some(session) = self
                .sessions
                .get_mut(&id)
                .filter(|it| it.is_recoverable() && !lacking.contains(&id))
            {
                (session.copied, session.safe) = (Some(last), session.safe.max(last));
                self.touched.insert(id);
            }
        }
        for id in lacking {
            if let Some(session) = self.sessions.get_mut(id) {
                session.copied = None;
                self.touched.insert(id.clone());
            }
        }
        let is_in_time = self.press.now.at < shipment.sent_at + self.site.limits.peer_ack_timeout;
        if shipment.is_all && lacking.is_empty() && is_in_time && self.mirror.peer == Peer::Heard {
            self.set_in_step(true);
        }
    }

    pub(super) fn receive(
        &mut self,
        parcels: Vec<SessionUpdate>,
        ended: &[SessionId],
        roster: Option<Vec<SessionId>>,
        life: u64,
    ) -> Verdict {
        let (mut lacking, mut taken) = (Vec::new(), Vec::new());
        for id in ended {
            self.mirror.copies.remove(id);
        }
        for parcel in parcels {
            let id = parcel.record.id.clone();
            // Of two that have taken it from each other, the name decides.
            let own = self
                .sessions
                .get(&id)
                .map(|it| (it.record.generation, &self.site.node));
            if let Some((generation, _)) =
                own.filter(|own| *own > (parcel.record.generation, &parcel.owner))
            {
                taken.push((id, generation));
            } else {
                self.give_up(&id);
                lacking.extend((!self.mirror.keep(parcel, life)).then_some(id));
            }
        }
        if let Some(roster) = roster {
            let roster: BTreeSet<_> = roster.into_iter().collect();
            self.orphan(|copy| !roster.contains(&copy.record.id), false);
            for id in roster {
                match self.mirror.copies.get_mut(&id).filter(|it| it.life == life) {
                    Some(copy) => copy.orphaned = None,
                    None => lacking.push(id),
                }
            }
        }
        Verdict::Receipt { lacking, taken }
    }
}
