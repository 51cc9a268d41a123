//! The messages between clients and servers of DHCP for IPv6 (RFC 8415 §8, §21), with the options that an uplink uses.

use std::net::Ipv6Addr;
use std::ops::RangeInclusive;

use ipnet::Ipv6Net;

use crate::bytes::{array_at, be16, be32, byte_at};

/// The UDP port of clients.
pub const CLIENT_PORT: u16 = 546;
/// The UDP port of servers and relay agents.
pub const SERVER_PORT: u16 = 547;
/// The multicast group of all relay agents and servers on a link.
pub const ALL_SERVERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 2);

const OPTION_CLIENT_ID: u16 = 1;
const OPTION_SERVER_ID: u16 = 2;
const OPTION_IA_NA: u16 = 3;
const OPTION_IA_ADDRESS: u16 = 5;
const OPTION_REQUEST: u16 = 6;
const OPTION_PREFERENCE: u16 = 7;
const OPTION_ELAPSED_TIME: u16 = 8;
const OPTION_STATUS: u16 = 13;
/// The code of the DNS Recursive Name Server option (RFC 3646).
pub const OPTION_RESOLVERS: u16 = 23;
const OPTION_IA_PD: u16 = 25;
const OPTION_IA_PREFIX: u16 = 26;
/// The code of the Information Refresh Time option.
pub const OPTION_REFRESH_TIME: u16 = 32;
/// The code of the `SOL_MAX_RT` option.
pub const OPTION_SOL_MAX_RT: u16 = 82;
/// The code of the `INF_MAX_RT` option.
pub const OPTION_INF_MAX_RT: u16 = 83;

/// The lengths of a DUID in bytes, with its type (RFC 8415 §11.1).
const DUID_LENGTHS: RangeInclusive<usize> = 3..=130;

/// The type of a message (RFC 8415 §7.3).
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct MessageType(pub u8);

impl MessageType {
    /// A client looks for servers.
    pub const SOLICIT: Self = Self(1);
    /// A server answers a Solicit.
    pub const ADVERTISE: Self = Self(2);
    /// A client requests leases from one server.
    pub const REQUEST: Self = Self(3);
    /// A client asks its server to extend its leases.
    pub const RENEW: Self = Self(5);
    /// A client asks any server to extend its leases.
    pub const REBIND: Self = Self(6);
    /// A server answers any message other than a Solicit.
    pub const REPLY: Self = Self(7);
    /// A client returns its leases.
    pub const RELEASE: Self = Self(8);
    /// A client requests settings without leases.
    pub const INFORMATION_REQUEST: Self = Self(11);
}

/// A Status Code option (RFC 8415 §21.13). An absent option means success.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Status {
    /// The status code.
    pub code: u16,
    /// The server's explanation, which should be UTF-8.
    pub text: Vec<u8>,
}

impl Status {
    /// The request has succeeded.
    pub const SUCCESS: u16 = 0;
    /// The server has no address for the client.
    pub const NO_ADDRS_AVAIL: u16 = 2;
    /// The server does not know the client's lease.
    pub const NO_BINDING: u16 = 3;
    /// The client's address does not belong to the link.
    pub const NOT_ON_LINK: u16 = 4;
    /// The server has no prefix for the client.
    pub const NO_PREFIX_AVAIL: u16 = 6;

    fn parse(body: &[u8]) -> Option<Self> {
        Some(Self {
            code: be16(body, 0)?,
            text: body.get(2..)?.to_vec(),
        })
    }

    fn write(&self, out: &mut Vec<u8>) {
        if *self != Self::default() {
            write_option(out, OPTION_STATUS, &[&self.code.to_be_bytes(), &self.text]);
        }
    }
}

/// What an identity association (IA) holds.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum IaKind {
    /// Non-temporary addresses (`IA_NA`).
    Address,
    /// Delegated prefixes (`IA_PD`).
    Prefix,
}

/// An `IA_NA` or `IA_PD` option.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct IdentityAssociation {
    /// Whether it holds addresses or prefixes.
    pub kind: IaKind,
    /// The identifier, which the client chooses.
    pub iaid: u32,
    /// The time until the client sends Renew, in seconds; 0 lets the client choose.
    pub t1_s: u32,
    /// The time until the client sends Rebind, in seconds; 0 lets the client choose.
    pub t2_s: u32,
    /// The addresses or prefixes.
    pub leases: Vec<IaLease>,
    /// The result for this identity association.
    pub status: Status,
}

/// An IA Address or IA Prefix option.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct IaLease {
    /// The prefix without host bits, or the address as a /128.
    pub prefix: Ipv6Net,
    /// The preferred lifetime, in seconds.
    pub preferred_lifetime_s: u32,
    /// The valid lifetime, in seconds.
    pub valid_lifetime_s: u32,
}

/// A message between a client and a server.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Message {
    /// The message type.
    pub kind: MessageType,
    /// The number that links an answer to its request.
    pub transaction_id: [u8; 3],
    /// The client's DUID; empty if the option is absent.
    pub client_id: Vec<u8>,
    /// The server's DUID; empty if the option is absent.
    pub server_id: Vec<u8>,
    /// The codes of the options that the client requests.
    pub requested_options: Vec<u16>,
    /// The time since the client began the exchange, in hundredths of a second.
    pub elapsed_cs: Option<u16>,
    /// The server's preference; clients choose the highest.
    pub preference: u8,
    /// The result for the whole message.
    pub status: Status,
    /// The identity associations.
    pub associations: Vec<IdentityAssociation>,
    /// The DNS resolvers.
    pub resolvers: Vec<Ipv6Addr>,
    /// The time until the next Information-request, in seconds.
    pub refresh_time_s: Option<u32>,
    /// The longest time between two Solicit messages, in seconds.
    pub sol_max_rt_s: Option<u32>,
    /// The longest time between two Information-request messages, in seconds.
    pub inf_max_rt_s: Option<u32>,
}

impl Message {
    /// Parses a UDP payload; `None` if an option is truncated. A known option with a wrong length is ignored.
    pub fn parse(payload: &[u8]) -> Option<Self> {
        let mut message = Self {
            kind: MessageType(byte_at(payload, 0)?),
            transaction_id: array_at(payload, 1)?,
            ..Self::default()
        };
        for (code, body) in split_options(payload.get(4..)?)? {
            let _invalid_options_are_ignored = message.add_option(code, body);
        }
        Some(message)
    }

    fn add_option(&mut self, code: u16, body: &[u8]) -> Option<()> {
        let duid = || DUID_LENGTHS.contains(&body.len()).then(|| body.to_vec());
        let seconds = || body.try_into().ok().map(u32::from_be_bytes);
        let association = |kind| IdentityAssociation::parse(kind, body);
        match code {
            OPTION_CLIENT_ID => self.client_id = duid()?,
            OPTION_SERVER_ID => self.server_id = duid()?,
            OPTION_IA_NA => self.associations.push(association(IaKind::Address)?),
            OPTION_IA_PD => self.associations.push(association(IaKind::Prefix)?),
            OPTION_REQUEST => self.requested_options = parse_list(body, u16::from_be_bytes)?,
            OPTION_PREFERENCE => self.preference = u8::from_be_bytes(body.try_into().ok()?),
            OPTION_ELAPSED_TIME => {
                self.elapsed_cs = Some(u16::from_be_bytes(body.try_into().ok()?));
            }
            OPTION_STATUS => self.status = Status::parse(body)?,
            OPTION_RESOLVERS => self.resolvers = parse_list(body, Ipv6Addr::from_octets)?,
            OPTION_REFRESH_TIME => self.refresh_time_s = Some(seconds()?),
            OPTION_SOL_MAX_RT => self.sol_max_rt_s = Some(seconds()?),
            OPTION_INF_MAX_RT => self.inf_max_rt_s = Some(seconds()?),
            _ => {}
        }
        Some(())
    }

    /// Encodes the message as a UDP payload.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![self.kind.0];
        out.extend(self.transaction_id);
        let seconds = |value: Option<u32>| encode_list(value.as_slice(), u32::to_be_bytes);
        let preference = Some(self.preference).filter(|it| *it > 0);
        for (code, body) in [
            (OPTION_CLIENT_ID, self.client_id.clone()),
            (OPTION_SERVER_ID, self.server_id.clone()),
            (
                OPTION_REQUEST,
                encode_list(&self.requested_options, u16::to_be_bytes),
            ),
            (
                OPTION_ELAPSED_TIME,
                encode_list(self.elapsed_cs.as_slice(), u16::to_be_bytes),
            ),
            (OPTION_PREFERENCE, preference.as_slice().to_vec()),
            (
                OPTION_RESOLVERS,
                encode_list(&self.resolvers, |it| it.octets()),
            ),
            (OPTION_REFRESH_TIME, seconds(self.refresh_time_s)),
            (OPTION_SOL_MAX_RT, seconds(self.sol_max_rt_s)),
            (OPTION_INF_MAX_RT, seconds(self.inf_max_rt_s)),
        ] {
            write_option(&mut out, code, &[&body]);
        }
        self.status.write(&mut out);
        for association in &self.associations {
            association.write(&mut out);
        }
        out
    }
}

impl IdentityAssociation {
    fn parse(kind: IaKind, body: &[u8]) -> Option<Self> {
        let (mut leases, mut status) = (Vec::new(), Status::default());
        for (code, option) in split_options(body.get(12..)?)? {
            let lease = |address_at, length, lifetimes_at: usize| {
                let address = Ipv6Addr::from_octets(array_at(option, address_at)?);
                Some(IaLease {
                    prefix: Ipv6Net::new(address, length).ok()?.trunc(),
                    preferred_lifetime_s: be32(option, lifetimes_at)?,
                    valid_lifetime_s: be32(option, lifetimes_at + 4)?,
                })
            };
            match (kind, code) {
                (IaKind::Address, OPTION_IA_ADDRESS) => leases.extend(lease(0, 128, 16)),
                (IaKind::Prefix, OPTION_IA_PREFIX) => {
                    leases.extend(byte_at(option, 8).and_then(|length| lease(9, length, 0)));
                }
                (_, OPTION_STATUS) => status = Status::parse(option).unwrap_or(status),
                _ => {}
            }
        }
        Some(Self {
            kind,
            iaid: be32(body, 0)?,
            t1_s: be32(body, 4)?,
            t2_s: be32(body, 8)?,
            leases,
            status,
        })
    }

    fn write(&self, out: &mut Vec<u8>) {
        let mut body = encode_list(&[self.iaid, self.t1_s, self.t2_s], u32::to_be_bytes);
        for lease in &self.leases {
            let lifetimes = [lease.preferred_lifetime_s, lease.valid_lifetime_s];
            let lifetimes = encode_list(&lifetimes, u32::to_be_bytes);
            let (address, length) = (lease.prefix.addr().octets(), [lease.prefix.prefix_len()]);
            match self.kind {
                IaKind::Address => {
                    write_option(&mut body, OPTION_IA_ADDRESS, &[&address, &lifetimes]);
                }
                IaKind::Prefix => write_option(
                    &mut body,
                    OPTION_IA_PREFIX,
                    &[&lifetimes, &length, &address],
                ),
            }
        }
        self.status.write(&mut body);
        let code = match self.kind {
            IaKind::Address => OPTION_IA_NA,
            IaKind::Prefix => OPTION_IA_PD,
        };
        write_option(out, code, &[&body]);
    }
}

/// The code and body of each option in `bytes`; `None` if one is truncated.
fn split_options(mut bytes: &[u8]) -> Option<Vec<(u16, &[u8])>> {
    let mut options = Vec::new();
    while !bytes.is_empty() {
        let (body, rest) = bytes.get(4..)?.split_at_checked(be16(bytes, 2)?.into())?;
        options.push((be16(bytes, 0)?, body));
        bytes = rest;
    }
    Some(options)
}

fn parse_list<T, const N: usize>(body: &[u8], parse: fn([u8; N]) -> T) -> Option<Vec<T>> {
    let (items, rest) = body.as_chunks();
    rest.is_empty()
        .then(|| items.iter().copied().map(parse).collect())
}

fn encode_list<T: Copy, const N: usize>(items: &[T], encode: fn(T) -> [u8; N]) -> Vec<u8> {
    items.iter().copied().flat_map(encode).collect()
}

/// Appends an option, unless its body is empty or too long for any datagram.
fn write_option(out: &mut Vec<u8>, code: u16, fields: &[&[u8]]) {
    let body = fields.concat();
    if let Ok(length @ 1..) = u16::try_from(body.len()) {
        out.extend(code.to_be_bytes());
        out.extend(length.to_be_bytes());
        out.extend(body);
    }
}
