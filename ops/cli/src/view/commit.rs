//! Renders commit results, configuration differences and the commit history.

use core::fmt::Write as _;

use proto::ops::{
    CommitConfigReply, CompareConfigReply, ConfigChange, ConfigConflict, ConfigHistoryReply,
    ConfigVersion, ConfirmConfigReply,
};

use crate::render::{Table, TableBuilder, format_date, format_timestamp};
use crate::view::{View, ViewOptions};

impl View for CommitConfigReply {
    fn render_body(&self, options: ViewOptions) -> String {
        if self.outcome == "stale" {
            return [
                commits_since_base_table(self, options),
                format_changes(self, "Changes in those commits"),
                conflicts_table(self, options),
            ]
            .concat();
        }
        let (revision, base, node) = (self.revision, self.base, &self.node);
        if self.outcome == "valid" {
            let restart = self.after_restart.iter();
            let restart = restart.flat_map(|what| ["Requires a restart: ", what, ".\n"]);
            let verdict =
                format!("The configuration is valid, based on {base}. Nothing was committed.\n");
            return [commit_preview(self), restart.collect(), verdict].concat();
        }
        if self.outcome == "unchanged" {
            return format!(
                "{}The configuration is identical to revision {revision}. No revision was made, and no timer was started.\n",
                format_kept_credentials(self)
            );
        }
        let runs = if self.in_force {
            "has applied it"
        } else {
            "has not applied it yet: check its log and `tandem show config`"
        };
        let mut lines = format!(
            "Configuration {revision} is committed, based on {base}.\nNode {node} {runs}.\n"
        );
        if let Some(active) = &self.cut_off {
            let _infallible = writeln!(
                lines,
                "Active node {active} has not applied it: the members are partitioned. See 'tandem show ha'."
            );
        } else if let Some(peer) = &self.peer {
            let state = if self.peer_in_force == Some(true) {
                "has applied it"
            } else {
                "has not confirmed that it runs it: see 'tandem show ha'"
            };
            let _infallible = writeln!(lines, "Node {peer} {state}.");
        }
        for what in &self.after_restart {
            let _infallible = writeln!(lines, "Takes effect when node {node} restarts: {what}.");
        }
        if let Some(until) = self.confirm_by_unix_ms {
            let _infallible = writeln!(
                lines,
                "It will be rolled back on {} unless it is confirmed: 'tandem configure confirm {revision}'.",
                format_date(until)
            );
        }
        commit_preview(self) + &lines
    }
}

impl View for ConfirmConfigReply {
    fn render_body(&self, _: ViewOptions) -> String {
        format!("Configuration {} is confirmed.\n", self.revision)
    }
}

impl View for CompareConfigReply {
    fn render_body(&self, _: ViewOptions) -> String {
        let lines = self.changes.iter().flat_map(|change| [&change.line, "\n"]);
        let (old, new, count) = (self.old, self.new, self.changes.len());
        let lines: String = lines.collect();
        format!("# From revision {old} to {new}: {count} changes\n{lines}")
    }
}

impl View for ConfigHistoryReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let confirmation = |it: &ConfigVersion| match it.confirm_by_unix_ms {
            Some(until) => format!("until {}", format_timestamp(until)),
            None => it.trial.clone().unwrap_or_default(),
        };
        TableBuilder::new(self.commits.iter().enumerate())
            .column("Back", |(back, _)| back)
            .column("Revision", |(_, it)| it.revision)
            .column("Committed", |(_, it)| format_timestamp(it.at_unix_ms))
            .column("Author", |(_, it)| &it.author)
            .column("Confirmation", |(_, it)| confirmation(it))
            .column("Comment", |(_, it)| &it.comment)
            .render(options.rows)
    }
}

/// Formats a commit's changes, their effect on network access and traffic, and notes on nodes that did not validate the
/// commit.
fn commit_preview(reply: &CommitConfigReply) -> String {
    let sentences = reply.impact.iter().chain(&reply.unchecked);
    let sentences = sentences.flat_map(|sentence| [sentence, "\n"]);
    format_changes(reply, "Changes")
        + &format_access_changes(&reply.access, "")
        + &format_kept_credentials(reply)
        + &sentences.collect::<String>()
}

fn format_kept_credentials(reply: &CommitConfigReply) -> String {
    if reply.kept.is_empty() {
        return String::new();
    }
    let lines = reply.kept.iter().flat_map(|it| ["  ", it, "\n"]);
    format!(
        "A rollback revives no credential:\n{}",
        lines.collect::<String>()
    )
}

/// Formats the network access that a configuration change grants and revokes. Each line starts with `prefix`.
pub(crate) fn format_access_changes(sentences: &[String], prefix: &str) -> String {
    if sentences.is_empty() {
        return String::new();
    }
    let lines = sentences.iter().flat_map(|it| [prefix, "  ", it, "\n"]);
    format!("{prefix}Access:\n{}", lines.collect::<String>())
}

fn format_changes(reply: &CommitConfigReply, title: &str) -> String {
    /// Maximum number of changes listed. `--json` has more, and `compare` has all.
    const MAX_SHOWN_CHANGES: u8 = 20;
    if reply.changes.is_empty() {
        return String::new();
    }
    let line = |it: &ConfigChange| match it.disturbs.as_str() {
        "none" => format!("  {}\n", it.line),
        disturbs => format!("  {}  # impact: {disturbs}\n", it.line),
    };
    let more = reply.change_count.saturating_sub(MAX_SHOWN_CHANGES.into());
    let more = (more > 0).then(|| format!("  … and {more} more\n"));
    let shown = reply.changes.iter().take(MAX_SHOWN_CHANGES.into());
    let lines = shown.map(line).chain(more);
    format!("{title}:\n{}", lines.collect::<String>())
}

fn conflicts_table(reply: &CommitConfigReply, options: ViewOptions) -> String {
    if reply.conflicts.is_empty() {
        return String::new();
    }
    let row = |it: &ConfigConflict| [&it.path, &it.base, &it.yours, &it.running].map(Clone::clone);
    let titles = ["Path", "Base", "Yours", "Running"];
    let table = Table::with_rows(titles, reply.conflicts.iter().map(row)).render(options.rows);
    format!("Conflicts with your changes:\n{table}")
}

/// Lists the commits made since the base revision of a stale commit.
fn commits_since_base_table(reply: &CommitConfigReply, options: ViewOptions) -> String {
    let Some(first) = reply.since.first() else {
        return format!("There is no configuration {} yet.\n", reply.base);
    };
    let table = TableBuilder::new(&reply.since)
        .column("Revision", |it| it.revision)
        .column("Author", |it| &it.author)
        .column("Committed", |it| format_date(it.at_unix_ms))
        .render(options.rows);
    let forgotten = first.revision.saturating_sub(reply.base).saturating_sub(1);
    let note = if forgotten > 0 {
        format!("{forgotten} earlier commits are no longer retained.\n")
    } else {
        String::new()
    };
    let base = reply.base;
    format!("Committed since configuration {base}:\n{table}{note}")
}
