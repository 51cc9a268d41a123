//! DHCP messages on Ethernet (RFC 2131), with option overload and long options (RFC 3396).
//!
//! Unlike the other parsers, this one allocates. It runs behind the punt path's rate limit.

mod classless_routes;

use core::net::Ipv4Addr;
use std::collections::BTreeMap;

use types::MacAddr;

pub use self::classless_routes::ClasslessRoute;
use crate::bytes::{array_at, be16, be32};

/// The UDP port of servers and relay agents.
pub const SERVER_PORT: u16 = 67;
/// The UDP port of clients.
pub const CLIENT_PORT: u16 = 68;

const MAGIC_COOKIE: [u8; 4] = [99, 130, 83, 99];
const FLAG_BROADCAST: u16 = 0x8000;
/// The length to which DHCP messages are padded, because relay agents may discard shorter ones (RFC 1542 §2.1).
const MIN_MESSAGE_LEN: usize = 300;
const OPTION_PAD: u8 = 0;
const OPTION_OVERLOAD: u8 = 52;
const OPTION_END: u8 = 255;

/// Option codes (RFC 2132).
pub mod option {
    /// Subnet mask.
    pub const SUBNET_MASK: u8 = 1;
    /// Default routers.
    pub const ROUTER: u8 = 3;
    /// DNS resolvers.
    pub const DOMAIN_SERVER: u8 = 6;
    /// The NTP servers.
    pub const NTP_SERVERS: u8 = 42;
    /// The DHCP option with the client's host name.
    pub const HOST_NAME: u8 = 12;
    /// The DHCP option with the client's DNS domain name.
    pub const DOMAIN_NAME: u8 = 15;
    /// Interface MTU.
    pub const INTERFACE_MTU: u8 = 26;
    /// The subnet's broadcast address.
    pub const BROADCAST_ADDRESS: u8 = 28;
    /// Requested IP address.
    pub const REQUESTED_ADDRESS: u8 = 50;
    /// Lease time in seconds.
    pub const LEASE_TIME: u8 = 51;
    /// The DHCP option with the message type, such as DHCPDISCOVER.
    pub const MESSAGE_TYPE: u8 = 53;
    /// Server identifier.
    pub const SERVER_ID: u8 = 54;
    /// Parameter request list.
    pub const PARAMETER_LIST: u8 = 55;
    /// The DHCP option with the lease renewal time (T1), in seconds.
    pub const RENEWAL_TIME: u8 = 58;
    /// The DHCP option with the lease rebinding time (T2), in seconds.
    pub const REBINDING_TIME: u8 = 59;
    /// Client identifier.
    pub const CLIENT_ID: u8 = 61;
    /// Option overload: whether the `file` and `sname` fields hold options.
    pub const OVERLOAD: u8 = super::OPTION_OVERLOAD;
    /// The size of the largest IP packet that the client accepts.
    pub const MAX_MESSAGE_SIZE: u8 = 57;
    /// Vendor class identifier.
    pub const VENDOR_CLASS: u8 = 60;
    /// Boot file name.
    pub const BOOT_FILE: u8 = 67;
    /// User class (RFC 3004).
    pub const USER_CLASS: u8 = 77;
    /// The client's fully qualified domain name (RFC 4702).
    pub const CLIENT_FQDN: u8 = 81;
    /// The client's system architecture types (RFC 4578).
    pub const CLIENT_ARCHITECTURE: u8 = 93;
    /// The end of the options in a field.
    pub const END: u8 = super::OPTION_END;
    /// Relay agent information (RFC 3046).
    pub const RELAY_AGENT: u8 = 82;
    /// Classless static routes (RFC 3442).
    pub const CLASSLESS_ROUTES: u8 = 121;
}

/// The DHCP message type.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct MessageType(pub u8);

impl MessageType {
    /// DHCPDISCOVER: a client searches for servers.
    pub const DISCOVER: Self = Self(1);
    /// DHCPOFFER: a server offers an address.
    pub const OFFER: Self = Self(2);
    /// DHCPREQUEST: a client requests or extends a lease.
    pub const REQUEST: Self = Self(3);
    /// DHCPDECLINE: a client reports that its address is already in use.
    pub const DECLINE: Self = Self(4);
    /// DHCPACK: a server grants a lease.
    pub const ACK: Self = Self(5);
    /// DHCPNAK: a server refuses the requested address.
    pub const NAK: Self = Self(6);
    /// DHCPRELEASE: a client ends its lease.
    pub const RELEASE: Self = Self(7);
    /// DHCPINFORM: a client requests options without a lease.
    pub const INFORM: Self = Self(8);
}

/// The Client FQDN option (RFC 4702).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ClientFqdn<'a> {
    /// The flags byte.
    pub flags: u8,
    /// The name as text. Of a name in the canonical encoding, this is only the first label.
    pub name: &'a [u8],
}

impl ClientFqdn<'_> {
    /// The S flag: the server updates the client's A record.
    pub const FLAG_SERVER_UPDATES_DNS: u8 = 0x01;
    /// The E flag: the name is a sequence of DNS labels, each preceded by its length.
    pub const FLAG_DNS_WIRE_ENCODING: u8 = 0x04;
}

/// A DHCP message. Fields have the names of RFC 2131 §2.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Message {
    /// Whether `op` is BOOTREPLY.
    pub is_reply: bool,
    /// The number of relay agents that have forwarded the message.
    pub hops: u8,
    /// Transaction ID.
    pub xid: u32,
    /// The seconds since the client started to acquire or renew its address.
    pub secs: u16,
    /// Whether the client needs broadcast replies.
    pub broadcast: bool,
    /// The client's current IP address, if it has one.
    pub ciaddr: Ipv4Addr,
    /// The IP address that the server offers or grants to the client.
    pub yiaddr: Ipv4Addr,
    /// The IP address of the boot server.
    pub siaddr: Ipv4Addr,
    /// The IP address of the first relay agent.
    pub giaddr: Ipv4Addr,
    /// The client's MAC address.
    pub chaddr: MacAddr,
    /// The server's host name, zero-terminated.
    pub sname: [u8; 64],
    /// The boot file name, zero-terminated.
    pub file: [u8; 128],
    /// Option values by code.
    pub options: BTreeMap<u8, Vec<u8>>,
}

impl Message {
    /// Creates a DHCP message with unspecified IP addresses and only the message type option.
    pub fn new(kind: MessageType, xid: u32, chaddr: MacAddr) -> Self {
        Self {
            is_reply: [MessageType::OFFER, MessageType::ACK, MessageType::NAK].contains(&kind),
            hops: 0,
            xid,
            secs: 0,
            broadcast: false,
            ciaddr: Ipv4Addr::UNSPECIFIED,
            yiaddr: Ipv4Addr::UNSPECIFIED,
            siaddr: Ipv4Addr::UNSPECIFIED,
            giaddr: Ipv4Addr::UNSPECIFIED,
            chaddr,
            sname: [0; 64],
            file: [0; 128],
            options: BTreeMap::from([(option::MESSAGE_TYPE, vec![kind.0])]),
        }
    }

    /// Parses a UDP payload. Returns `None` if it is malformed or not for Ethernet.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let [op @ (1 | 2), 1, 6, hops] = array_at(bytes, 0)? else {
            return None;
        };
        let address = |at| be32(bytes, at).map(Ipv4Addr::from_bits);
        let (mut sname, mut file): ([u8; 64], [u8; 128]) =
            (array_at(bytes, 44)?, array_at(bytes, 108)?);
        let mut options = BTreeMap::new();
        read_options(bytes.get(236..)?.strip_prefix(&MAGIC_COOKIE)?, &mut options)?;
        if let Some(&[overload]) = options.get(&OPTION_OVERLOAD).map(Vec::as_slice) {
            for (bit, field) in [(1, file.as_mut_slice()), (2, sname.as_mut_slice())] {
                if overload & bit != 0 {
                    read_options(field, &mut options)?;
                    field.fill(0);
                }
            }
        }
        options.remove(&OPTION_OVERLOAD);
        Some(Self {
            is_reply: op == 2,
            hops,
            xid: be32(bytes, 4)?,
            secs: be16(bytes, 8)?,
            broadcast: be16(bytes, 10)? & FLAG_BROADCAST != 0,
            ciaddr: address(12)?,
            yiaddr: address(16)?,
            siaddr: address(20)?,
            giaddr: address(24)?,
            chaddr: MacAddr(array_at(bytes, 28)?),
            sname,
            file,
            options,
        })
    }

    /// Encodes the UDP payload, with the message type first and the relay agent's option last.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![1 + u8::from(self.is_reply), 1, 6, self.hops];
        out.extend(self.xid.to_be_bytes());
        out.extend(self.secs.to_be_bytes());
        out.extend((u16::from(self.broadcast) * FLAG_BROADCAST).to_be_bytes());
        for address in [self.ciaddr, self.yiaddr, self.siaddr, self.giaddr] {
            out.extend(address.octets());
        }
        out.extend(self.chaddr.0);
        out.extend([0; 10]);
        out.extend(self.sname);
        out.extend(self.file);
        out.extend(MAGIC_COOKIE);
        let mut options: Vec<_> = self.options.iter().collect();
        options.sort_by_key(|&(&it, _)| (it != option::MESSAGE_TYPE, it == option::RELAY_AGENT));
        for (code, value) in options {
            if value.is_empty() {
                out.extend([*code, 0]);
            }
            for part in value.chunks(u8::MAX.into()) {
                out.extend([*code, u8::try_from(part.len()).unwrap_or(u8::MAX)]);
                out.extend(part);
            }
        }
        out.push(OPTION_END);
        out.resize(out.len().max(MIN_MESSAGE_LEN), OPTION_PAD);
        out
    }

    /// The message type; `None` for BOOTP.
    pub fn message_type(&self) -> Option<MessageType> {
        Some(MessageType(*self.get(option::MESSAGE_TYPE)?.first()?))
    }

    /// The value of the DHCP option `code`, if present.
    pub fn get(&self, code: u8) -> Option<&[u8]> {
        self.options.get(&code).map(Vec::as_slice)
    }

    /// The value of the DHCP option `code` as a 32-bit number.
    pub fn option_u32(&self, code: u8) -> Option<u32> {
        be32(self.get(code)?, 0)
    }

    /// The first IPv4 address in the DHCP option `code`.
    pub fn option_address(&self, code: u8) -> Option<Ipv4Addr> {
        self.option_addresses(code).next()
    }

    /// All IPv4 addresses in the DHCP option `code`.
    pub fn option_addresses(&self, code: u8) -> impl Iterator<Item = Ipv4Addr> {
        let (addresses, _) = self.get(code).unwrap_or_default().as_chunks::<4>();
        addresses.iter().copied().map(Ipv4Addr::from)
    }

    /// The Client FQDN option; `None` if it is absent or truncated.
    pub fn client_fqdn(&self) -> Option<ClientFqdn<'_>> {
        let (&[flags, _, _], name) = self.get(option::CLIENT_FQDN)?.split_first_chunk::<3>()?;
        let name = match name {
            [length, rest @ ..] if flags & ClientFqdn::FLAG_DNS_WIRE_ENCODING != 0 => {
                rest.get(..usize::from(*length))?
            }
            _ => name,
        };
        Some(ClientFqdn { flags, name })
    }

    /// Adds or replaces an option.
    pub fn set_option(&mut self, code: u8, value: impl Into<Vec<u8>>) {
        self.options.insert(code, value.into());
    }
}

fn read_options(mut bytes: &[u8], options: &mut BTreeMap<u8, Vec<u8>>) -> Option<()> {
    loop {
        bytes = match bytes {
            [] | [OPTION_END, ..] => return Some(()),
            [OPTION_PAD, rest @ ..] => rest,
            [_] => return None,
            [code, length, rest @ ..] => {
                let (value, rest) = rest.split_at_checked(usize::from(*length))?;
                options.entry(*code).or_default().extend(value);
                rest
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overloaded_file_and_sname_fields_are_parsed_as_options() {
        let mut message = Message::new(MessageType::ACK, 1, MacAddr::ZERO);
        message.set_option(OPTION_OVERLOAD, [3]);
        message.set_option(option::HOST_NAME, "a");
        message.file[..3].copy_from_slice(b"\x0c\x01b");
        message.sname[..3].copy_from_slice(b"\x0c\x01c");
        let parsed = Message::parse(&message.encode()).unwrap();
        assert_eq!(parsed.get(option::HOST_NAME).unwrap(), b"abc");
        assert_eq!(parsed.file, [0; 128]);
    }

    #[test]
    fn a_long_option_is_split_and_a_truncated_one_is_refused() {
        let mut message = Message::new(MessageType::ACK, 1, MacAddr::ZERO);
        message.set_option(224, [7; 300]);
        let bytes = message.encode();
        assert_eq!(Message::parse(&bytes), Some(message));
        assert_eq!(Message::parse(&bytes[..400]), None);
    }
}
