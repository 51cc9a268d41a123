//! Opens single sessions on another uplink than usual, as the node asks, and passes samples of the sessions to it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use session::table::{UplinkSample, destination_of};
use types::{Direction, FlowKey, UplinkEvidence};

use super::output::Output;
use super::sessions::Sessions;
use crate::model::plan::Interface;
use crate::model::routing::Routing;
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;
use crate::stats::sessions::Ending;

/// How long a trial waits for an answer. TCP repeats its SYN after 1 s, which then takes the usual uplink.
const TRIAL_TIMEOUT: Duration = Duration::from_millis(900);
/// The most samples that wait for the node. The oldest are discarded.
const MAX_QUEUED_SAMPLES: usize = 16_384;

impl BatchEnv {
    /// Uses up a trial that changes the uplink of the new flow `key`, and returns the context in which to open it.
    pub(super) fn take_uplink_trial(&self, interface: &Interface, key: &FlowKey) -> Option<Self> {
        if !self.shared.has_uplink_trials.load(Ordering::Relaxed) {
            return None;
        }
        let path_in = |env: &Self| env.decider().decide(interface, key).ok()?.path.ok();
        let mut trials = self.shared.uplink_trials.try_lock()?;
        let (index, env) = trials.iter().enumerate().find_map(|(index, trial)| {
            trial.destinations.get(&destination_of(key))?;
            let routing = Arc::new(Routing {
                next_hops: Arc::clone(&trial.next_hops),
                ..Routing::clone(&self.routing)
            });
            let env = Self {
                routing,
                ..self.clone()
            };
            let tried = path_in(&env).filter(|it| it.has_no_known_failure)?;
            let hops @ [usual, other] = [path_in(self)?.hops.forward, tried.hops.forward];
            (usual != other && hops.contains(&trial.hop)).then_some((index, env))
        })?;
        let hop = trials.swap_remove(index).hop;
        self.shared
            .has_uplink_trials
            .store(!trials.is_empty(), Ordering::Relaxed);
        let (key, evidence, at) = (*key, UplinkEvidence::Trial, self.now);
        self.queue_uplink_samples(vec![UplinkSample {
            hop,
            key,
            evidence,
            at,
        }]);
        Some(env)
    }

    pub(crate) fn queue_uplink_samples(&self, samples: Vec<UplinkSample>) {
        if !samples.is_empty() {
            let mut queue = self.shared.uplink_samples.lock();
            queue.extend(samples);
            let surplus = queue.len().saturating_sub(MAX_QUEUED_SAMPLES);
            queue.drain(..surplus);
        }
    }
}

impl Sessions {
    pub(super) fn start_trial_timer(&mut self, env: &BatchEnv, key: &FlowKey) {
        let table = &self.table;
        if let Some(session) = table.lookup(key).and_then(|it| table.get(it.slot)) {
            let trial = (session.id(), env.now + TRIAL_TIMEOUT);
            self.trials.push_back(trial);
        }
    }

    /// Ends the trials that have had no answer, so that their next packets take the usual uplink.
    pub(super) fn end_unanswered_trials(&mut self, output: &Output<'_, impl Outbox>) {
        while let Some(&(id, until)) = self.trials.front()
            && until <= output.env.now
        {
            self.trials.pop_front();
            if let Some(slot) = self.table.find(id)
                && let Some(session) = self.table.get(slot)
                && session.traffic_counts(Direction::Reverse).packets == 0
                && output.env.roles[id.group()].is_active()
            {
                self.end_session(output, slot, Ending::PathDown);
            }
        }
    }
}
