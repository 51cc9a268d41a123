//! Arguments of `tandem show fib`, `rib`, `bgp`, `ospf` and `routing`, and of `tandem request routing`.

use std::net::IpAddr;

use clap::{Args, Subcommand, ValueEnum};

use super::{RequestOptions, ShowOptions};

/// Arguments of `tandem show fib`.
#[derive(Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct FibArgs {
    /// Optional route lookup.
    #[command(subcommand)]
    pub view: Option<FibView>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Subcommands of `tandem show fib`.
#[derive(Clone, Debug, Subcommand)]
pub enum FibView {
    /// Show the route to an address, with its origin, age and state.
    #[command(after_help = "Examples:\n  tandem show fib lookup 198.51.100.7")]
    Lookup {
        /// Destination address.
        address: IpAddr,
        /// Options common to all `show` commands.
        #[command(flatten)]
        options: ShowOptions,
    },
}

impl FibArgs {
    pub(crate) const fn options(&self) -> &ShowOptions {
        match &self.view {
            None => &self.options,
            Some(FibView::Lookup { options, .. }) => options,
        }
    }
}

/// Subcommands of `tandem show ip`.
#[derive(Clone, Debug, Subcommand)]
pub enum IpView {
    /// Show the forwarding table and the service-routes, for IPv4 and IPv6
    ///
    /// The FIB is printed as by `show fib`, and then the service paths that bypass it as by `show service-path`.
    /// The JSON has only the FIB.
    #[command(verbatim_doc_comment)]
    #[command(
        after_help = "Examples:\n  tandem show ip route\n  tandem show ip route 198.51.100.7"
    )]
    Route {
        /// Only the table's route to this address.
        address: Option<IpAddr>,
        /// Options common to all `show` commands.
        #[command(flatten)]
        options: ShowOptions,
    },
}

/// Arguments of `tandem show rib`.
#[derive(Args, Clone, Debug)]
pub struct RibArgs {
    /// Filter by origin, or show route counts.
    #[arg(value_enum)]
    pub part: Option<RibPart>,
    /// Options common to all `show` commands.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Views of `tandem show rib`.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum RibPart {
    /// Connected routes.
    Connected,
    /// Static routes.
    Static,
    /// BGP routes.
    Bgp,
    /// OSPF routes.
    Ospf,
    /// Route counts by origin.
    Summary,
}

/// Subcommands of `tandem show bgp`.
#[derive(Clone, Debug, Subcommand)]
pub enum BgpView {
    /// Show BGP neighbors: state, prefix counts and graceful restart
    ///
    /// Run it on the node that runs the routing stack. With `--json` it prints the same object as
    /// `show ospf neighbors` and `show routing convergence`.
    ///
    /// Columns:
    ///   - Neighbor: Its address.
    ///   - AS: Its autonomous system.
    ///   - State: As RFC 4271 names it, or `Shutdown`.
    ///   - Up: For how long the session has been established.
    ///   - Accepted: Prefixes accepted from the neighbor.
    ///   - Announced: Prefixes advertised to it.
    ///   - Graceful Restart: Whether both sides have offered it.
    ///   - End-of-RIB: Whether its End-of-RIB marker has arrived.
    ///   - Last Reset: FRR's reason for the last reset, while the session is down.
    ///
    /// A second table lists the BFD sessions, if there are any:
    ///   - BFD Neighbor: Its address.
    ///   - Local Address: This router's address in the session.
    ///   - Interface: The link to the neighbour, or `multihop`.
    ///   - State: `up`, `init` or `down`.
    ///   - Detection: Negotiated detection time.
    ///   - Used By: The protocols that act on a failure; none after `bfd` was deleted.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:\n  tandem show bgp summary")]
    Summary(ShowOptions),
}

/// Subcommands of `tandem show ospf`.
#[derive(Clone, Debug, Subcommand)]
pub enum OspfView {
    /// Show OSPF neighbors (versions 2 and 3)
    ///
    /// Each row has the router ID, OSPF version, interface and RFC 2328 state. BFD sessions follow, as in
    /// `show bgp summary`.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:\n  tandem show ospf neighbors")]
    Neighbors(ShowOptions),
}

/// Subcommands of `tandem show routing`.
#[derive(Clone, Debug, Subcommand)]
pub enum RoutingView {
    /// Show where FRR runs, convergence per protocol and stale route removals
    ///
    /// If FRR does not run, the output says why. Convergence is described in routing.md.
    ///
    /// Columns:
    ///   - Protocol: `bgp` or `ospf`.
    ///   - State: `waiting` for neighbours, `settling` while the last routes come, or `converged`.
    ///   - Since: When it converged, or when the hold began.
    ///   - Hold Left: Maximum time until stale routes are removed.
    ///   - Waits For: What keeps it from converging.
    ///   - Daemon: FRR daemon.
    ///   - Process: Process ID.
    ///   - Failures: Exits and hangs since FRR started.
    ///   - Last Failure: Cause and last log output.
    ///
    /// The node's last 20 sweeps of stale routes follow. Those after takeovers also appear in `show ha history`.
    ///
    /// Columns:
    ///   - Swept At: When a hold ended.
    ///   - Held: How long it had lasted.
    ///   - Swept: Routes that did not come back during the hold.
    ///   - Kept: Routes that remained.
    ///   - Reason: `converged`, `hold time` with what was still pending, or `not configured`. Also how long each
    ///     neighbor without graceful restart lacked this router's routes.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:\n  tandem show routing convergence --watch 1")]
    Convergence(ShowOptions),
}

/// Subcommands of `tandem request routing`.
#[derive(Clone, Debug, Subcommand)]
pub enum RoutingRequest {
    /// Restart FRR, as after a failover.
    ///
    /// Forwarding continues on the existing routes. Neighbors without graceful restart withdraw this router's
    /// routes during the restart. Refused on a node that does not run the routing stack.
    #[command(after_help = "\
Examples:
  tandem request routing restart
  tandem show routing convergence --watch 1")]
    Restart(RequestOptions),
    /// Reset BGP sessions; the same as `tandem clear bgp`.
    #[command(after_help = "Examples:\n  tandem request routing clear-bgp 203.0.113.10")]
    ClearBgp(ClearBgpArgs),
    /// Remove neighbor entries; the same as `tandem clear arp`.
    #[command(after_help = "Examples:\n  tandem request routing clear-arp --interface wan")]
    ClearArp(super::ClearArpArgs),
    /// Forget withdrawn routes of tunnels; the same as `tandem clear tunnel-routes`.
    #[command(after_help = "Examples:\n  tandem request routing clear-tunnel-routes all")]
    ClearTunnelRoutes(ClearTunnelRoutesArgs),
}

/// Arguments of `tandem clear tunnel-routes`.
#[derive(Args, Clone, Debug)]
pub struct ClearTunnelRoutesArgs {
    /// A prefix that contains the routes, or 'all'.
    #[arg(value_name = "PREFIX")]
    pub prefix: String,
    /// Options common to all requests.
    #[command(flatten)]
    pub options: RequestOptions,
}

/// Arguments of `tandem clear bgp`.
#[derive(Args, Clone, Debug)]
pub struct ClearBgpArgs {
    /// Address of the neighbor, or 'all'.
    #[arg(value_name = "NEIGHBOR")]
    pub neighbor: String,
    /// Keep the sessions up, and exchange all routes again.
    #[arg(long)]
    pub soft: bool,
    /// Options common to all requests.
    #[command(flatten)]
    pub options: RequestOptions,
}
