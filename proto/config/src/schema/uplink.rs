//! The PPPoE client and the IPv6 client of an uplink.

use core::ops::RangeInclusive;
use core::time::Duration;

use super::ChangeImpact::Interface;
use super::Kind;
use super::declare::{choice, flag, leaf, number};
use super::dhcp::parse_hex_bytes;
use crate::candidate::Block;
use crate::valid::Secret;

section! {
    /// The settings of the PPPoE client on one interface.
    #[non_exhaustive]
    pub struct Pppoe(block, mtu: u16);

    /// Makes the interface a PPPoE client (RFC 2516). Its mtu then defaults to 1492, and its enforced-mss to automatic.
    PPPOE = container("pppoe") {
        /// The user name from the provider; any text if the provider checks none.
        PPPOE_USER_NAME = leaf("user-name", Kind::Text).required().disturbs(Interface) => user_name: String;
        /// The password from the provider.
        PPPOE_PASSWORD = leaf("password", Kind::Credential).disturbs(Interface) => password: Option<Secret>;
        /// The protocol that the provider may ask for. PAP sends the password in the clear.
        PPPOE_AUTHENTICATION = leaf("authentication-protocol", Kind::Choice(|| vec!["any", "pap", "chap"]))
            .default("any").disturbs(Interface);
        /// The service to request; by default any.
        PPPOE_SERVICE_NAME = leaf("service-name", Kind::Text).disturbs(Interface);
        /// The name of the access concentrator to use; by default the first that answers.
        PPPOE_ACCESS_CONCENTRATOR = leaf("access-concentrator", Kind::Text).disturbs(Interface)
            => access_concentrator: Option<String>;
        /// Time between two LCP echo requests.
        PPPOE_ECHO_INTERVAL = number("echo-interval", 1, 300).default("1").unit("s") => echo_interval: Duration;
        /// Unanswered echo requests in a row after which the client dials again.
        PPPOE_ECHO_FAILURES = number("echo-failures", 2, 100).default("7") => echo_failures: u8;
    }

    derived {
        /// Whether the client authenticates with PAP if the provider asks for it.
        allows_pap: bool = block.get::<String>(&PPPOE_AUTHENTICATION)? != "chap";
        /// Whether the client authenticates with CHAP if the provider asks for it.
        allows_chap: bool = block.get::<String>(&PPPOE_AUTHENTICATION)? != "pap";
        /// The service that the client requests; empty for any.
        service_name: String = block.find(&PPPOE_SERVICE_NAME)?.unwrap_or_default();
        /// The configured MTU. The interface's own is lower during a session in which the provider allows less.
        requested_mtu: u16 = mtu;
    }
}

section! {
    /// The settings of an interface that learns its IPv6 router, address and prefix from the provider.
    #[non_exhaustive]
    pub struct Ipv6Client(block);

    /// Makes the interface an IPv6 uplink that uses router advertisements and DHCPv6 (RFC 7084).
    IPV6_CLIENT = container("ipv6-client") {
        /// Whether the interface learns its IPv6 router, address and prefix from the provider.
        IPV6_CLIENT_ENABLED = flag("enabled").default("true").disturbs(Interface);
        /// How the interface gets its address; automatic follows the advertisements. Without one, it takes an address
        /// from the delegated prefix.
        IPV6_ADDRESS_MODE = choice::<Ipv6AddressMode>("address-mode").default("automatic").disturbs(Interface)
            => address_mode: Ipv6AddressMode;
        /// Whether the client requests a prefix for the LANs.
        PREFIX_DELEGATION = flag("prefix-delegation").default("true").disturbs(Interface) => requests_prefix: bool;
        /// The prefix length to ask for; by default the provider chooses.
        PREFIX_LENGTH_HINT = number("prefix-length-hint", 32, 64).unit("bits").disturbs(Interface)
            => prefix_length_hint: Option<u8>;
        /// The DHCP unique identifier, as hexadecimal bytes with colons; by default one that is unique to the cluster.
        DUID = leaf("duid", Kind::Text).disturbs(Interface);
        /// The identity association identifier; by default the interface's global-id.
        IAID = number("iaid", 0, 4_294_967_295).disturbs(Interface) => iaid: Option<u32>;
    }

    derived {
        /// The configured DHCP unique identifier (RFC 8415 §11).
        duid: Option<Vec<u8>> = configured_duid(block);
    }
}

keywords! {
    /// How an IPv6 uplink gets its own global address.
    pub enum Ipv6AddressMode {
        /// By SLAAC from an advertised prefix, and by DHCP if the advertisement has the M flag.
        Automatic = "automatic",
        /// Only by SLAAC (RFC 4862).
        Slaac = "slaac",
        /// Only by DHCP, whatever the advertisement's flags.
        Dhcp = "dhcp",
        /// The interface asks for no address, and takes one from the delegated prefix.
        None = "none",
    }
}

/// A DUID has a two-byte type and 1 to 128 further bytes (RFC 8415 §11.1).
const DUID_BYTES: RangeInclusive<usize> = 3..=130;

pub(crate) fn configured_duid(client: &Block) -> Option<Vec<u8>> {
    let bytes = parse_hex_bytes(client.value_texts(&DUID).next()?)?;
    DUID_BYTES.contains(&bytes.len()).then_some(bytes)
}
