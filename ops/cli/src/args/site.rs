//! Arguments of `show clients` and `show certificate`.

use clap::Args;

use super::ShowOptions;

/// Arguments of `tandem show clients`.
#[derive(Args, Clone, Debug)]
pub struct ClientsArgs {
    /// Only clients whose name, address or MAC address contains this text.
    #[arg(value_name = "TEXT")]
    pub search: Option<String>,
    /// Only clients on this network-interface.
    #[arg(long, value_name = "NAME")]
    pub interface: Option<String>,
    /// The node and the output format.
    #[command(flatten)]
    pub options: ShowOptions,
}

/// Arguments of `tandem show certificate`.
#[derive(Args, Clone, Debug)]
pub struct CertificateArgs {
    /// Print only the certificate that clients must trust, in PEM.
    #[arg(long, conflicts_with = "json")]
    pub pem: bool,
    /// The node and the output format.
    #[command(flatten)]
    pub options: ShowOptions,
}
