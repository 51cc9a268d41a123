//! The shell, alarms, histories and access control on a running pair.

mod changes;
mod commits;
mod load;
mod monitoring;
mod reports;

use anyhow::{Context as _, Result};
use integration::Pair;
use integration::consensus::CliOutput;
use lab::harness::{Case, case};
use lab::topology::Side;
use serde_json::Value;

pub(crate) const CASES: &[Case] = &[
    case!(monitoring::example_monitoring_commands_print_the_expected_format).mark_as_slow(),
    case!(load::cpu_load_raises_an_alarm_on_both_nodes_that_clears_when_idle)
        .mark_as_slow()
        .run_alone(),
    case!(load::session_bandwidth_is_reported_per_session_and_in_every_aggregate),
    case!(load::nat_port_exhaustion_raises_an_alarm_with_usage_by_service_and_tenant)
        .mark_as_slow(),
    case!(monitoring::metric_history_and_events_survive_node_failure_and_resync_on_return),
    case!(reports::commit_reports_both_nodes_as_applied_and_logs_one_event),
    case!(reports::switchover_is_reported_with_zero_outage_on_both_nodes),
    case!(reports::shell_accepts_pasted_prompts_and_validate_counts_affected_sessions),
    case!(reports::a_configuration_near_the_size_limit_can_be_edited).mark_as_slow(),
    case!(reports::control_characters_of_comments_are_escaped),
    case!(changes::only_a_confirm_of_its_revision_keeps_a_timed_commit),
    case!(changes::rollbacks_revive_no_password_even_without_a_quorum),
    case!(changes::comments_survive_edits_and_an_unchanged_file_makes_no_revision),
    case!(changes::lost_reply_and_a_twin_commit_get_their_true_outcomes),
    case!(commits::concurrent_commits_have_one_winner_and_the_loser_can_rebase),
    case!(commits::unconfirmed_commit_is_rolled_back_by_the_surviving_node),
    case!(commits::commits_stay_atomic_when_a_node_is_killed_during_200_commits).mark_as_slow(),
    case!(commits::roles_restrict_users_and_api_keys_and_no_secret_is_exposed),
];

/// Runs `lines` in one shell on the API socket of `side`.
fn run_shell(pair: &Pair, side: Side, lines: &[&str]) -> Result<CliOutput> {
    pair.run_cli(side, &[&["shell"], lines].concat())
}

/// The array `name` in the JSON reply to `show VIEW`.
fn show_rows(pair: &Pair, side: Side, view: &str, name: &str) -> Result<Vec<Value>> {
    let reply = pair.show(side, view)?;
    let rows = reply.get(name).and_then(Value::as_array);
    rows.cloned()
        .with_context(|| format!("no {name} in {reply}"))
}

/// The value at the JSON `pointer` as text, or an empty string if it is missing.
fn text_at_pointer(object: &Value, pointer: &str) -> String {
    match object.pointer(pointer) {
        Some(Value::String(text)) => text.clone(),
        other => other.map_or_default(ToString::to_string),
    }
}
