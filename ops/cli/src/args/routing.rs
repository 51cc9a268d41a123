//! The words after `tandem show fib`, `rib`, `bgp`, `ospf` and `routing`, and after `tandem request routing`.

use std::net::IpAddr;

use clap::{Args, Subcommand, ValueEnum};

use super::{RequestOptions, ShowOptions};

/// `tandem show fib`.
#[derive(Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct FibArgs {
    /// One route of it.
    #[command(subcommand)]
    pub view: Option<FibView>,
    /// What all views have in common.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Parts of `tandem show fib`.
#[derive(Clone, Debug, Subcommand)]
pub enum FibView {
    /// The route that packets to an address follow: from which protocol, since when, stale or not.
    #[command(after_help = "Examples:\n  tandem show fib lookup 198.51.100.7")]
    Lookup {
        /// Their destination.
        address: IpAddr,
        /// What all views have in common.
        #[command(flatten)]
        options: ShowOptions,
    },
}

impl FibArgs {
    pub(super) const fn options(&self) -> &ShowOptions {
        match &self.view {
            None => &self.options,
            Some(FibView::Lookup { options, .. }) => options,
        }
    }
}

/// `tandem show rib`.
#[derive(Args, Clone, Debug)]
pub struct RibArgs {
    /// The routes of one origin, or only how many each has.
    #[arg(value_enum)]
    pub part: Option<RibPart>,
    /// What all views have in common.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Parts of `tandem show rib`.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum RibPart {
    /// Subnets of the interfaces.
    Connected,
    /// Typed by hand.
    Static,
    /// Learnt by BGP.
    Bgp,
    /// Learnt by OSPF.
    Ospf,
    /// How many routes each origin has.
    Summary,
}

/// Parts of `tandem show bgp`.
#[derive(Clone, Debug, Subcommand)]
pub enum BgpView {
    /// The neighbors: state, prefixes, graceful restart.
    #[command(after_help = "Examples:\n  tandem show bgp summary")]
    Summary(ShowOptions),
}

/// Parts of `tandem show ospf`.
#[derive(Clone, Debug, Subcommand)]
pub enum OspfView {
    /// The neighbors of both versions.
    #[command(after_help = "Examples:\n  tandem show ospf neighbors")]
    Neighbors(ShowOptions),
}

/// Parts of `tandem show routing`.
#[derive(Clone, Debug, Subcommand)]
pub enum RoutingView {
    /// Where the routing stack runs, what each protocol waits for, what was swept.
    #[command(after_help = "Examples:\n  tandem show routing convergence --watch 1")]
    Convergence(ShowOptions),
}

/// `tandem request routing`.
#[derive(Clone, Debug, Subcommand)]
pub enum RoutingRequest {
    /// Start FRR anew, as after a takeover.
    ///
    /// Packets go on by the routes that there are. Neighbors without graceful restart withdraw this router's meanwhile. Refused on
    /// a node that does not run the routing stack.
    #[command(after_help = "\
Examples:
  tandem request routing restart
  tandem show routing convergence --watch 1")]
    Restart(RequestOptions),
}
