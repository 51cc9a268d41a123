//! Arguments of the metric, alarm and event commands.

use clap::{Args, Subcommand};

use super::{RequestOptions, ShowOptions, Since};

/// Arguments of `tandem show stats`.
#[derive(Args, Clone, Debug)]
pub struct StatsArgs {
    /// Metric path, optionally followed by label and value pairs to filter by.
    #[arg(value_name = "WORD")]
    pub words: Vec<String>,
    /// Show the history of both nodes for a period (45m, 7d), since a UTC time, or since `launch`. Counters
    /// are shown as rates per second.
    #[arg(long, value_name = "TIME", requires = "words")]
    pub since: Option<Since>,
    /// Add an aggregate over the period: avg, rate, min, max, last, or a percentile from p1 to p99.
    #[arg(long, value_name = "NAME", requires = "since")]
    pub function: Option<String>,
    /// Maximum number of data points in the period.
    #[arg(long, value_name = "N", default_value_t = 16, requires = "since")]
    pub points: u32,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Arguments of `tandem show alarms`.
#[derive(Args, Clone, Debug)]
pub struct AlarmsArgs {
    /// Show shelved alarms and why they are shelved.
    #[arg(value_name = "shelved", value_parser = ["shelved"], hide_possible_values = true)]
    pub part: Option<String>,
    /// Show details of one alarm, by full ID or number.
    #[arg(long, value_name = "ID")]
    pub id: Option<String>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Arguments of `tandem show events`.
#[derive(Args, Clone, Debug)]
pub struct EventsArgs {
    /// Only events of this topic.
    #[arg(value_parser = ["alarm", "audit", "config", "ha", "routing", "system"])]
    pub topic: Option<String>,
    /// Only events within a period (45m, 7d), since a UTC time, or since `launch`.
    #[arg(long, value_name = "TIME")]
    pub since: Option<Since>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Subcommands of `tandem show metrics`.
#[derive(Clone, Debug, Subcommand)]
pub enum MetricsView {
    /// Show retention tiers per node, with resolution and disk usage
    ///
    /// The tables show the history that this node stores for each node, and which metrics are kept beyond the short
    /// tier.
    ///
    /// Columns:
    ///   - Tier: `short`, `intermediate` or `long`.
    ///   - Enabled: Whether it is kept.
    ///   - Duration: Retention period.
    ///   - Series: Series in the newest point.
    ///   - Disk: Current disk usage.
    ///   - Oldest: Time of the oldest point.
    ///   - Profile: The `metrics-profile` that names the metric.
    ///   - Retention: The coarsest tier that has it.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:\n  tandem show metrics retention")]
    Retention(ShowOptions),
}

/// Subcommands of `tandem request alarms`.
#[derive(Clone, Debug, Subcommand)]
pub enum AlarmsRequest {
    /// Acknowledge alarms. An alarm stays active until its cause clears.
    #[command(
        after_help = "Examples:\n  tandem request alarms acknowledge 41 --comment 'reported to provider'"
    )]
    Acknowledge {
        /// Alarm IDs or numbers from `tandem show alarms`.
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
        /// Comment to record with the acknowledgement.
        #[arg(
            long,
            value_name = "TEXT",
            default_value = "",
            hide_default_value = true
        )]
        comment: String,
        /// Options common to all requests.
        #[command(flatten)]
        options: RequestOptions,
    },
}

/// Subcommands of `tandem request stats`.
#[derive(Clone, Debug, Subcommand)]
pub enum StatsRequest {
    /// Reset the counters in your own `show stats`. Other users and the history are unaffected
    ///
    /// The reset applies to this node, and lasts until it restarts.
    #[command(verbatim_doc_comment)]
    #[command(
        after_help = "Examples:\n  tandem request stats clear\n  tandem request stats clear --node b"
    )]
    Clear(RequestOptions),
}
