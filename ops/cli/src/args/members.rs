//! Arguments of `tandem cluster`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};

use super::DEFAULT_SOCKET;

/// Create a cluster and manage its members.
#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "\
Exit status:
  0 done   1 refused   2 usage   3 not reachable   4 not permitted   5 unsafe without --force
  7 outcome unknown: check the state before retrying

Examples:
  tandem cluster init --cluster west --router branch --node a --address 198.18.0.1:7400 \\
      --ha-link ha0=198.18.0.1:7401,198.18.0.2:7401 --configuration site.conf
  tandem cluster token                    on a: create a join token for a node
  tandem cluster join --token tandem1… --node b --address 198.18.0.2:7400 \\
      --ha-link ha0=198.18.0.2:7401,198.18.0.1:7401
  tandem cluster token --kind witness
  tandem cluster status")]
pub enum ClusterCommand {
    /// Create a cluster: CA, node certificate, heartbeat key and node.toml.
    #[command(after_help = "\
The cluster ID is the given name plus a unique six-character suffix. Existing files are never
overwritten.

Examples:
  tandem cluster init --cluster west --router branch --node a --address 198.18.0.1:7400 \\
      --ha-link ha0=198.18.0.1:7401,198.18.0.2:7401 --configuration /etc/tandem/site.conf
  tandem node")]
    Init(InitArgs),
    /// Join a cluster with a token from `tandem cluster token`.
    #[command(after_help = "\
The token holds the cluster's addresses and identifies its CA. It is single-use; a failed join
can be retried unless another machine has used the token.

Examples:
  tandem cluster join --token tandem1… --node b --address 198.18.0.2:7400 \\
      --ha-link ha0=198.18.0.2:7401,198.18.0.1:7401
  tandem cluster join --token-file token --node w --address 198.18.0.3:7400
  tandem node                             or, with a witness's token: tandem witness")]
    Join(JoinArgs),
    /// Create a single-use join token.
    #[command(
        after_help = "Any machine with the token can join the cluster. Treat it like a password.

Examples:
  tandem cluster token
  tandem cluster token --kind witness --ttl 15m
  tandem cluster token --json | jq -r .token"
    )]
    Token(TokenArgs),
    /// Revoke unused join tokens.
    #[command(
        after_help = "'tandem cluster status' lists unused tokens and their IDs. If a token has been used, remove
the member that joined with it.

Examples:
  tandem cluster revoke 3f2a91c07b5e
  tandem cluster revoke --all"
    )]
    Revoke(RevokeArgs),
    /// Remove a member and revoke its certificate.
    #[command(
        after_help = "The member is notified, releases the active role and exits with status 8. Removing an active node
requires --force. Nodes hold the cluster's CA key: if one is stolen, create a new cluster.

Examples:
  tandem cluster remove w
  tandem cluster remove b --force         even if b is active"
    )]
    Remove(RemoveArgs),
    /// Create a join token for a replacement machine, which keeps the member's name and ID.
    #[command(after_help = "\
The old machine's certificate is revoked as soon as the token is used. If that machine is
running, it stops without waiting for the replacement to be ready.

Examples:
  tandem cluster replace b
  tandem cluster join --token tandem1… --address 198.18.0.2:7400 \\
      --ha-link ha0=198.18.0.2:7401,198.18.0.1:7401")]
    Replace(ReplaceArgs),
    /// Change the addresses on which a running member listens.
    #[command(after_help = "\
Give the machine its new addresses first. The member keeps the old ones unless it answers on all
new ones. In a pair, run this on the other node. HA links do not change.

Examples:
  tandem cluster set-address w 198.51.100.7:7400
  tandem cluster set-address a 198.18.0.1:7400      on a single node that began with 127.0.0.1")]
    SetAddress(SetAddressArgs),
    /// Renew this node's certificate. Existing connections stay open.
    #[command(
        after_help = "Every member renews its certificate automatically after two thirds of its lifetime; this command
renews it now. The old certificate stays valid until it expires. If its key is compromised,
revoke it with 'tandem cluster replace'.

Examples:
  tandem cluster rotate"
    )]
    Rotate(MembersOptions),
    /// Show members with their roles, versions, certificate expiry and last contact.
    #[command(after_help = "\
Examples:
  tandem cluster status
  tandem cluster status --json | jq '.members[] | {name, valid_until_unix_ms}'")]
    Status(MembersOptions),
    /// Upgrade all members in turn, and complete or undo that.
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
    /// Reboot all members in turn, with a switchover in between.
    #[command(after_help = "Examples:\n  tandem cluster reboot")]
    Reboot(RolloutArgs),
}

/// Subcommands of `tandem cluster upgrade`.
#[derive(Clone, Debug, Subcommand)]
pub enum UpgradeCommand {
    /// Take a backup, and install apt's newest package on the standby, the other node and the witness.
    #[command(
        after_help = "The cluster continues by itself if this command ends.\n\nExamples:\n  tandem cluster upgrade start"
    )]
    Start(RolloutArgs),
    /// Show the steps of the last upgrade, rollback or reboot.
    #[command(after_help = "Examples:\n  tandem cluster upgrade progress")]
    Progress(MembersOptions),
    /// Start no further step. A member finishes the one that it has begun.
    #[command(after_help = "Examples:\n  tandem cluster upgrade stop")]
    Stop(MembersOptions),
    /// Return the upgraded members to their former package. This is possible until finalization.
    #[command(after_help = "Examples:\n  tandem cluster upgrade rollback")]
    Rollback(RolloutArgs),
    /// Show the cluster version, the versions that each member supports, and the next step.
    #[command(after_help = "Examples:\n  tandem cluster upgrade status")]
    Status(MembersOptions),
    /// Raise the cluster version. Afterwards no member can be rolled back to an older build.
    #[command(after_help = "Examples:\n  tandem cluster upgrade finalize")]
    Finalize(MembersOptions),
}

/// The arguments of the commands that change all members in turn.
#[derive(Args, Clone, Debug)]
pub struct RolloutArgs {
    /// Return at once, instead of following the steps.
    #[arg(long)]
    pub no_wait: bool,
    /// The options common to these commands.
    #[command(flatten)]
    pub options: MembersOptions,
}

/// Options common to the `cluster` commands that call a running node.
#[derive(Args, Clone, Debug)]
pub struct MembersOptions {
    /// Print one JSON object instead of text.
    #[arg(long)]
    pub json: bool,
    /// API socket of the node (`api-socket` in node.toml).
    #[arg(long, value_name = "PATH", env = "TANDEM_SOCKET", default_value = DEFAULT_SOCKET)]
    pub socket: PathBuf,
}

/// Addresses and directories of a new member.
#[derive(Args, Clone, Debug)]
pub struct MemberAddressAndDirArgs {
    /// Listen address for cluster traffic. Repeat for each HA link, in order of preference.
    #[arg(
        long = "address",
        value_name = "IP:PORT",
        required = true,
        num_args = 1
    )]
    pub addresses: Vec<SocketAddr>,
    /// Heartbeat link between the nodes: local address, peer address and optional device. By default, the nodes' addresses with the next port.
    #[arg(long = "ha-link", value_name = "NAME=IP:PORT,IP:PORT[,DEVICE]")]
    pub ha_links: Vec<HaLinkArg>,
    /// Directory for node.toml and the `identity` directory.
    #[arg(long, value_name = "PATH", default_value = "/etc/tandem")]
    pub directory: PathBuf,
    /// Directory for the member's persistent state.
    #[arg(long, value_name = "PATH", default_value = "/var/lib/tandem")]
    pub data_directory: PathBuf,
    /// Print one JSON object instead of text.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `tandem cluster init`.
#[derive(Args, Clone, Debug)]
pub struct InitArgs {
    /// The cluster's name: lower-case letters, digits, '-' and '_'.
    #[arg(long, value_name = "NAME")]
    pub cluster: String,
    /// Router name, as in the configuration.
    #[arg(long, value_name = "NAME")]
    pub router: String,
    /// Name of this node, as in the configuration.
    #[arg(long, value_name = "NAME")]
    pub node: String,
    /// Initial configuration file. Check it with `tandem validate`.
    #[arg(long, value_name = "FILE")]
    pub configuration: PathBuf,
    /// Addresses and directories of this member.
    #[command(flatten)]
    pub machine: MemberAddressAndDirArgs,
}

/// Arguments of `tandem cluster join`.
#[derive(Args, Clone, Debug)]
pub struct JoinArgs {
    /// Join token.
    #[arg(
        long,
        value_name = "TOKEN",
        required_unless_present = "token_file",
        conflicts_with = "token_file"
    )]
    pub token: Option<String>,
    /// Read the token from this file, or from standard input with `-`.
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Name of this member. Not needed with a replacement token.
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// Addresses and directories of this member.
    #[command(flatten)]
    pub machine: MemberAddressAndDirArgs,
}

/// Arguments of `tandem cluster token`.
#[derive(Args, Clone, Debug)]
pub struct TokenArgs {
    /// Type of the new member.
    #[arg(long, value_enum, default_value_t = MemberKindArg::Node)]
    pub kind: MemberKindArg,
    /// Token lifetime.
    #[arg(long, value_name = "TIME", default_value = "1h")]
    pub ttl: Ttl,
    /// Wait this long for a node that is starting.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    pub wait: u32,
    /// Common options.
    #[command(flatten)]
    pub options: MembersOptions,
}

/// Arguments of `tandem cluster revoke`.
#[derive(Args, Clone, Debug)]
pub struct RevokeArgs {
    /// IDs of the tokens to revoke.
    #[arg(value_name = "ID", required_unless_present = "all")]
    pub ids: Vec<String>,
    /// Revoke all unused tokens.
    #[arg(long, conflicts_with = "ids")]
    pub all: bool,
    /// Common options.
    #[command(flatten)]
    pub options: MembersOptions,
}

/// Arguments of `tandem cluster remove`.
#[derive(Args, Clone, Debug)]
pub struct RemoveArgs {
    /// The member's name.
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Remove the node even if it is active. The peer takes over.
    #[arg(long)]
    pub force: bool,
    /// Common options.
    #[command(flatten)]
    pub options: MembersOptions,
}

/// Arguments of `tandem cluster set-address`.
#[derive(Args, Clone, Debug)]
pub struct SetAddressArgs {
    /// The member's name.
    #[arg(value_name = "NAME")]
    pub name: String,
    /// All its addresses, in order of preference.
    #[arg(value_name = "IP:PORT", required = true)]
    pub addresses: Vec<SocketAddr>,
    /// Move a witness that does not answer, such as one that has already lost its old address.
    #[arg(long)]
    pub force: bool,
    /// Common options.
    #[command(flatten)]
    pub options: MembersOptions,
}

/// Arguments of `tandem cluster replace`.
#[derive(Args, Clone, Debug)]
pub struct ReplaceArgs {
    /// Name of the member to replace.
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Replace the node even if it is active. It stops as soon as the token is used.
    #[arg(long)]
    pub force: bool,
    /// Token lifetime.
    #[arg(long, value_name = "TIME", default_value = "1h")]
    pub ttl: Ttl,
    /// Common options.
    #[command(flatten)]
    pub options: MembersOptions,
}

/// Member type.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub enum MemberKindArg {
    /// Forwards and votes.
    Node,
    /// Only votes.
    Witness,
}

impl MemberKindArg {
    /// The member type's name in the API.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Witness => "witness",
        }
    }
}

/// A validity period: a number followed by s, m, h or d.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Ttl(pub Duration);

impl FromStr for Ttl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let help = || "expected a number with s, m, h or d, such as 15m; at most 7d".to_owned();
        let split = text.len().checked_sub(1).ok_or_else(help)?;
        let (number, unit) = text.split_at_checked(split).ok_or_else(help)?;
        let factor = match unit {
            "s" => 1,
            "m" => 60,
            "h" => 3_600,
            "d" => 86_400,
            _ => return Err(help()),
        };
        let number: u64 = number.parse().map_err(|_| help())?;
        let seconds = number.checked_mul(factor).ok_or_else(help)?;
        let ttl = Duration::from_secs(seconds);
        if ttl.is_zero() || ttl > types::MAX_JOIN_TOKEN_TTL {
            return Err(help());
        }
        Ok(Self(ttl))
    }
}

/// The value of `--ha-link`: an HA link's name, both endpoints and an optional device.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct HaLinkArg {
    /// The HA link's name.
    pub name: String,
    /// The local address and port.
    pub local: SocketAddr,
    /// The peer's address and port.
    pub remote: SocketAddr,
    /// The network device through which the HA link's packets are sent.
    pub device: Option<String>,
}

impl FromStr for HaLinkArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let help = || "expected NAME=IP:PORT,IP:PORT, such as ha0=198.18.0.1:7401,198.18.0.2:7401";
        let (name, ends) = text.split_once('=').ok_or_else(help)?;
        let mut parts = ends.split(',');
        let mut end = || parts.next()?.parse().ok();
        let (local, remote) = (end().ok_or_else(help)?, end().ok_or_else(help)?);
        let device = parts.next().map(ToOwned::to_owned);
        if parts.next().is_some() || name.is_empty() {
            return Err(help().to_owned());
        }
        Ok(Self {
            name: name.to_owned(),
            local,
            remote,
            device,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ttl_needs_a_unit_and_is_at_most_a_week() {
        let ttl = |text: &str| text.parse::<Ttl>().map(|ttl| ttl.0.as_secs());
        assert_eq!(ttl("15m"), Ok(900));
        assert_eq!(ttl("7d"), Ok(604_800));
        for wrong in [
            "",
            "15",
            "m",
            "0s",
            "8d",
            "1.5h",
            "99999999999999999d",
            "5ä",
        ] {
            assert!(ttl(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn ha_link_argument_needs_a_name_and_two_endpoints() {
        let link: HaLinkArg = "ha0=198.18.0.1:7401,[2001:db8::2]:7401,eth1"
            .parse()
            .unwrap();
        assert_eq!(link.name, "ha0");
        assert_eq!(link.remote, "[2001:db8::2]:7401".parse().unwrap());
        assert_eq!(link.device.as_deref(), Some("eth1"));
        for wrong in [
            "ha0",
            "ha0=198.18.0.1:1",
            "=198.18.0.1:1,198.18.0.2:1",
            "a=b,c",
        ] {
            assert!(wrong.parse::<HaLinkArg>().is_err(), "{wrong}");
        }
    }
}
