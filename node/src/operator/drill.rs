//! `tandem request ha drill`: the other node has the role for a moment, and gives it back. What was never tried fails at night.

use std::time::Duration;

use ::ha::placement::{LENT, RETURN, Wish};
use ::vrrp::{Cause, GroupState, StateName, Transition};
use ops::{Drill, DrillKind, Unanswered};
use proto::ops::DrillReply;
use types::{Instant, Parting};

use super::Desk;
use super::switchover::{OVERTAKEN, Way, may_stay_there, names};
use crate::handover::{Outcome, Role};

/// Between two looks at who has the role.
const LOOK: Duration = Duration::from_millis(10);
/// What this node may have noticed late of the other one's role.
const NOTICED: Duration = Duration::from_millis(200);
/// Why a role goes that a drill has lent.
const LENT_BY_DRILL: Cause = Cause::Release(Parting::Drill);
/// For the other node to notice that this one says nothing.
const LONGEST_SILENCE: Duration = Duration::from_secs(8);

impl Desk {
    /// Lends the role. Whoever drops the future leaves it lent: it comes back all the same, because the other node is told so
    /// by heartbeat.
    pub(super) async fn lend_role(
        &self,
        Drill { kind, group }: Drill,
        by: String,
    ) -> Result<DrillReply, Unanswered> {
        let role = self.only(group.as_deref())?;
        if self.is_lent(role) {
            let reason =
                "the other node has lent this one the role for a drill of its own".to_owned();
            return Err(Unanswered::Refused { reason });
        }
        let _turn = self.take_turn()?;
        let way = self.way(role, false).map_err(for_good)?;
        may_stay_there(&way.role.redundancy.status()).map_err(for_good)?;
        let sessions = self.data_plane.counts().sessions;
        tracing::info!(by, ?kind, "a drill begins");
        let begun = self.clock.now();
        let to = self.site.name(way.to);
        let taken = match kind {
            DrillKind::Switchover => self.hand_over(&way, begun, Parting::Drill).await?,
            DrillKind::NodeFailure => self.play_dead(&way, begun, &to).await?,
        };
        let lent = way.role.redundancy.status().last_handover;
        let lent_at = lent.map_or(begun, |lent| lent.at);
        let back = self.comes_back(&way.role, lent_at, &to).await?;
        self.see_role(role, true).await;
        let away = back.decided_at - lent_at;
        // Two clocks have measured it.
        if away + NOTICED < LENT {
            let reason = format!(
                "the drill has failed: node {to} had the role for {:.1} s instead of {} s, and this node has it again: {}. See \
                 'tandem show ha history' for why",
                away.as_secs_f32(),
                LENT.as_secs(),
                back.cause
            );
            return Err(Unanswered::Refused { reason });
        }
        let announced = back.announced_at.unwrap_or(back.decided_at);
        let after = announced.saturating_since(back.detected_at);
        Ok(DrillReply {
            to,
            taken_after_us: taken,
            returned_after_us: u64::try_from(after.as_micros()).unwrap_or(u64::MAX),
            away_ms: super::ha::millis(away),
            sessions_before: sessions,
            sessions_after: self.data_plane.counts().sessions,
            checks: way.checks,
            played_dead: kind == DrillKind::NodeFailure,
            ..DrillReply::default()
        })
    }

    /// A drill is of one group.
    fn only(&self, group: Option<&str>) -> Result<&Role, Unanswered> {
        match self.meant(group)?.as_slice() {
            [role] => Ok(role),
            several => Err(Unanswered::Refused {
                reason: format!(
                    "this node is active for {}: name one of them with --group",
                    names(several.iter().copied())
                ),
            }),
        }
    }

    /// Lets the other node take over as from a dead one. Returns after how many microseconds it has.
    async fn play_dead(&self, way: &Way, begun: Instant, to: &str) -> Result<u64, Unanswered> {
        let interval = way.role.redundancy.status().interval;
        let refused = |reason: String| Err(Unanswered::Refused { reason });
        let silence = interval * ::vrrp::REHEARSAL;
        if silence > LONGEST_SILENCE {
            return refused(format!(
                "with an advertisement every {interval:?} it takes too long until a dead node is noticed: lower \
                 advertisement-interval to {:?}, or less, or try '--kind switchover'",
                LONGEST_SILENCE / ::vrrp::REHEARSAL
            ));
        }
        let (outcome, silent_for) = way.role.play_dead(begun, silence + NOTICED).await;
        let last = way.role.redundancy.status().last_transition;
        match outcome {
            Outcome::Taken(_) if last.is_some_and(|last| last.cause != LENT_BY_DRILL) => {
                refused(format!(
                    "the drill was cut short: the role has gone to node {to} for another reason; see 'tandem show ha history'"
                ))
            }
            Outcome::Taken(handover) if !way.role.is_ours() => {
                self.see_role(&way.role, false).await;
                Ok(u64::try_from(handover.after.as_micros()).unwrap_or(u64::MAX))
            }
            Outcome::Taken(_) | Outcome::CameBack => refused(format!(
                "the drill has failed: node {to} has not kept the role, and this one has it again; packets went on meanwhile"
            )),
            Outcome::Overtaken => refused(OVERTAKEN.to_owned()),
            Outcome::Open if silent_for.is_zero() => refused(format!(
                "the drill has not begun: node {to} does not hear this one on the HA links, or has lost a link just now. See \
                 'tandem show ha links' on both nodes"
            )),
            Outcome::Open if silent_for + NOTICED < silence => refused(format!(
                "the drill was cut short after {silent_for:.0?}: node {to} fell silent itself or lost a link, or another \
                 router spoke up. See 'tandem show ha'. Packets went on meanwhile"
            )),
            Outcome::Open => refused(format!(
                "the drill has failed: this node said nothing for {silence:?}, and node {to} did not take over. See 'tandem \
                 show ha' and 'tandem show vrrp' there: it may hear another active router. Packets went on meanwhile"
            )),
        }
    }

    /// Whether the other node wants back what this one has, now or soon.
    fn is_lent(&self, role: &Role) -> bool {
        let status = role.redundancy.status();
        let (peer, last) = (status.peer, status.last_transition);
        let had_for = last.map(|last| self.clock.now() - last.decided_at);
        let wish = Wish::told_by(
            peer.and_then(|peer| peer.parting),
            had_for.unwrap_or_default(),
        );
        matches!(wish, Wish::HereForNow | Wish::Back)
    }

    /// How this node got the role back that it gave away at `begun`.
    async fn comes_back(
        &self,
        role: &Role,
        begun: Instant,
        to: &str,
    ) -> Result<Transition, Unanswered> {
        let given_up = begun + LENT + RETURN;
        while self.clock.now() < given_up {
            let status = role.redundancy.status();
            if status.state == GroupState::Initialize {
                let reason = format!("this node stops, and node {to} keeps the role");
                return Err(Unanswered::Refused { reason });
            }
            let last = status.last_transition;
            let back = last.filter(|last| last.to == StateName::Active && last.decided_at > begun);
            if let Some(back) = back {
                return Ok(back);
            }
            self.clock.wait_until(Some(self.clock.now() + LOOK)).await;
        }
        let reason = format!(
            "the drill has failed: node {to} has the role and serves, and has not given it back within {} s: see 'tandem show \
             ha' for what speaks against this node, and 'tandem show redundancy-groups' on node {to}",
            RETURN.as_secs()
        );
        Err(Unanswered::Refused { reason })
    }
}

/// A drill is not forced.
fn for_good(error: Unanswered) -> Unanswered {
    match error {
        Unanswered::NeedsForce { reason } => Unanswered::Refused { reason },
        other @ (Unanswered::NotRunning { .. }
        | Unanswered::Late { .. }
        | Unanswered::NotYet { .. }
        | Unanswered::Refused { .. }
        | Unanswered::OutcomeUnknown { .. }) => other,
    }
}
