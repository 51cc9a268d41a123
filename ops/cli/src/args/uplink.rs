//! Arguments of `tandem request uplink`.

use clap::Subcommand;

use super::RequestOptions;

/// Subcommands of `tandem request uplink`.
#[derive(Clone, Debug, Subcommand)]
pub enum UplinkRequest {
    /// Start a new PPPoE session now, and renew the uplink's DHCP and DHCPv6 leases
    ///
    /// A new PPPoE session interrupts traffic, and may have another address. Without PPPoE, the command renews the
    /// leases. It does not wait for the provider. Refused on the standby and for a static uplink. The REST path is
    /// `/api/v1/uplinks/reconnect`.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem request uplink reconnect wan
  tandem request uplink reconnect wan --node b")]
    Reconnect {
        /// A network-interface with 'pppoe', 'ipv6-client' or 'dhcp v4'.
        interface: String,
        /// The options common to all requests.
        #[command(flatten)]
        options: RequestOptions,
    },
}
