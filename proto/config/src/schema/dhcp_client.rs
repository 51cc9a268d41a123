//! The DHCP client.

use std::collections::BTreeMap;

use super::declare::{flag, leaf, number};
use super::dhcp::{
    CUSTOM_OPTION_CODE, CUSTOM_OPTION_ENCODING, CUSTOM_OPTION_VALUE, encode_client_identifier,
    read_custom_options,
};
use super::{DESCRIPTION, Kind};
use crate::candidate::Block;
use crate::problem::Problem;

section! {
    /// The settings of the DHCP client on one interface.
    pub struct DhcpClient(block);

    /// What an interface with dhcp v4 sends to the server, and what it takes from a lease.
    CLIENT_SETTINGS = container("dhcp-client") {
        /// The client identifier (option 61), as text or as hexadecimal bytes with colons; by default one that is
        /// unique to the cluster.
        SENT_CLIENT_IDENTIFIER = leaf("client-identifier", Kind::Text);
        /// The vendor class identifier (option 60).
        SENT_VENDOR_CLASS = leaf("vendor-class", Kind::Text);
        /// The host name (option 12).
        SENT_HOST_NAME = leaf("host-name", Kind::DottedName);
        /// A further code for the parameter request list (option 55), if the provider expects it.
        REQUEST_OPTION = number("request-option", 1, 254).repeatable() => requested_options: Vec<u8>;
        /// Whether the client probes a new address by ARP, and declines it if another host answers.
        ARP_PROBE_NEW_ADDRESS = flag("check-address").default("true") => arp_probes_new_address: bool;
        /// Whether the client requests and uses classless static routes (option 121).
        USE_CLASSLESS_ROUTES = flag("use-routes").default("true") => uses_classless_routes: bool;
        /// Whether the MTU of a lease (option 26) lowers that of the interface.
        USE_MTU = flag("use-mtu").default("true") => uses_leased_mtu: bool;
        CLIENT_CUSTOM_OPTION;
    }

    derived {
        /// The configured client identifier (option 61).
        identifier: Option<Vec<u8>> = client_identifier_bytes(block);
        /// The encoded host name, vendor class and custom options, by option code.
        options: BTreeMap<u8, Vec<u8>> = read_sent_options(block)?;
    }
}

branches! {
    /// Another DHCP option that the client sends.
    CLIENT_CUSTOM_OPTION = list("custom") {
        CUSTOM_OPTION_CODE;
        DESCRIPTION;
        CUSTOM_OPTION_VALUE;
        CUSTOM_OPTION_ENCODING;
    }
}

pub(crate) fn client_identifier_bytes(client: &Block) -> Option<Vec<u8>> {
    client
        .value_texts(&SENT_CLIENT_IDENTIFIER)
        .next()
        .map(encode_client_identifier)
}

fn read_sent_options(client: &Block) -> Result<BTreeMap<u8, Vec<u8>>, Problem> {
    let mut options = BTreeMap::new();
    for (code, leaf) in [(12, &SENT_HOST_NAME), (60, &SENT_VENDOR_CLASS)] {
        options.extend(
            client
                .find::<String>(leaf)?
                .map(|it| (code, it.into_bytes())),
        );
    }
    options.extend(read_custom_options(client, &CLIENT_CUSTOM_OPTION)?);
    Ok(options)
}
