//! Arguments of `tandem configure`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::RequestOptions;

/// Change the configuration of a running cluster.
#[derive(Clone, Debug, Subcommand)]
pub enum ConfigureCommand {
    /// Commit a file as the running configuration of the cluster
    ///
    /// The file is validated locally first, as by `tandem validate`, and is not sent if it has errors. The commit
    /// succeeds only if the base revision is still the latest. It applies to both nodes and persists across
    /// restarts: the `configuration` file in node.toml is used only by a cluster that has no configuration yet.
    ///
    /// The node validates the file again, and so does the other node. A file with the settings and comments of the
    /// running configuration makes no revision. Before it reports an unknown outcome, the command repeats its
    /// request.
    ///
    /// The reply lists the changes, who gains and who loses access, the impact and any warnings. It says if a
    /// change requires a restart, as adding, removing, renaming or reordering redundancy groups does. A broken
    /// assertion (see firewall.md) refuses a commit or a manual rollback, but not the automatic rollback of
    /// `--confirmed`.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Exit status:
  0 committed, or identical to the running configuration
  1 nothing was changed: not valid, not readable, frozen, or no leader with a quorum
  2 usage   3 not reachable   4 not permitted
  6 nothing was changed: the base revision is stale; the later commits are listed
  7 outcome unknown: check `tandem show config` before retrying

Examples:
  tandem show config > site.conf; tandem show config --json | jq .revision
  tandem configure commit site.conf --base 4     refused if another commit came after 4
  tandem configure commit site.conf              based on the node's latest revision
  tandem configure commit site.conf --dry-run    preview the changes and their impact
  tandem configure commit site.conf --confirmed 5 --comment 'new provider'
  tandem configure commit site.conf --json | jq '{outcome, revision}'")]
    Commit(CommitArgs),
    /// Confirm a commit made with --confirmed, cancelling its automatic rollback.
    #[command(after_help = "Examples:
  tandem configure confirm 7   refused unless revision 7 awaits confirmation
  tandem configure confirm     confirm your own commit")]
    Confirm {
        /// Revision to confirm. Without it, another user's commit is confirmed only if it is the only timed one in the history.
        revision: Option<u64>,
        /// Options common to all requests.
        #[command(flatten)]
        options: RequestOptions,
    },
    /// Roll back to an earlier configuration
    ///
    /// The rollback is a commit of its own, and revives no credential (see shell.md).
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem configure rollback              restore the previous configuration
  tandem configure rollback 3 --dry-run  preview a rollback of three commits")]
    Rollback {
        /// Number of commits to go back, as listed by `tandem show config history`.
        #[arg(value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
        back: u32,
        /// Commit options.
        #[command(flatten)]
        how: CommitOptions,
    },
    /// Show the differences between two revisions
    ///
    /// Their access difference follows as comments. For that difference, NEW must be the latest revision, or within
    /// 1,000 changes of OLD.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem configure compare         changes in the last commit
  tandem configure compare 4       changes since revision 4
  tandem configure compare 7 4     changes that revert 7 to 4")]
    Compare {
        /// Old revision. Defaults to the one before the latest.
        old: Option<u64>,
        /// New revision. Defaults to the latest.
        new: Option<u64>,
        /// Options common to all requests.
        #[command(flatten)]
        options: RequestOptions,
    },
    /// Print the JSON Schema for .json configuration files.
    #[command(after_help = "Examples:\n  tandem configure schema > tandem.schema.json")]
    Schema(RequestOptions),
}

impl ConfigureCommand {
    /// The options common to all `configure` commands.
    pub(crate) const fn options(&self) -> &RequestOptions {
        match self {
            Self::Commit(CommitArgs { how, .. }) | Self::Rollback { how, .. } => &how.options,
            Self::Confirm { options, .. }
            | Self::Compare { options, .. }
            | Self::Schema(options) => options,
        }
    }
}

/// Arguments of `tandem configure commit`.
#[derive(Args, Clone, Debug)]
pub struct CommitArgs {
    /// Complete configuration file, parsed as JSON if its name ends in .json.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Commit options.
    #[command(flatten)]
    pub how: CommitOptions,
}

/// Options common to commit and rollback.
#[derive(Args, Clone, Debug)]
pub struct CommitOptions {
    /// Revision on which the change is based (see `tandem show config --json`). Defaults to the node's latest
    /// revision, so a commit made after you read the configuration goes undetected.
    #[arg(long, value_name = "REVISION")]
    pub base: Option<u64>,
    /// Comment for the commit history.
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    pub comment: String,
    /// Roll back unless confirmed within this many minutes (or 30s, 2h). Other commits are refused meanwhile.
    #[arg(long, value_name = "MINUTES", value_parser = parse_minutes)]
    pub confirmed: Option<Duration>,
    /// Validate on both nodes and show the changes and their impact, without committing.
    #[arg(long)]
    pub dry_run: bool,
    /// Skip validation on the peer node.
    #[arg(long)]
    pub validate_local: bool,
    /// Options common to all requests.
    #[command(flatten)]
    pub options: RequestOptions,
}

fn parse_minutes(text: &str) -> Result<Duration, String> {
    let span = types::retention::parse_duration;
    let time = span(&format!("{text}m")).or_else(|| span(text));
    time.ok_or_else(|| {
        "expected minutes (at least 1), or a number with s, m or h, such as 30s".to_owned()
    })
}
