//! Implements `WebPort`, the backend of the HTTPS API.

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
use types::{Instant, NodeId, SwitchoverReason};
use vrrp::Cause;

use super::Api;
use super::event_stream::stream_entries;
use super::management::{audit_rate_limited, check_password};
use crate::peer::rpc::Request;
use crate::process::format::refused;
use crate::records::{LOGGING_IN, RECOVERING, RateClass};
use crate::telemetry::measures::all_measures;
use crate::telemetry::spans::{time_call, trace_recovery};
use crate::telemetry::{metric_values, otel_resource};

/// For how long a login is good: a shift.
const LOGIN: Duration = Duration::from_hours(8);
/// What a wrong password takes, however soon it is known.
const REFUSAL: Duration = Duration::from_secs(1);
/// More than lies between two members' answers to one round of heartbeats.
const SINCE: Duration = Duration::from_millis(150);
/// For the other node's answer to a letter. Sessions go on without it much sooner; this is when the next one is tried.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

impl WebPort for Api {
    fn settings(&self) -> Option<Settings> {
        self.view.api_settings()
    }

    fn bearer(&self, secret: &str) -> Option<Holder> {
        realm(self, &self.view.valid()).bearer(secret, self.view.clock.unix_millis() / 1_000)
    }

    fn holder(&self, id: &str) -> Option<Holder> {
        realm(self, &self.view.valid()).holder(id, self.view.clock.unix_millis() / 1_000)
    }

    fn login(&self, user: String, password: String, from: IpAddr) -> Answer<'_, String> {
        Box::pin(async move {
            // The token is signed with the password that is checked, not with one that has replaced it meanwhile.
            let (valid, begun) = (self.view.valid(), self.view.clock.now());
            let [_, authenticator] = &self.authenticators;
            let source = access::Source::Address(from);
            if let Err(denied) =
                check_password(self, authenticator, source, (user.clone(), password)).await
            {
                let is_known = valid
                    .authority()
                    .access
                    .users
                    .iter()
                    .any(|it| it.name.as_str() == user);
                audit_rate_limited(
                    self,
                    RateClass::Unauthenticated,
                    &format!("{} from {from}", if is_known { &user } else { "nobody" }),
                    LOGGING_IN,
                    Some(&denied.to_string()),
                );
                // Neither the words nor the time tell a stranger who exists.
                self.view.clock.wait_until(Some(begun + REFUSAL)).await;
                return Err(refused(
                    "wrong name or password, or too many failed attempts",
                ));
            }
            let until = self.view.clock.unix_millis() / 1_000 + LOGIN.as_secs();
            self.audit_stray(&format!("{user} from {from}"), LOGGING_IN, None);
            let token = identity::random()
                .and_then(|nonce| realm(self, &valid).login(&user, until, &nonce));
            token.ok_or_else(|| refused("cannot generate a token: try again"))
        })
    }

    /// Dead is who is silent on every HA link, while this node leads a quorum without it.
    fn peer(&self) -> Peer {
        let Some(peer) = self.view.site.peer() else {
            return Peer::Silent;
        };
        let is_silent = !self.view.roles.hears_peer();
        let does_without = |group: GroupStatus| leads_without(&group, self.view.site.id, peer.id);
        if is_silent
            && (does_without(self.view.cluster.state.status())
                || does_without(self.view.cluster.control.status()))
        {
            Peer::Dead
        } else if self.view.is_heard(peer.name.as_str()) {
            Peer::Heard
        } else {
            Peer::Silent
        }
    }

    /// A drill gives the role back in a moment.
    fn given_way(&self) -> Option<Instant> {
        let statuses = self.view.roles.statuses();
        let ordered = statuses.iter().filter(|it| {
            matches!(
                it.last_departure,
                Some(Cause::Release(
                    SwitchoverReason::Order | SwitchoverReason::Maintenance
                ))
            )
        });
        let last = ordered.filter_map(|it| Some(it.last_handover?.at)).max();
        last.filter(|_| !self.view.roles.is_active())
    }

    fn post(&self, letter: Vec<u8>) -> Answer<'_, Vec<u8>> {
        Box::pin(async move {
            let answer = self
                .peer
                .call::<bytes::Bytes>(Request::Sessions(letter.into()), PEER_TIMEOUT)
                .await;
            answer.map(Vec::from).map_err(|_| ApiError::NotRunning {
                part: "other node's API",
            })
        })
    }

    fn log(&self) -> BoxStream<'static, Vec<Entry>> {
        let start = (self.clone(), Cursor::default(), Arc::default());
        let next = async |(mut owned, mut cursor, seen): (Self, Cursor, Arc<JournalView>)| {
            let picture = Arc::clone(
                &owned
                    .view
                    .records
                    .board
                    .wait_for(|board| {
                        !Arc::ptr_eq(&board.picture, &seen) && !board.picture.events.is_empty()
                    })
                    .await
                    .ok()?
                    .picture,
            );
            Some((
                stream_entries(&owned.view, &picture, &mut cursor),
                (owned, cursor, picture),
            ))
        };
        futures::stream::unfold(start, next).boxed()
    }

    fn exposition(&self) -> String {
        telemetry::exposition(
            &otel_resource(&self.view),
            &metric_values(&self.view),
            &all_measures(&self.telemetry),
        )
    }

    fn served(&self, call: Served<'_>) {
        time_call(&self.telemetry, call);
    }

    fn recovered(&self, attempt: &Attempt) {
        trace_recovery(&self.telemetry, attempt);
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

fn realm<'a>(ctx: &Api, valid: &'a Valid) -> Realm<'a> {
    Realm {
        access: &valid.authority().access,
        secret: ctx.pair_key.derive("logins"),
    }
}
