//! Arguments of `tandem trace` and `tandem delete`.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use clap::{Args, Subcommand};
use types::Protocol;

use super::request::RequestOptions;

/// Arguments of `tandem trace`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "The exit status is 0 for any verdict.

Examples:
  tandem trace 192.0.2.100 203.0.113.10 --port 443
  tandem trace 192.0.2.100:5353 203.0.113.10:53 --protocol udp --json
  tandem trace 192.0.2.100 203.0.113.10 --port 443 --config next.conf")]
pub struct TraceArgs {
    /// Source address, with or without a port.
    #[arg(value_parser = parse_endpoint)]
    pub source: SocketAddr,
    /// Destination address before NAT, with or without a port.
    #[arg(value_parser = parse_endpoint)]
    pub destination: SocketAddr,
    /// tcp, udp, icmp, gre, esp or a number. The default is tcp with a port, and icmp without.
    #[arg(long)]
    pub protocol: Option<Protocol>,
    /// Destination port.
    #[arg(long)]
    pub port: Option<u16>,
    /// Ingress network-interface. The default is the one that leads to the source.
    #[arg(long, value_name = "NAME")]
    pub interface: Option<String>,
    /// In the shell: use the uncommitted candidate.
    #[arg(long, conflicts_with = "config")]
    pub candidate: bool,
    /// Use the configuration in this file.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Apply this line first, such as 'delete authority service web'. May be repeated.
    #[arg(long, value_name = "LINE")]
    pub edit: Vec<String>,
    /// The node and the output format.
    #[command(flatten)]
    pub options: RequestOptions,
}

/// Subcommands of `tandem delete`.
#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "Examples:\n  tandem delete sessions --address 192.0.2.100")]
pub enum DeleteCommand {
    /// Delete sessions on both nodes.
    Sessions(DeleteSessionsArgs),
}

/// Arguments of `tandem delete sessions`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  tandem delete sessions --service web --address 192.0.2.100
  tandem delete sessions --force")]
pub struct DeleteSessionsArgs {
    /// Only the session with this ID.
    #[arg(long, value_name = "ID", alias = "by-id")]
    pub session_id: Option<String>,
    /// Only sessions of this service.
    #[arg(long, value_name = "NAME")]
    pub service: Option<String>,
    /// Only sessions of this source tenant.
    #[arg(long, value_name = "NAME")]
    pub tenant: Option<String>,
    /// Only this protocol: tcp, udp, icmp, icmpv6, gre, esp or a number.
    #[arg(long)]
    pub protocol: Option<Protocol>,
    /// Only sessions with this address on either side, translated or not.
    #[arg(long, value_name = "IP")]
    pub address: Option<String>,
    /// Only sessions with this port on either side, translated or not.
    #[arg(long)]
    pub port: Option<u16>,
    /// Without a filter, delete all sessions.
    #[arg(long)]
    pub force: bool,
    /// The node and the output format.
    #[command(flatten)]
    pub options: RequestOptions,
}

/// Parses an address with an optional port, which defaults to 0.
fn parse_endpoint(text: &str) -> Result<SocketAddr, &'static str> {
    text.parse()
        .or_else(|_| text.parse::<IpAddr>().map(|ip| SocketAddr::new(ip, 0)))
        .map_err(|_| "expected an address such as 192.0.2.1, 192.0.2.1:80 or [2001:db8::1]:80")
}
