//! Arguments of `tandem show ha`.

use clap::{Args, Subcommand, ValueEnum};

use super::ShowOptions;

/// Arguments of `tandem show ha`.
#[derive(Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct HaArgs {
    /// Detailed view to show.
    #[command(subcommand)]
    pub view: Option<HaView>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

impl HaArgs {
    pub(crate) const fn options(&self) -> &ShowOptions {
        match &self.view {
            None => &self.options,
            Some(HaView::Explain(explain)) => &explain.options,
            Some(HaView::Drift(options) | HaView::History(options) | HaView::Links(options)) => {
                options
            }
        }
    }
}

/// Detailed views of `tandem show ha`.
#[derive(Clone, Debug, Subcommand)]
pub enum HaView {
    /// Show per-shard session consistency, replication lag and repairs.
    #[command(after_help = "\
Examples:
  tandem show ha drift
  tandem show ha drift --json | jq '.comparisons[] | {by, tables, different}'")]
    Drift(ShowOptions),
    /// Predict the effect of a node, interface, HA link or witness failure.
    #[command(after_help = "\
Examples:
  tandem show ha explain
  tandem show ha explain what-if node-down
  tandem show ha explain what-if link wan              an interface or an HA link
  tandem show ha explain --json | jq '.consequences[] | select(.sessions_lost != 0)'")]
    Explain(ExplainArgs),
    /// Show role changes of both nodes with cause and timing, newest first.
    #[command(after_help = "\
Examples:
  tandem show ha history
  tandem show ha history --json | jq '.changes[] | select(.change == \"took\") | {name, cause, takeover}'")]
    History(ShowOptions),
    /// Show HA link state, round-trip time, loss and heartbeat counters.
    #[command(after_help = "\
Examples:
  tandem show ha links
  tandem show ha links --watch 1")]
    Links(ShowOptions),
}

/// Arguments of `tandem show ha explain`.
#[derive(Args, Clone, Debug)]
pub struct ExplainArgs {
    /// Limit the output to one failure type.
    #[arg(value_enum, requires = "event")]
    pub what_if: Option<WhatIfKeyword>,
    /// Failure type.
    #[arg(value_enum)]
    pub event: Option<FailureKind>,
    /// Name of the interface or HA link.
    #[arg(required_if_eq("event", "link"))]
    pub name: Option<String>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Keyword that precedes a failure type.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum WhatIfKeyword {
    /// Predict the effect of the failure that follows.
    WhatIf,
}

/// Failure type for `show ha explain`.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum FailureKind {
    /// Either node.
    NodeDown,
    /// A shared interface of the active node, or an HA link.
    Link,
}
