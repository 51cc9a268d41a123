//! The shell, alarms, histories and access control on a running pair.

mod commits;
mod load;
mod monitoring;
mod reports;

use anyhow::{Context as _, Result};
use integration::Pair;
use integration::consensus::Printed;
use lab::harness::{Case, case};
use lab::topology::Side;
use serde_json::Value;

use crate::TANDEM;

pub(crate) const CASES: &[Case] = &[
    case!(monitoring::the_seed_s_examples_give_the_seed_s_shapes).slow(),
    case!(load::real_load_raises_one_alarm_for_both_nodes_and_calm_clears_it).slow(),
    case!(load::what_a_session_carries_is_told_of_it_and_of_everybody_with_a_part_in_it),
    case!(load::ports_that_run_out_are_alarmed_and_it_is_told_whose_they_are).slow(),
    case!(monitoring::history_and_events_outlive_their_node_and_are_whole_when_it_is_back),
    case!(reports::each_commit_names_both_nodes_and_has_one_event),
    case!(reports::a_switchover_is_no_outage_and_both_nodes_show_it),
    case!(reports::pasted_lines_are_accepted_and_their_impact_is_counted),
    case!(reports::a_configuration_near_the_size_limit_can_be_edited).slow(),
    case!(reports::control_characters_of_comments_are_escaped),
    case!(commits::of_two_operators_one_wins_and_the_other_loses_nothing),
    case!(commits::what_is_not_confirmed_is_rolled_back_by_whichever_node_is_left),
    case!(commits::a_node_that_is_killed_among_200_commits_has_all_or_none_of_each).slow(),
    case!(commits::users_and_keys_may_what_their_roles_say_and_no_secret_comes_out),
];

/// These lines, in one shell at the socket of `side`.
fn shell(pair: &Pair, side: Side, lines: &[&str]) -> Result<Printed> {
    pair.tell(side, &[&["shell"], lines].concat())
}

/// The array at `name` in the object of a view.
fn rows(pair: &Pair, side: Side, view: &str, name: &str) -> Result<Vec<Value>> {
    let reply = pair.show(side, view)?;
    let rows = reply.get(name).and_then(Value::as_array);
    rows.cloned()
        .with_context(|| format!("no {name} in {reply}"))
}

/// A field as text; empty where there is none.
fn field(object: &Value, pointer: &str) -> String {
    match object.pointer(pointer) {
        Some(Value::String(text)) => text.clone(),
        other => other.map(ToString::to_string).unwrap_or_default(),
    }
}
