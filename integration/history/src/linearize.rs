//! Checks linearizability (Herlihy and Wing): one order of all calls must explain every reply.
//!
//! The search is Wing and Gong's, with Lowe's memoization. It applies any call that began before
//! every other call's reply, continues from there, and skips states already visited. A call without
//! a reply may take effect at any time after it began, or never.

use std::collections::BTreeSet;

use crate::record::Timestamp;

/// The sequential specification of an object whose operations take effect atomically.
pub trait Model {
    /// The state that operations modify.
    type State: Clone + Ord;
    /// A request together with its observed reply.
    type Operation;

    /// Returns the state after `operation`, or `None` if its reply is impossible in `state`.
    ///
    /// An operation without a reply must not be applicable again once it has taken effect, because the search does not
    /// track which of them have been applied.
    fn step(&self, state: &Self::State, operation: &Self::Operation) -> Option<Self::State>;
}

/// One client call in a history, with its invocation and response times.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Call<O> {
    /// When the client sent the request.
    pub invoked_at: Timestamp,
    /// When the client received the reply, or `None` if it received none.
    pub replied_at: Option<Timestamp>,
    /// The request and its reply.
    pub operation: O,
}

/// The result of a failed search: no order of the calls is consistent with their replies.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct NotLinearizable<S> {
    /// The length of the longest linearizable prefix, counting only calls with a reply.
    pub linearized_count: usize,
    /// The total number of calls with a reply.
    pub replied_call_count: usize,
    /// The model's state after the longest linearizable prefix.
    pub state_after_longest_prefix: S,
    /// The index of the call that had to take effect next but could not, if there is one.
    pub unlinearizable_call_index: Option<usize>,
}

/// A partial linearization: the completed calls before index `applied_prefix` and those in `applied_later` have taken
/// effect.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct SearchState<S> {
    applied_prefix: usize,
    applied_later: BTreeSet<usize>,
    state: S,
}

/// The input of the search: completed calls with their original indexes, sorted by invocation time, and calls without a
/// reply.
struct LinearizationSearch<'a, M: Model> {
    model: &'a M,
    completed: Vec<(usize, Timestamp, &'a Call<M::Operation>)>,
    without_reply: Vec<&'a Call<M::Operation>>,
}

/// Searches for a linearization of `calls`, starting from the state `first`.
pub fn linearize<M: Model>(
    model: &M,
    first: M::State,
    calls: &[Call<M::Operation>],
) -> Result<(), NotLinearizable<M::State>> {
    let mut search = LinearizationSearch {
        model,
        completed: Vec::new(),
        without_reply: Vec::new(),
    };
    for (index, call) in calls.iter().enumerate() {
        match call.replied_at {
            Some(answered) => search.completed.push((index, answered, call)),
            None => search.without_reply.push(call),
        }
    }
    search.completed.sort_by_key(|(_, _, call)| call.invoked_at);
    let initial = SearchState {
        applied_prefix: 0,
        applied_later: BTreeSet::new(),
        state: first,
    };
    let mut furthest = initial.clone();
    let mut seen = BTreeSet::from([initial.clone()]);
    let mut waiting = vec![initial];
    while let Some(point) = waiting.pop() {
        if point.applied_prefix == search.completed.len() {
            return Ok(());
        }
        if point.linearized_count() > furthest.linearized_count() {
            furthest = point.clone();
        }
        for next in search.successors(&point) {
            if seen.insert(next.clone()) {
                waiting.push(next);
            }
        }
    }
    Err(NotLinearizable {
        linearized_count: furthest.linearized_count(),
        replied_call_count: search.completed.len(),
        unlinearizable_call_index: search.earliest_unapplied_call(&furthest),
        state_after_longest_prefix: furthest.state,
    })
}

impl<S> SearchState<S> {
    fn linearized_count(&self) -> usize {
        self.applied_prefix + self.applied_later.len()
    }
}

impl<M: Model> LinearizationSearch<'_, M> {
    /// The search states reachable from `point` by applying one more call.
    fn successors(&self, point: &SearchState<M::State>) -> Vec<SearchState<M::State>> {
        let (due, candidates) = self.next_deadline_and_ready_calls(point);
        let mut successors = Vec::new();
        for index in candidates {
            let Some((_, _, call)) = self.completed.get(index) else {
                continue;
            };
            let Some(state) = self.model.step(&point.state, &call.operation) else {
                continue;
            };
            let unchanged = state == point.state;
            let next = self.state_after_call(point, index, state);
            if unchanged {
                // A call that leaves the state unchanged can be applied greedily: delaying it enables no other order.
                return vec![next];
            }
            successors.push(next);
        }
        for call in &self.without_reply {
            if due.is_some_and(|due| call.invoked_at > due) {
                continue;
            }
            if let Some(state) = self.model.step(&point.state, &call.operation) {
                successors.push(SearchState {
                    state,
                    ..point.clone()
                });
            }
        }
        successors
    }

    /// Returns the earliest reply time of the calls not yet applied, and the indexes of those invoked before that time.
    fn next_deadline_and_ready_calls(
        &self,
        point: &SearchState<M::State>,
    ) -> (Option<Timestamp>, Vec<usize>) {
        let mut due: Option<Timestamp> = None;
        let mut candidates = Vec::new();
        for (index, (_, answered, call)) in
            self.completed.iter().enumerate().skip(point.applied_prefix)
        {
            // Calls are sorted by invocation time, so no later call has an earlier reply. Calls that share an instant
            // count as overlapping.
            if due.is_some_and(|due| call.invoked_at > due) {
                break;
            }
            if !point.applied_later.contains(&index) {
                due = Some(due.map_or(*answered, |due| due.min(*answered)));
                candidates.push(index);
            }
        }
        (due, candidates)
    }

    /// The search state after the completed call at `index` has taken effect.
    fn state_after_call(
        &self,
        point: &SearchState<M::State>,
        index: usize,
        state: M::State,
    ) -> SearchState<M::State> {
        let mut next = SearchState {
            applied_prefix: point.applied_prefix,
            applied_later: point.applied_later.clone(),
            state,
        };
        next.applied_later.insert(index);
        while next.applied_prefix < self.completed.len()
            && next.applied_later.remove(&next.applied_prefix)
        {
            next.applied_prefix += 1;
        }
        next
    }

    /// The original index of the unapplied call with the earliest reply.
    fn earliest_unapplied_call(&self, point: &SearchState<M::State>) -> Option<usize> {
        let (due, candidates) = self.next_deadline_and_ready_calls(point);
        let of = |index: &usize| self.completed.get(*index);
        let urgent = candidates
            .iter()
            .filter_map(of)
            .find(|(_, at, _)| Some(*at) == due);
        urgent.map(|(index, _, _)| *index)
    }
}
