//! Arguments of `tandem clear`, the short form of some requests.

use clap::Subcommand;

use super::{
    ClearArpArgs, ClearBgpArgs, ClearLeaseArgs, ClearTunnelRoutesArgs, DhcpRequest, RequestCommand,
    RequestOptions, RoutingRequest, StatsRequest,
};

/// Reset counters or protocol state.
#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "Examples:\n  tandem clear stats\n  tandem clear bgp all --soft")]
pub enum ClearCommand {
    /// Reset the counters in your own show stats.
    #[command(after_help = "Examples:\n  tandem clear stats")]
    Stats(RequestOptions),
    /// Remove ARP and IPv6 neighbor entries.
    #[command(after_help = "Examples:\n  tandem clear arp\n  tandem clear arp --ip 203.0.113.10")]
    Arp(ClearArpArgs),
    /// Reset BGP sessions. Both sides may withdraw their routes until a session is back
    ///
    /// This includes sessions that `maximum-prefixes` has closed. The command needs the `provisioning` capability,
    /// and is refused on a node that does not run the routing stack.
    #[command(verbatim_doc_comment)]
    #[command(
        after_help = "Examples:\n  tandem clear bgp 203.0.113.10\n  tandem clear bgp all --soft"
    )]
    Bgp(ClearBgpArgs),
    /// End leases of the DHCP server on both nodes. The hosts are not told.
    #[command(
        after_help = "Examples:\n  tandem clear dhcp-lease 192.0.2.100\n  tandem clear dhcp-lease all --interface guest"
    )]
    DhcpLease(ClearLeaseArgs),
    /// Forget withdrawn routes of tunnels on both nodes. Their traffic may then leave unencrypted
    ///
    /// The command needs the `provisioning` capability; see tunnels.md.
    ///
    /// Columns:
    ///   - Prefix: The route that was forgotten.
    ///   - Tunnel: The tunnel through which it was announced.
    #[command(verbatim_doc_comment)]
    #[command(
        after_help = "Examples:\n  tandem clear tunnel-routes 198.18.5.0/24\n  tandem clear tunnel-routes all"
    )]
    TunnelRoutes(ClearTunnelRoutesArgs),
}

impl From<ClearCommand> for RequestCommand {
    fn from(command: ClearCommand) -> Self {
        match command {
            ClearCommand::Stats(options) => Self::Stats(StatsRequest::Clear(options)),
            ClearCommand::Arp(args) => Self::Routing(RoutingRequest::ClearArp(args)),
            ClearCommand::Bgp(args) => Self::Routing(RoutingRequest::ClearBgp(args)),
            ClearCommand::TunnelRoutes(args) => {
                Self::Routing(RoutingRequest::ClearTunnelRoutes(args))
            }
            ClearCommand::DhcpLease(args) => Self::Dhcp(DhcpRequest::ClearLease(args)),
        }
    }
}
