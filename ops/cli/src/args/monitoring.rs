//! The words about figures, alarms and events.

use clap::{Args, Subcommand};

use super::{RequestOptions, ShowOptions, Since};

/// `tandem show stats`.
#[derive(Args, Clone, Debug)]
pub struct StatsArgs {
    /// The path, then labels with the values that are wanted.
    #[arg(value_name = "WORD")]
    pub words: Vec<String>,
    /// The history of both nodes over so much time, such as 45m or 7d; or since a time in UTC, or launch. Counters are told as their growth a second.
    #[arg(long, value_name = "TIME", requires = "words")]
    pub since: Option<Since>,
    /// One more figure for that time: avg, rate, min, max, last, or a percentile from p1 to p99.
    #[arg(long, value_name = "NAME", requires = "since")]
    pub function: Option<String>,
    /// Into how many points that time is cut at most.
    #[arg(long, value_name = "N", default_value_t = 16, requires = "since")]
    pub points: u32,
    /// What all views have in common.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// `tandem show alarms`.
#[derive(Args, Clone, Debug)]
pub struct AlarmsArgs {
    /// Those that are shelved instead, with the reason.
    #[arg(value_name = "shelved", value_parser = ["shelved"], hide_possible_values = true)]
    pub part: Option<String>,
    /// All about this one; its number is enough.
    #[arg(long, value_name = "ID")]
    pub id: Option<String>,
    /// What all views have in common.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// `tandem show events`.
#[derive(Args, Clone, Debug)]
pub struct EventsArgs {
    /// Only those about this.
    #[arg(value_parser = ["alarm", "audit", "config", "ha", "routing", "system"])]
    pub topic: Option<String>,
    /// Only those of so much time, such as 45m or 7d; or since a time in UTC, or launch.
    #[arg(long, value_name = "TIME")]
    pub since: Option<Since>,
    /// What all views have in common.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Parts of `tandem show metrics`.
#[derive(Clone, Debug, Subcommand)]
pub enum MetricsView {
    /// What is kept of which node, how finely, and what that takes of the disk.
    #[command(after_help = "Examples:\n  tandem show metrics retention")]
    Retention(ShowOptions),
}

/// `tandem request alarms`.
#[derive(Clone, Debug, Subcommand)]
pub enum AlarmsRequest {
    /// Tell the others that somebody has seen alarms. They stay until their cause has gone.
    #[command(
        after_help = "Examples:\n  tandem request alarms acknowledge 41 --comment 'the provider knows'"
    )]
    Acknowledge {
        /// As `tandem show alarms` has them, or their numbers.
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
        /// What the others should know.
        #[arg(
            long,
            value_name = "TEXT",
            default_value = "",
            hide_default_value = true
        )]
        comment: String,
        /// What all orders have in common.
        #[command(flatten)]
        options: RequestOptions,
    },
}

/// `tandem request stats`.
#[derive(Clone, Debug, Subcommand)]
pub enum StatsRequest {
    /// Count from 0 in your own `show stats`. Other operators, and the history, see no change.
    #[command(
        after_help = "Examples:\n  tandem request stats clear\n  tandem request stats clear --node b"
    )]
    Clear(RequestOptions),
}
