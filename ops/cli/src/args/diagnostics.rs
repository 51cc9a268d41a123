//! Arguments of capture, ping, traceroute, `clear arp` and the support bundle.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::RequestOptions;

/// The diagnostic commands, which are the same in the shell and on the command line.
#[derive(Clone, Debug, Subcommand)]
pub enum DiagnosticCommand {
    /// Print or save packets, including those of the fast path and the reasons for drops.
    #[command(after_help = "Examples:
  tandem capture --interface lan host 192.0.2.10
  tandem capture -w dns.pcapng 'udp port 53'
  tandem capture --interface wan --count 100 | tshark -r -
  tandem capture --dropped --duration 5m -w drops.pcapng host 192.0.2.10")]
    Capture(CaptureArgs),
    /// Send echo requests from a router address.
    #[command(after_help = "Exit status: 0 at least one reply   1 none

Examples:
  tandem ping 203.0.113.10
  tandem ping nas.office.example
  tandem ping 198.51.100.7 --egress-interface wan2 --size 1472 --set-df-bit")]
    Ping(PingArgs),
    /// Send echo requests as a host, through access policy, routing and NAT.
    #[command(after_help = "Exit status: 0 at least one reply   1 none

Examples:
  tandem service-ping 203.0.113.10 --tenant guest
  tandem service-ping 203.0.113.10 --source-ip 192.0.2.10")]
    ServicePing(ServicePingArgs),
    /// List the routers on the path to an address.
    #[command(
        after_help = "Exit status: 0 the destination replied   1 it did not\n\nExamples:\n  tandem traceroute 198.51.100.7"
    )]
    Traceroute(TracerouteArgs),
    /// Save status, configuration and events in one archive, without secrets.
    #[command(
        after_help = "Examples:\n  tandem support-bundle\n  tandem support-bundle b.tar.gz --node b"
    )]
    SupportBundle(BundleArgs),
    /// Save a support bundle: save tech-support-info.
    #[command(subcommand, after_help = "Examples:\n  tandem save tech-support-info")]
    Save(SaveCommand),
}

impl DiagnosticCommand {
    pub(crate) const fn options(&self) -> &RequestOptions {
        match self {
            Self::Capture(args) => &args.options,
            Self::Ping(args) => &args.echo.options,
            Self::ServicePing(args) => &args.echo.options,
            Self::Traceroute(args) => &args.options,
            Self::SupportBundle(args) | Self::Save(SaveCommand::TechSupportInfo(args)) => {
                &args.options
            }
        }
    }
}

/// Subcommands of `tandem save`.
#[derive(Clone, Debug, Subcommand)]
pub enum SaveCommand {
    /// The same as support-bundle.
    #[command(after_help = "Examples:\n  tandem save tech-support-info")]
    TechSupportInfo(BundleArgs),
}

/// Arguments of `tandem capture`.
#[derive(Args, Clone, Debug)]
pub struct CaptureArgs {
    /// A pcap-filter(7) expression. The node needs tcpdump to compile it.
    pub(crate) filter: Vec<String>,
    /// Print one line per packet instead of pcapng. This is the default at a terminal and in the shell.
    #[arg(long)]
    pub(crate) text: bool,
    /// Write to this file instead of standard output.
    #[arg(short, long, value_name = "FILE")]
    pub(crate) write: Option<PathBuf>,
    /// Only this network-interface.
    #[arg(short, long, value_name = "NAME")]
    pub(crate) interface: Option<String>,
    /// Only dropped packets.
    #[arg(long)]
    pub(crate) dropped: bool,
    /// Stop after this many packets (default 10000).
    #[arg(short, long, value_name = "N")]
    pub(crate) count: Option<u32>,
    /// Stop after this time (default 60s).
    #[arg(long, value_name = "TIME", value_parser = parse_millis)]
    pub(crate) duration: Option<u32>,
    /// Stop before the file exceeds this size (default 16777216).
    #[arg(long, value_name = "BYTES")]
    pub(crate) max_bytes: Option<u32>,
    /// Keep only the start of each packet.
    #[arg(short, long, value_name = "BYTES")]
    pub(crate) snap_length: Option<u32>,
    #[command(flatten)]
    pub(crate) options: RequestOptions,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct EchoArgs {
    /// Destination address or host name.
    #[arg(value_name = "HOST")]
    pub(crate) destination: String,
    /// Number of requests.
    #[arg(short, long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) count: u32,
    /// Payload size.
    #[arg(short, long, value_name = "BYTES", default_value_t = 56)]
    pub(crate) size: u32,
    /// Wait for each reply.
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = parse_millis)]
    pub(crate) timeout: u32,
    /// Time between requests.
    #[arg(short, long, value_name = "TIME", default_value = "1s", value_parser = parse_millis)]
    pub(crate) interval: u32,
    /// Forbid fragmentation.
    #[arg(long)]
    pub(crate) set_df_bit: bool,
    #[command(flatten)]
    pub(crate) options: RequestOptions,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct SourceAndEgressArgs {
    /// Send from this router address.
    #[arg(long, value_name = "IP")]
    pub(crate) source_ip: Option<String>,
    /// Leave by this network-interface.
    #[arg(long, value_name = "NAME")]
    pub(crate) egress_interface: Option<String>,
    /// Use this next hop instead of a route.
    #[arg(long, value_name = "IP")]
    pub(crate) gateway_ip: Option<String>,
}

/// Arguments of `tandem ping`.
#[derive(Args, Clone, Debug)]
pub struct PingArgs {
    #[command(flatten)]
    pub(crate) path: SourceAndEgressArgs,
    #[command(flatten)]
    pub(crate) echo: EchoArgs,
}

/// Arguments of `tandem service-ping`.
#[derive(Args, Clone, Debug)]
pub struct ServicePingArgs {
    /// Address of the host.
    #[arg(long, value_name = "IP", required_unless_present = "tenant")]
    pub(crate) source_ip: Option<String>,
    /// Use an address from a connected subnet of this tenant.
    #[arg(long, value_name = "NAME")]
    pub(crate) tenant: Option<String>,
    #[command(flatten)]
    pub(crate) echo: EchoArgs,
}

/// Arguments of `tandem traceroute`.
#[derive(Args, Clone, Debug)]
pub struct TracerouteArgs {
    /// Destination address or host name.
    #[arg(value_name = "HOST")]
    pub(crate) destination: String,
    /// Highest TTL.
    #[arg(short, long, value_name = "N", default_value_t = 30)]
    pub(crate) max_hops: u32,
    /// Wait for each reply.
    #[arg(short, long, value_name = "TIME", default_value = "3s", value_parser = parse_millis)]
    pub(crate) wait_time: u32,
    #[command(flatten)]
    pub(crate) path: SourceAndEgressArgs,
    #[command(flatten)]
    pub(crate) options: RequestOptions,
}

/// Arguments of `tandem support-bundle`.
#[derive(Args, Clone, Debug)]
pub struct BundleArgs {
    /// The archive to write (default tandem-support-ROUTER-NODE-TIME.tar.gz).
    pub(crate) file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) options: RequestOptions,
}

/// Arguments of `tandem clear arp`.
#[derive(Args, Clone, Debug)]
pub struct ClearArpArgs {
    /// Only the entries of this address.
    #[arg(long, value_name = "IP")]
    pub(crate) ip: Option<String>,
    /// Only the entries of this network-interface.
    #[arg(long, value_name = "NAME")]
    pub(crate) interface: Option<String>,
    #[command(flatten)]
    pub(crate) options: RequestOptions,
}

/// Parses a number of seconds, or a duration with a unit, into milliseconds.
fn parse_millis(text: &str) -> Result<u32, &'static str> {
    let number = text.parse().ok();
    let seconds = number.and_then(|it| Duration::try_from_secs_f64(it).ok());
    let time = seconds.or_else(|| humantime::parse_duration(text).ok());
    let time = time.ok_or("expected seconds, or a time such as 200ms or 5m")?;
    Ok(time.as_millis().try_into().unwrap_or(u32::MAX))
}
