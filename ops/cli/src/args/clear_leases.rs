//! Arguments of `tandem clear dhcp-lease`.

use clap::Args;

use super::RequestOptions;

/// Arguments of `tandem clear dhcp-lease`.
#[derive(Args, Clone, Debug)]
pub struct ClearLeaseArgs {
    /// The leased IPv4 address, a host's MAC address, or 'all'.
    #[arg(value_name = "ADDRESS|MAC|all")]
    pub(crate) lease: String,
    /// Only the leases of this network-interface.
    #[arg(long, value_name = "NAME")]
    pub(crate) interface: Option<String>,
    #[command(flatten)]
    pub(crate) options: RequestOptions,
}
