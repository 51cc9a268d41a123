//! The words after `tandem configure`: what the cluster is to run.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::RequestOptions;

/// What to do about the configuration of a running cluster.
#[derive(Clone, Debug, Subcommand)]
pub enum ConfigureCommand {
    /// Make a file the running configuration of the whole cluster.
    ///
    /// The file is checked here first, as `tandem validate` does, and nothing is sent while it has errors.
    /// The cluster takes it if nobody has committed since the base. Both nodes run it from then on, and
    /// whoever restarts one does not bring an older one back: the file that `configuration` in node.toml
    /// names counts only for a cluster that has no configuration at all.
    #[command(after_help = "\
Exit status:
  0 committed   1 nothing was changed: not valid, not readable, frozen, or no leader with a quorum
  2 usage   3 not reachable   4 not permitted
  6 nothing was changed: somebody has committed since the base, and is named
  7 nobody knows whether it is committed: read `tandem show config` before trying again

Examples:
  tandem show config > site.conf; tandem show config --json | jq .revision
  tandem configure commit site.conf --base 4     refused if another commit came after 4
  tandem configure commit site.conf              based on whatever the node runs at this moment
  tandem configure commit site.conf --dry-run    what would it change, and disturb?
  tandem configure commit site.conf --confirmed 5 --comment 'new provider'
  tandem configure commit site.conf --json | jq '{outcome, revision}'")]
    Commit(CommitArgs),
    /// Keep the running configuration, which was committed with --confirmed.
    #[command(after_help = "Examples:\n  tandem configure confirm")]
    Confirm(RequestOptions),
    /// Commit again what ran before.
    #[command(after_help = "\
Examples:
  tandem configure rollback              the one before the running one
  tandem configure rollback 3 --dry-run  what going three commits back would change")]
    Rollback {
        /// How many commits back, as `tandem show config history` counts them.
        #[arg(value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
        back: u32,
        /// As for a commit.
        #[command(flatten)]
        how: CommitOptions,
    },
    /// The lines that make one revision of another.
    #[command(after_help = "\
Examples:
  tandem configure compare         what the last commit has changed
  tandem configure compare 4       what has changed since revision 4
  tandem configure compare 7 4     what would undo it")]
    Compare {
        /// Without it, the one before the newest.
        old: Option<u64>,
        /// Without it, the newest.
        new: Option<u64>,
        /// What all orders have in common.
        #[command(flatten)]
        options: RequestOptions,
    },
    /// The JSON Schema of a configuration, for files that end in .json.
    #[command(after_help = "Examples:\n  tandem configure schema > tandem.schema.json")]
    Schema(RequestOptions),
}

impl ConfigureCommand {
    /// What all commands have in common.
    pub(crate) const fn options(&self) -> &RequestOptions {
        match self {
            Self::Commit(CommitArgs { how, .. }) | Self::Rollback { how, .. } => &how.options,
            Self::Confirm(options) | Self::Compare { options, .. } | Self::Schema(options) => {
                options
            }
        }
    }
}

/// `tandem configure commit`.
#[derive(Args, Clone, Debug)]
pub struct CommitArgs {
    /// The file with the whole configuration; JSON if it ends in .json.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// How.
    #[command(flatten)]
    pub how: CommitOptions,
}

/// How anything is committed.
#[derive(Args, Clone, Debug)]
pub struct CommitOptions {
    /// The revision that it was made from, as `tandem show config --json` says it. Without this
    /// option it is the newest one that the node knows of when it is asked, so that a commit of somebody
    /// else between your reading and your commit is not noticed.
    #[arg(long, value_name = "REVISION")]
    pub base: Option<u64>,
    /// Why, for the history.
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    pub comment: String,
    /// Roll it back unless somebody confirms it, or commits again, within so many minutes (or 30s, 2h).
    #[arg(long, value_name = "MINUTES", value_parser = minutes)]
    pub confirmed: Option<Duration>,
    /// Only have both nodes check it, and say what it would change and disturb.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask the other node whether it suits its machine.
    #[arg(long)]
    pub validate_local: bool,
    /// What all orders have in common.
    #[command(flatten)]
    pub options: RequestOptions,
}

fn minutes(text: &str) -> Result<Duration, String> {
    let span = types::retention::parse_span;
    let time = span(&format!("{text}m")).or_else(|| span(text));
    time.ok_or_else(|| {
        "give minutes, 1 at least; or a number and s, m or h, such as 30s".to_owned()
    })
}
