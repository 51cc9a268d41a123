//! The words that operators of session-smart routers know for a node and its ports (ssr-model 9.2).

use clap::{Args, Subcommand};

use super::ShowOptions;

/// `tandem show system`.
#[derive(Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct SystemArgs {
    /// What of the system.
    #[command(subcommand)]
    pub view: Option<SystemView>,
    /// What all views have in common.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Parts of `tandem show system`.
#[derive(Clone, Debug, Subcommand)]
pub enum SystemView {
    /// Whether the other node is heard.
    #[command(
        after_help = "Examples:\n  tandem show system connectivity\n  tandem show system connectivity internal"
    )]
    Connectivity {
        /// On which HA link.
        #[arg(value_name = "internal", value_parser = ["internal"], hide_possible_values = true)]
        part: Option<String>,
        /// What all views have in common.
        #[command(flatten)]
        options: ShowOptions,
    },
    /// The node's process, and the routing daemons that it keeps running.
    #[command(after_help = "Examples:\n  tandem show system processes --node all")]
    Processes(ShowOptions),
    /// How busy it is.
    #[command(subcommand)]
    Utilization(UtilizationView),
    /// Which software it runs.
    #[command(after_help = "Examples:\n  tandem show system version --node all")]
    Version(ShowOptions),
}

/// What has a utilization.
#[derive(Clone, Debug, Subcommand)]
pub enum UtilizationView {
    /// The threads that set sessions up, now and at their busiest.
    #[command(after_help = "\
Examples:
  tandem show system utilization session-processors
  tandem show system utilization session-processors detail --watch 2")]
    SessionProcessors {
        /// Whether they have been too busy for too long as well.
        #[arg(value_enum)]
        detail: Option<Detail>,
        /// What all views have in common.
        #[command(flatten)]
        options: ShowOptions,
    },
}

/// The word that asks for more.
#[derive(Clone, Copy, Debug, Eq, PartialEq, clap::ValueEnum)]
pub enum Detail {
    /// All there is to know.
    Detail,
}

impl SystemArgs {
    pub(super) const fn options(&self) -> &ShowOptions {
        match &self.view {
            None => &self.options,
            Some(
                SystemView::Connectivity { options, .. }
                | SystemView::Processes(options)
                | SystemView::Utilization(UtilizationView::SessionProcessors { options, .. })
                | SystemView::Version(options),
            ) => options,
        }
    }
}

/// `tandem show device-interface`.
#[derive(Args, Clone, Debug)]
pub struct DeviceInterfaceArgs {
    /// One line for each.
    #[arg(value_name = "summary", value_parser = ["summary"], hide_possible_values = true)]
    pub part: Option<String>,
    /// Only this one.
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// What all views have in common.
    #[command(flatten)]
    pub options: ShowOptions,
}
