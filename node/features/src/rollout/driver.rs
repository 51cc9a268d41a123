//! Takes the steps of a run, on the active node.

use std::time::Duration;

use context::inputs::WatchedInputs;
use runtime::actor::{Actor, Event};
use types::Instant;

use super::Rollout;
use super::agent::{self, Action, Progress, Request};
use super::steps::{Run, Step, StepKind, StepState};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the verdict may stay bad before a step, and after it.
const VERDICT_LIMITS: (Duration, Duration) = (Duration::from_secs(10), Duration::from_mins(2));
/// How long the verdict must be good after a step. It is longer than a placement decision takes.
const PROVING_TIME: Duration = Duration::from_secs(6);
const ACCEPT_LIMIT: Duration = Duration::from_secs(30);
const STEP_LIMIT: Duration = Duration::from_mins(30);

/// What the driver needs from the node.
pub trait PairControl: Send + Sync + 'static {
    /// What keeps the verdict from being `protected`, apart from a second node that the router does not have.
    fn problem(&self) -> Option<String>;
    /// Gives the active role to the peer, unless that would lose traffic.
    fn switch_over(&self) -> impl Future<Output = Result<(), String>> + Send;
}

pub struct Driver<C> {
    rollout: Rollout,
    control: C,
    inputs: WatchedInputs,
    /// The ID and state of the step that this node has last seen, and since when.
    seen: Option<((u64, StepState), Instant)>,
    last_problem_at: Instant,
    poll_at: Option<Instant>,
}

/// What becomes of the current step.
enum Next {
    Stay(Option<String>),
    Enter(StepState),
    /// The member has finished, with this text, and whether it has changed.
    Check(String, bool),
    Stop(String),
}

impl<C: PairControl> Actor for Driver<C> {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.inputs.changed().await;
        Some(())
    }

    fn deadline(&self) -> Option<Instant> {
        self.poll_at
    }

    async fn handle(&mut self, event: Event<()>, now: Instant) {
        let run = self
            .rollout
            .run()
            .filter(|_| self.rollout.node.roles.is_active_for_first_group());
        let Some((run, step)) = run.as_ref().and_then(|it| Some((it, it.current_step()?))) else {
            (self.seen, self.poll_at) = (None, None);
            return;
        };
        // The pause lets each change reach the peer before the next one can move the role.
        if event != Event::Deadline {
            self.poll_at.get_or_insert(now + POLL_INTERVAL);
            return;
        }
        self.seen.take_if(|it| it.0 != (step.id, step.state));
        let since = self.seen.get_or_insert(((step.id, step.state), now)).1;
        let next = match step.state {
            StepState::Waiting => self.prepare(run, step, now - since).await,
            StepState::Running => self.follow(run, step, now - since).await,
            StepState::Checking | StepState::Done | StepState::Failed => {
                self.check(run, since, now)
            }
        };
        self.rollout.last_run.update(|last| {
            // An operator may have stopped the run meanwhile.
            if let Some(run) = last.as_mut().filter(|it| it.current_step() == Some(step)) {
                apply(run, step, next);
            }
        });
        self.poll_at = Some(self.rollout.node.clock.now() + POLL_INTERVAL);
    }
}

impl<C: PairControl> Driver<C> {
    pub fn new(rollout: Rollout, control: C) -> Self {
        Self {
            inputs: WatchedInputs::default()
                .with(rollout.last_run.watch())
                .with(rollout.node.roles.subscribe_to_changes()),
            rollout,
            control,
            seen: None,
            last_problem_at: Instant::START,
            poll_at: None,
        }
    }

    async fn prepare(&self, run: &Run, step: &Step, waited: Duration) -> Next {
        // A rollback is the repair for a bad verdict.
        if let Some(problem) = self
            .control
            .problem()
            .filter(|_| run.action != Action::Rollback)
        {
            return bad_verdict(&problem, waited >= VERDICT_LIMITS.0);
        }
        let identity = &self.rollout.node.identity;
        match &step.kind {
            // The role can also have returned since the switchover.
            StepKind::Switchover(name) | StepKind::Member(name)
                if *name == identity.node && identity.peer().is_some() =>
            {
                match self.control.switch_over().await {
                    Ok(()) => Next::Stay(None),
                    Err(reason) => Next::Stop(format!("cannot switch over: {reason}")),
                }
            }
            StepKind::Member(_) => Next::Enter(StepState::Running),
            StepKind::Switchover(_) | StepKind::Backup(_) => {
                Next::Check(format!("node {} is active", identity.node), false)
            }
        }
    }

    async fn follow(&self, run: &Run, step: &Step, waited: Duration) -> Next {
        let is_meant = |name: &str| step.kind == StepKind::Member(name.to_owned());
        let Some(member) = self
            .rollout
            .members()
            .into_iter()
            .find(|it| is_meant(it.name.as_str()))
        else {
            return Next::Stop("the member has left the cluster".to_owned());
        };
        let name = member.name.as_str();
        let request = Request {
            id: step.id,
            action: run.action,
            keeps_saved_package: run.has_saved_package(name),
        };
        match agent::ask(&self.rollout.node, member.id, Some(request)).await {
            Ok(Progress::Done(text)) => Next::Check(text, true),
            Ok(Progress::Unchanged(text)) => Next::Check(text, false),
            Ok(Progress::Failed(text)) => Next::Stop(format!("{name}: {text}")),
            Ok(Progress::Requested) if waited >= ACCEPT_LIMIT => Next::Stop(format!(
                "{name} does not take its step; check 'systemctl status tandem-rollout.path' there, or work by hand if it lacks the Debian package"
            )),
            _ if waited >= STEP_LIMIT => {
                Next::Stop(format!("{name} has not finished within {STEP_LIMIT:?}"))
            }
            Ok(Progress::Running(text)) => Next::Stay(Some(text)),
            Ok(Progress::Requested) => Next::Stay(None),
            Err(_) => Next::Stay(Some("does not answer at the moment".to_owned())),
        }
    }

    fn check(&mut self, run: &Run, since: Instant, now: Instant) -> Next {
        let problem = self.control.problem();
        if problem.is_some() {
            self.last_problem_at = now;
        }
        // The cause of a bad verdict may be on a member that the rollback has not reached yet.
        let is_excused = run.action == Action::Rollback && !run.upgraded.is_empty();
        match problem {
            Some(_) if is_excused && now - since >= VERDICT_LIMITS.0 => {
                Next::Enter(StepState::Done)
            }
            Some(problem) if now - since >= VERDICT_LIMITS.1 => bad_verdict(&problem, true),
            None if now - since.max(self.last_problem_at) >= PROVING_TIME => {
                Next::Enter(StepState::Done)
            }
            Some(_) | None => Next::Stay(None),
        }
    }
}

fn bad_verdict(problem: &str, is_final: bool) -> Next {
    let text = format!("the pair is not protected: {problem}");
    if is_final {
        Next::Stop(text)
    } else {
        Next::Stay(Some(text))
    }
}

fn apply(run: &mut Run, step: &Step, next: Next) {
    let (state, detail) = match next {
        Next::Stop(reason) => return run.stop(reason),
        Next::Enter(StepState::Done) => return run.complete_step(),
        Next::Stay(detail) => (step.state, detail),
        Next::Enter(state) => (state, Some(String::new())),
        Next::Check(text, is_changed) => {
            match &step.kind {
                StepKind::Member(name) if is_changed => run.record_change(name),
                StepKind::Member(_) => run.end_if_nothing_is_new(),
                StepKind::Switchover(_) | StepKind::Backup(_) => {}
            }
            (StepState::Checking, Some(text))
        }
    };
    if let Some(step) = run.current_step_mut() {
        step.state = state;
        step.detail = detail.unwrap_or_else(|| step.detail.clone());
    }
}
