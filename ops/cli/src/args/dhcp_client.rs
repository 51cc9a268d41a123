//! Arguments of `tandem request dhcp`.

use clap::Subcommand;

use super::RequestOptions;

/// Subcommands of `tandem request dhcp`.
#[derive(Clone, Debug, Subcommand)]
pub enum DhcpRequest {
    /// End leases of the DHCP server; the same as `tandem clear dhcp-lease`.
    #[command(after_help = "Examples:\n  tandem request dhcp clear-lease 192.0.2.100")]
    ClearLease(super::ClearLeaseArgs),
    /// Verify and extend the lease of a DHCP uplink now, or obtain one after a release
    ///
    /// The interface keeps its address unless a server refuses it. The command waits up to 5 s for a server;
    /// `granted` in `--json` says whether one answered. Refused on the standby and without a link.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem request dhcp renew wan
  tandem request dhcp renew wan --json | jq .granted")]
    Renew {
        /// A network-interface with 'dhcp v4'.
        interface: String,
        /// The options common to all requests.
        #[command(flatten)]
        options: RequestOptions,
    },
    /// Return the lease of a DHCP uplink to its server
    ///
    /// The interface loses its IPv4 address and the sessions that use it. Neither node requests another lease until
    /// 'tandem request dhcp renew', even after a restart. Refused on the standby and without a lease.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem request dhcp release wan
  tandem request dhcp release wan --renew    when you are connected through wan")]
    Release {
        /// A network-interface with 'dhcp v4'.
        interface: String,
        /// Request a new lease at once.
        #[arg(long)]
        renew: bool,
        /// The options common to all requests.
        #[command(flatten)]
        options: RequestOptions,
    },
}
