//! The token with which a branch joins a hub.
//!
//! A token holds names, keys, addresses and prefixes, and never configuration text. Its text form is `tandempeer`, a
//! version digit and lower-case RFC 4648 base32; the last four bytes are a CRC-32.

use std::net::IpAddr;

use data_encoding::BASE32_NOPAD;
use ipnet::IpNet;
use types::Name;

use crate::key_pair::{PrivateKey, PublicKey};
use crate::schema::Kind;

/// The text with which every token begins.
pub const TOKEN_PREFIX: &str = "tandempeer";
/// The description of the entries that `tandem peer` creates and may therefore delete.
pub const CREATED_ENTRY_DESCRIPTION: &str = "Created by tandem peer";
/// The maximum length of a token's text, white space included.
pub const MAX_TOKEN_BYTES: usize = 16_384;
const TOKEN_VERSION: char = '1';
const MAX_HUB_ADDRESSES: usize = 8;

/// What a hub tells a branch that it has admitted.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Invitation {
    /// The inviting router.
    pub hub: InvitingHub,
    /// The invited router.
    pub branch: InvitedBranch,
    /// The address ranges of all sites.
    pub network: Vec<IpNet>,
    /// The tenants of all sites that may use the connection.
    pub tenants: Vec<Name>,
}

/// The hub of an invitation.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct InvitingHub {
    /// The hub's peering name.
    pub name: Name,
    /// The hub's public key.
    pub public_key: PublicKey,
    /// The addresses at which the branch reaches the hub; one to eight.
    pub addresses: Vec<IpAddr>,
    /// The subnets that the hub shares.
    pub prefixes: Vec<IpNet>,
}

/// The branch of an invitation.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct InvitedBranch {
    /// The peering name by which the hub knows the branch.
    pub name: Name,
    /// The key by which the hub recognizes the branch.
    pub key: BranchKey,
    /// The source prefixes that the hub accepts from the branch; at least one.
    pub prefixes: Vec<IpNet>,
    /// The tenants that the hub accepts from the branch; at least one.
    pub tenants: Vec<Name>,
}

/// The branch's key in an invitation.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum BranchKey {
    /// The hub has generated this key for the branch, so the token is a secret.
    Generated(PrivateKey),
    /// The branch must already have the private half of this key.
    Existing(PublicKey),
}

impl BranchKey {
    /// The public key that the hub expects of the branch.
    pub fn public_key(&self) -> PublicKey {
        match self {
            Self::Generated(key) => key.public_key(),
            Self::Existing(key) => *key,
        }
    }
}

/// Why an invitation cannot be read from a token, or written as one. No message quotes the token.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum TokenError {
    /// The text does not begin with the prefix and a version.
    #[error("this is not a token of 'tandem peer invite': those begin with {TOKEN_PREFIX}")]
    NotAToken,
    /// The token has this version, which this build does not support.
    #[error(
        "the token has version {0}, but this build reads version {TOKEN_VERSION}: install the release that the hub runs"
    )]
    UnsupportedVersion(char),
    /// The text exceeds [`MAX_TOKEN_BYTES`].
    #[error("a token has at most {MAX_TOKEN_BYTES} characters, and this one has more")]
    TooLong,
    /// The encoding or the checksum is wrong.
    #[error("the token is not complete or has a typing error: copy it again")]
    Damaged,
    /// The content is invalid, for this reason.
    #[error("the invitation is not valid: {0}")]
    InvalidContent(&'static str),
}

/// Whether `prefix` can hold the hosts of sites: it has no host bits, and is neither a default route nor multicast,
/// loopback or IPv6 link-local.
pub fn is_site_prefix(prefix: &IpNet) -> bool {
    let first = prefix.addr();
    *prefix == prefix.trunc()
        && prefix.prefix_len() > 0
        && (first.is_unspecified() || is_routable_unicast(first))
}

/// Whether a router can be reached at `address` from another link.
pub const fn is_routable_unicast(address: IpAddr) -> bool {
    let is_link_scoped = match address {
        IpAddr::V4(address) => address.is_broadcast(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    !(is_link_scoped || address.is_unspecified() || address.is_multicast() || address.is_loopback())
}

/// Whether `text` is a tenant's name that an access-policy cannot mistake for an address.
pub fn is_tenant_name(text: &str) -> bool {
    Kind::DottedName.check(text).is_ok() && text.parse::<IpAddr>().is_err()
}

impl Invitation {
    /// Encodes the invitation as a token of one line.
    pub fn to_token(&self) -> Result<String, TokenError> {
        self.check()?;
        let (hub, branch) = (&self.hub, &self.branch);
        let mut bytes = Vec::new();
        write_name(&mut bytes, &hub.name)?;
        bytes.extend(hub.public_key.as_bytes());
        let addresses: Vec<_> = hub.addresses.iter().copied().map(IpNet::from).collect();
        write_list(&mut bytes, &addresses, write_prefix)?;
        write_list(&mut bytes, &hub.prefixes, write_prefix)?;
        write_name(&mut bytes, &branch.name)?;
        let (is_private, key) = match &branch.key {
            BranchKey::Generated(key) => (true, key.as_bytes()),
            BranchKey::Existing(key) => (false, key.as_bytes()),
        };
        bytes.push(is_private.into());
        bytes.extend(key);
        write_list(&mut bytes, &branch.prefixes, write_prefix)?;
        write_list(&mut bytes, &branch.tenants, write_name)?;
        write_list(&mut bytes, &self.network, write_prefix)?;
        write_list(&mut bytes, &self.tenants, write_name)?;
        let token = token_of_content(&bytes);
        // A file with the token also has a line break.
        (token.len() + 2 <= MAX_TOKEN_BYTES)
            .then_some(token)
            .ok_or(TokenError::TooLong)
    }

    /// Reads a token that was typed or pasted: white space, line breaks and case do not matter.
    pub fn from_token(text: &str) -> Result<Self, TokenError> {
        if text.len() > MAX_TOKEN_BYTES {
            return Err(TokenError::TooLong);
        }
        let text = crate::text_file::decode(text).replace(char::is_whitespace, "");
        let text = text.to_ascii_lowercase();
        let mut rest = text
            .strip_prefix(TOKEN_PREFIX)
            .ok_or(TokenError::NotAToken)?
            .chars();
        match rest.next() {
            Some(TOKEN_VERSION) => {}
            Some(version @ '0'..='9') => return Err(TokenError::UnsupportedVersion(version)),
            Some(_) | None => return Err(TokenError::NotAToken),
        }
        let bytes = BASE32_NOPAD.decode(rest.as_str().to_ascii_uppercase().as_bytes());
        let bytes = bytes.map_err(|_| TokenError::Damaged)?;
        let (content, _) = bytes
            .split_last_chunk::<4>()
            .filter(|(content, checksum)| crc32fast::hash(content).to_be_bytes() == **checksum)
            .ok_or(TokenError::Damaged)?;
        let invitation = ContentReader(content).invitation();
        let invitation = invitation.ok_or(TokenError::InvalidContent("its format is unknown"))?;
        invitation.check()?;
        Ok(invitation)
    }

    fn check(&self) -> Result<(), TokenError> {
        let (hub, branch) = (&self.hub, &self.branch);
        let is_name = |name: &Name| Kind::Name.check(name.as_str()).is_ok();
        let prefixes = hub.prefixes.iter().chain(&branch.prefixes);
        let mut tenants = self.tenants.iter().chain(&branch.tenants);
        let reason = if !is_name(&hub.name) || !is_name(&branch.name) {
            "a router has an invalid name"
        } else if hub.name == branch.name || hub.public_key == branch.key.public_key() {
            "the hub and the branch have the same name or key"
        } else if !(1..=MAX_HUB_ADDRESSES).contains(&hub.addresses.len()) {
            "the hub needs one to eight addresses"
        } else if !hub.addresses.iter().copied().all(is_routable_unicast) {
            "no router can have the hub's address"
        } else if branch.prefixes.is_empty() || branch.tenants.is_empty() {
            "the branch needs a prefix and a tenant"
        } else if !prefixes.chain(&self.network).all(is_site_prefix) {
            "no site can have one of its prefixes"
        } else if !tenants.all(|it| is_tenant_name(it.as_str())) {
            "a tenant has an invalid name"
        } else {
            return Ok(());
        };
        Err(TokenError::InvalidContent(reason))
    }
}

/// Wraps the encoded `content` in a token's prefix, version and checksum, without checking it.
pub fn token_of_content(content: &[u8]) -> String {
    let bytes = [content, &crc32fast::hash(content).to_be_bytes()].concat();
    let text = BASE32_NOPAD.encode(&bytes).to_ascii_lowercase();
    format!("{TOKEN_PREFIX}{TOKEN_VERSION}{text}")
}

fn write_list<T>(
    bytes: &mut Vec<u8>,
    items: &[T],
    write: fn(&mut Vec<u8>, &T) -> Result<(), TokenError>,
) -> Result<(), TokenError> {
    let count = u16::try_from(items.len()).map_err(|_| TokenError::TooLong)?;
    bytes.extend(count.to_be_bytes());
    items.iter().try_for_each(|item| write(bytes, item))
}

fn write_name(bytes: &mut Vec<u8>, name: &Name) -> Result<(), TokenError> {
    let text = name.as_str();
    bytes.push(u8::try_from(text.len()).map_err(|_| TokenError::TooLong)?);
    bytes.extend(text.as_bytes());
    Ok(())
}

/// Writes the IP version, the prefix length and the significant bytes.
#[expect(clippy::unnecessary_wraps, reason = "`write_list` takes it")]
fn write_prefix(bytes: &mut Vec<u8>, prefix: &IpNet) -> Result<(), TokenError> {
    let (version, octets) = match prefix.addr() {
        IpAddr::V4(address) => (4, address.octets().to_vec()),
        IpAddr::V6(address) => (6, address.octets().to_vec()),
    };
    let length = prefix.prefix_len();
    bytes.extend([version, length]);
    bytes.extend(octets.iter().take(length.div_ceil(8).into()));
    Ok(())
}

/// The unread part of a token's content.
struct ContentReader<'a>(&'a [u8]);

impl<'a> ContentReader<'a> {
    fn invitation(mut self) -> Option<Invitation> {
        let hub = InvitingHub {
            name: self.name()?,
            public_key: PublicKey::from_bytes(self.array()?)?,
            addresses: self.list(Self::address)?,
            prefixes: self.list(Self::prefix)?,
        };
        let branch = InvitedBranch {
            name: self.name()?,
            key: match self.array()? {
                [0] => BranchKey::Existing(PublicKey::from_bytes(self.array()?)?),
                [1] => BranchKey::Generated(PrivateKey::from_bytes(self.array()?)),
                [_] => return None,
            },
            prefixes: self.list(Self::prefix)?,
            tenants: self.list(Self::name)?,
        };
        let invitation = Invitation {
            hub,
            branch,
            network: self.list(Self::prefix)?,
            tenants: self.list(Self::name)?,
        };
        self.0.is_empty().then_some(invitation)
    }

    fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.bytes(N)?.try_into().ok()
    }

    fn list<T>(&mut self, read: fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = u16::from_be_bytes(self.array()?);
        (0..count).map(|_| read(self)).collect()
    }

    fn name(&mut self) -> Option<Name> {
        let [length] = self.array()?;
        let text = str::from_utf8(self.bytes(length.into())?).ok()?;
        Some(text.into())
    }

    fn prefix(&mut self) -> Option<IpNet> {
        let [version, length] = self.array()?;
        let significant = self.bytes(length.div_ceil(8).into())?;
        let octet = |index: usize| significant.get(index).copied().unwrap_or_default();
        let address = match version {
            4 => IpAddr::from(core::array::from_fn::<u8, 4, _>(octet)),
            6 => IpAddr::from(core::array::from_fn::<u8, 16, _>(octet)),
            _ => return None,
        };
        IpNet::new(address, length).ok()
    }

    fn address(&mut self) -> Option<IpAddr> {
        let host = self.prefix()?;
        (host.prefix_len() == host.max_prefix_len()).then(|| host.addr())
    }
}
