//! Arguments of `tandem show system` and `tandem show device-interface`, which follow the Session Smart
//! Router (SSR) CLI.

use clap::{Args, Subcommand};

use super::ShowOptions;

/// Arguments of `tandem show system`.
#[derive(Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct SystemArgs {
    /// View to show.
    #[command(subcommand)]
    pub view: Option<SystemView>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Subcommands of `tandem show system`.
#[derive(Clone, Debug, Subcommand)]
pub enum SystemView {
    /// Show connectivity to the peer node
    ///
    /// The other node is `connected` if it is heard on any HA link, and otherwise `disconnected`. Without one, the
    /// state is `unconfigured`.
    ///
    /// Columns:
    ///   - Local Node: The node that answers.
    ///   - Remote Node: Its peer.
    #[command(verbatim_doc_comment)]
    #[command(
        after_help = "Examples:\n  tandem show system connectivity\n  tandem show system connectivity internal"
    )]
    Connectivity {
        /// Show each HA link.
        #[arg(value_name = "internal", value_parser = ["internal"], hide_possible_values = true)]
        part: Option<String>,
        /// Options common to all `show` commands.
        #[command(flatten)]
        options: ShowOptions,
    },
    /// Show the node process and the routing daemons it supervises
    ///
    /// The node itself is listed as `highway`.
    ///
    /// Columns:
    ///   - Process: Its name.
    ///   - Status: `running` or `stopped`.
    ///   - Primary: For a routing daemon, `Y` on the node that should run FRR.
    ///   - Role: Always `combo`.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:\n  tandem show system processes --node all")]
    Processes(ShowOptions),
    /// Show resource utilization.
    #[command(subcommand)]
    Utilization(UtilizationView),
    /// Show the software version.
    #[command(after_help = "Examples:\n  tandem show system version --node all")]
    Version(ShowOptions),
}

/// Resources whose utilization can be shown.
#[derive(Clone, Debug, Subcommand)]
pub enum UtilizationView {
    /// Short for 'session-processors detail'.
    #[command(after_help = "Examples:\n  tandem show system utilization detail")]
    Detail(ShowOptions),
    /// Show current and peak utilization of the session processor threads
    ///
    /// The last row is the average. Stay below 80% to leave room for bursts.
    ///
    /// Columns:
    ///   - Utilization: Percent of the last five seconds spent running or waiting for a core.
    ///   - peakUsage: The busiest second of the last day.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "\
Examples:
  tandem show system utilization session-processors
  tandem show system utilization session-processors detail --watch 2")]
    SessionProcessors {
        /// Include the state of the utilization alarm.
        #[arg(value_enum)]
        detail: Option<DetailKeyword>,
        /// Options common to all `show` commands.
        #[command(flatten)]
        options: ShowOptions,
    },
}

/// The `detail` keyword.
#[derive(Clone, Copy, Debug, Eq, PartialEq, clap::ValueEnum)]
pub enum DetailKeyword {
    /// Show all details.
    Detail,
}

impl SystemArgs {
    pub(crate) const fn options(&self) -> &ShowOptions {
        match &self.view {
            None => &self.options,
            Some(
                SystemView::Connectivity { options, .. }
                | SystemView::Processes(options)
                | SystemView::Utilization(
                    UtilizationView::SessionProcessors { options, .. }
                    | UtilizationView::Detail(options),
                )
                | SystemView::Version(options),
            ) => options,
        }
    }
}

/// Arguments of `tandem show device-interface`.
#[derive(Args, Clone, Debug)]
pub struct DeviceInterfaceArgs {
    /// Show one row per interface.
    #[arg(value_name = "summary", value_parser = ["summary"], hide_possible_values = true)]
    pub part: Option<String>,
    /// Only this device-interface.
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}
