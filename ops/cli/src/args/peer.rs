//! Arguments of `tandem peer`.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use config::invitation::{is_routable_unicast, is_site_prefix, is_tenant_name};
use config::key_pair::PublicKey;
use config::schema::Kind;
use ipnet::IpNet;
use types::Name;

use super::CommitOptions;

/// Connect sites through a hub.
#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "\
Each command makes one commit, and has the options and exit status of `tandem configure commit`. If there is nothing to
change, it commits nothing and succeeds, except that removing an unknown peer fails. `--json` prints the commit's reply,
whose `outcome` may also be `unchanged`, with the peer's `name` and a list of `notes`.

In the shell, these commands leave the candidate as it is, and a line with a token is not kept in the history.")]
pub enum PeerCommand {
    /// On the hub: admit a branch, and print the token with which it joins
    ///
    /// Standard output has only the token. The first token for a branch contains the branch's private key, which
    /// the hub does not keep. Repeating the command updates the branch's settings, and prints a token without a
    /// secret.
    ///
    /// A dry run prints no token. `--json` adds `token` and the branch's `public_key` to the reply.
    #[command(verbatim_doc_comment)]
    #[command(after_help = "Examples:
  tandem peer invite north --prefix 198.19.1.0/24
  tandem peer invite south --prefix 198.19.2.0/24 2001:db8:2::/48 --tenant staff
  tandem peer invite north --prefix 198.19.1.0/24 --address 198.51.100.2   behind a port forward
  tandem peer invite north --prefix 198.19.1.0/24 --new-key                the token was lost")]
    Invite(InvitePeerArgs),
    /// On a branch: connect to the hub that printed a token.
    #[command(after_help = "Examples:
  tandem peer join                       prompts for the token
  tandem peer join --file north.token --dry-run
  ssh hub tandem peer invite north --prefix 198.19.1.0/24 | tandem peer join")]
    Join(JoinPeerArgs),
    /// Remove a branch from this hub, or a hub from this branch.
    #[command(after_help = "Examples:\n  tandem peer remove north")]
    Remove(RemovePeerArgs),
}

impl PeerCommand {
    /// The options of the commit that the command makes.
    pub(crate) const fn commit_options(&self) -> &CommitOptions {
        match self {
            Self::Invite(InvitePeerArgs { how, .. })
            | Self::Join(JoinPeerArgs { how, .. })
            | Self::Remove(RemovePeerArgs { how, .. }) => how,
        }
    }
}

/// Arguments of `tandem peer invite`.
#[derive(Args, Clone, Debug)]
pub struct InvitePeerArgs {
    /// The branch's name, which becomes its peering-name.
    #[arg(value_name = "NAME", value_parser = parse_name)]
    pub name: Name,
    /// The branch's networks.
    #[arg(long = "prefix", value_name = "PREFIX", required = true, num_args = 1.., value_delimiter = ',', value_parser = parse_prefix)]
    pub prefixes: Vec<IpNet>,
    /// The branch's tenants that may use the connection [default: as before, or lan].
    #[arg(long = "tenant", value_name = "NAME", value_delimiter = ',', value_parser = parse_tenant)]
    pub tenants: Vec<Name>,
    /// The hub's tenants whose networks are shared [default: as before, or lan, or its only tenant].
    #[arg(long = "hub-tenant", value_name = "NAME", value_delimiter = ',', value_parser = parse_tenant)]
    pub hub_tenants: Vec<Name>,
    /// The addresses at which the branch reaches the hub [default: the public ones of its uplinks].
    #[arg(long = "address", value_name = "IP", value_delimiter = ',', value_parser = parse_address)]
    pub addresses: Vec<IpAddr>,
    /// The address ranges of all present and future sites [default: as before, or the private ranges].
    #[arg(long, value_name = "PREFIX", num_args = 1.., value_delimiter = ',', value_parser = parse_prefix)]
    pub network: Vec<IpNet>,
    /// The hub's network-interfaces that accept the branch [default: all uplinks].
    #[arg(long = "uplink", value_name = "NAME", value_delimiter = ',', value_parser = parse_name)]
    pub uplinks: Vec<Name>,
    /// The key that the branch already has, from its 'show peers'.
    #[arg(long, value_name = "KEY", value_parser = parse_public_key)]
    pub public_key: Option<PublicKey>,
    /// Replace the branch's key with a new one. This disconnects the branch until it joins again.
    #[arg(long, conflicts_with = "public_key")]
    pub new_key: bool,
    /// Commit options.
    #[command(flatten)]
    pub how: CommitOptions,
}

/// Arguments of `tandem peer join`.
#[derive(Args, Clone, Debug)]
pub struct JoinPeerArgs {
    /// The token. If it is omitted or '-', it is read from standard input, which other users cannot see.
    #[arg(value_name = "TOKEN")]
    pub token: Option<String>,
    /// Read the token from this file.
    #[arg(long, value_name = "FILE", conflicts_with = "token")]
    pub file: Option<PathBuf>,
    /// The network-interfaces that connect to the hub [default: all uplinks].
    #[arg(long = "uplink", value_name = "NAME", value_delimiter = ',', value_parser = parse_name)]
    pub uplinks: Vec<Name>,
    /// Commit options.
    #[command(flatten)]
    pub how: CommitOptions,
}

/// Arguments of `tandem peer remove`.
#[derive(Args, Clone, Debug)]
pub struct RemovePeerArgs {
    /// The peer, as in 'show peers'.
    #[arg(value_name = "NAME", value_parser = parse_name)]
    pub name: Name,
    /// Commit options.
    #[command(flatten)]
    pub how: CommitOptions,
}

fn parse_name(text: &str) -> Result<Name, String> {
    Kind::Name.check(text).map_err(|fault| fault.next_step)?;
    Ok(text.into())
}

fn parse_tenant(text: &str) -> Result<Name, &'static str> {
    let name = is_tenant_name(text).then(|| text.into());
    name.ok_or("expected the name of a tenant")
}

fn parse_prefix(text: &str) -> Result<IpNet, String> {
    let prefix: IpNet = text
        .parse()
        .map_err(|_| "expected a prefix such as 192.0.2.0/24")?;
    if is_site_prefix(&prefix) {
        Ok(prefix)
    } else if is_site_prefix(&prefix.trunc()) {
        Err(format!("did you mean {}?", prefix.trunc()))
    } else {
        Err("expected a unicast prefix other than a default route".to_owned())
    }
}

fn parse_address(text: &str) -> Result<IpAddr, &'static str> {
    let address = text.parse().ok().filter(|it| is_routable_unicast(*it));
    address.ok_or("expected a unicast IP address, without a port")
}

fn parse_public_key(text: &str) -> Result<PublicKey, &'static str> {
    PublicKey::parse(text).ok_or("expected the key that 'tandem show peers' prints on the branch")
}
