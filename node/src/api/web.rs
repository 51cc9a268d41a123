//! The port of the API over HTTPS, filled.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use access::Realm;
use alarms::JournalView;
use config::Valid;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use ops::web::{Served, Settings, WebPort};
use ops::{Answer, ApiError, ManagementPort as _};
use raft::{GroupStatus, Health, MemberRole, MemberStatus};
use recovery::{Attempt, Cursor, Entry, Peer};
use types::access::Holder;
use types::{Instant, NodeId, Parting};
use vrrp::Cause;

use super::Desk;
use super::members::refused;
use crate::monitoring::Stray;
use crate::peer::rpc::Question;
use crate::plan;

/// What their entries of the audit trail begin with.
pub(crate) const LOGGING_IN: &str = "Login";
pub(crate) const RECOVERING: &str = "RecoverSession";

/// For how long a login is good: a shift.
const LOGIN: Duration = Duration::from_hours(8);
/// What a wrong password takes, however soon it is known.
const REFUSAL: Duration = Duration::from_secs(1);
/// More than lies between two members' answers to one round of heartbeats.
const SINCE: Duration = Duration::from_millis(150);
/// For the other node's answer to a letter. Sessions go on without it much sooner; this is when the next one is tried.
const LETTER: Duration = Duration::from_secs(5);

impl WebPort for Desk {
    fn settings(&self) -> Option<Settings> {
        let peer = self.site.peer().map(|peer| peer.name.to_string());
        plan::management::api(
            self.valid().router(&self.site.router)?,
            &self.site.node,
            peer,
        )
    }

    fn bearer(&self, secret: &str) -> Option<Holder> {
        self.realm(&self.valid())
            .bearer(secret, self.clock.unix_millis() / 1_000)
    }

    fn holder(&self, id: &str) -> Option<Holder> {
        self.realm(&self.valid())
            .holder(id, self.clock.unix_millis() / 1_000)
    }

    fn login(&self, user: String, password: String, from: IpAddr) -> Answer<'_, String> {
        Box::pin(async move {
            // The token is signed with the password that is checked, not with one that has replaced it meanwhile.
            let (valid, begun) = (self.valid(), self.clock.now());
            let [_, door] = &self.doorkeepers;
            if let Err(denied) = self.check_password(door, 0, (user.clone(), password)).await {
                let is_known = valid
                    .authority()
                    .access
                    .users
                    .iter()
                    .any(|it| it.name.as_str() == user);
                self.audit_sparingly(
                    Stray::Stranger,
                    &format!("{} from {from}", if is_known { &user } else { "nobody" }),
                    LOGGING_IN,
                    Some(&denied.to_string()),
                );
                // Neither the words nor the time tell a stranger who exists.
                self.clock.wait_until(Some(begun + REFUSAL)).await;
                return Err(refused(
                    "the name or the password is wrong, or has been so too often",
                ));
            }
            let until = self.clock.unix_millis() / 1_000 + LOGIN.as_secs();
            self.audit_stray(&format!("{user} from {from}"), LOGGING_IN, None);
            let token =
                identity::random().and_then(|nonce| self.realm(&valid).login(&user, until, &nonce));
            token.ok_or_else(|| refused("no token could be made: try again"))
        })
    }

    /// Dead is who is silent on every HA link, while this node leads a quorum without it.
    fn peer(&self) -> Peer {
        let Some(peer) = self.site.peer() else {
            return Peer::Silent;
        };
        let is_silent = !self.roles.hears_peer();
        let does_without = |group: GroupStatus| leads_without(&group, self.site.id, peer.id);
        if is_silent
            && (does_without(self.cluster.state.status())
                || does_without(self.cluster.control.status()))
        {
            Peer::Dead
        } else if self.is_heard(peer.name.as_str()) {
            Peer::Heard
        } else {
            Peer::Silent
        }
    }

    /// A drill gives the role back in a moment.
    fn given_way(&self) -> Option<Instant> {
        let statuses = self.roles.statuses();
        let ordered = statuses.iter().filter(|it| {
            matches!(
                it.last_departure,
                Some(Cause::Release(Parting::Order | Parting::Maintenance))
            )
        });
        let last = ordered.filter_map(|it| Some(it.last_handover?.at)).max();
        last.filter(|_| !self.roles.is_active())
    }

    fn post(&self, letter: Vec<u8>) -> Answer<'_, Vec<u8>> {
        Box::pin(async move {
            let answer = self
                .consult::<bytes::Bytes>(Question::Sessions(letter.into()), LETTER)
                .await;
            answer.map(Vec::from).map_err(|_| ApiError::NotRunning {
                part: "other node's API",
            })
        })
    }

    fn log(&self) -> BoxStream<'static, Vec<Entry>> {
        let start = (self.clone(), Cursor::default(), Arc::default());
        let next = async |(mut desk, mut cursor, seen): (Self, Cursor, Arc<JournalView>)| {
            let picture = Arc::clone(
                &desk
                    .oversight
                    .board
                    .wait_for(|board| {
                        !Arc::ptr_eq(&board.picture, &seen) && !board.picture.events.is_empty()
                    })
                    .await
                    .ok()?
                    .picture,
            );
            Some((desk.entries(&picture, &mut cursor), (desk, cursor, picture)))
        };
        futures::stream::unfold(start, next).boxed()
    }

    fn exposition(&self) -> String {
        telemetry::exposition(&self.resource(), &self.figures(), &self.measures())
    }

    fn served(&self, call: Served<'_>) {
        self.trace_call(call);
    }

    fn recovered(&self, attempt: &Attempt) {
        self.trace_recovery(attempt);
        // Strangers are counted only.
        if let Some(by) = &attempt.by {
            let replayed = attempt.outcome.map(|count| {
                format!(
                    " ({count} replayed{})",
                    if attempt.has_moved {
                        ", from the other node"
                    } else {
                        ""
                    }
                )
            });
            self.audit_stray(
                &format!("{by} from {}", attempt.address),
                &format!("{RECOVERING}{}", replayed.as_deref().unwrap_or_default()),
                attempt.outcome.err(),
            );
        }
    }
}

/// A leader believes in its quorum for a while after it has gone: a third voter has to have answered since `peer` last did.
fn leads_without(group: &GroupStatus, own: NodeId, peer: NodeId) -> bool {
    let silence = |it: &MemberStatus| it.heard_ago.into_iter().chain(it.acknowledged_ago).min();
    let gone = group
        .member(peer)
        .and_then(silence)
        .unwrap_or(Duration::MAX);
    let mut others = group
        .members
        .iter()
        .filter(|it| it.id != own && it.role == MemberRole::Voter)
        .peekable();
    let is_backed = others.peek().is_none()
        || others.any(|it| silence(it).is_some_and(|ago| ago + SINCE < gone));
    group.health == Health::Ok && group.leader == Some(own) && is_backed
}

impl Desk {
    fn realm<'a>(&self, valid: &'a Valid) -> Realm<'a> {
        Realm {
            access: &valid.authority().access,
            secret: self.pair_key.derive("logins"),
        }
    }
}
