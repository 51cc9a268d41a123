//! Validates the settings of the DHCP client.

use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::dhcp::{CUSTOM_OPTION_CODE, encode_custom_option, is_client};
use crate::schema::dhcp_client::{
    CLIENT_CUSTOM_OPTION, CLIENT_SETTINGS, SENT_CLIENT_IDENTIFIER, client_identifier_bytes,
};
use crate::valid::DhcpClient;

/// The maximum encoded size of the configured options, so that a request fits into the smallest MTU.
const MAX_TOTAL_OPTION_BYTES: usize = 800;

pub(super) fn check_dhcp_client(interface: &Block, findings: &mut Findings) {
    let Some(block) = interface.block(&CLIENT_SETTINGS) else {
        return;
    };
    if !is_client(interface) {
        let reason = "the interface is no DHCP client";
        findings.error(block.block_problem(reason, "set dhcp v4, or remove dhcp-client"));
    }
    if client_identifier_bytes(block).is_some_and(|it| !(2..=255).contains(&it.len())) {
        let (reason, next_step) = ("it must have 2 to 255 bytes", "type another identifier");
        findings.error(block.leaf_problem(&SENT_CLIENT_IDENTIFIER, reason, next_step));
    }
    for custom in block.blocks(&CLIENT_CUSTOM_OPTION) {
        if let Some(12 | 50 | 52..=55 | 57 | 60 | 61) =
            custom.get_if_valid::<u8>(&CUSTOM_OPTION_CODE)
        {
            let reason = "the client sets this option itself";
            let next_step = "use the option's own setting, if it has one";
            findings.error(custom.block_problem(reason, next_step));
        } else if let Err(problem) = encode_custom_option(custom) {
            findings.error(problem);
        }
    }
    if DhcpClient::from_block(block)
        .is_ok_and(|it| encoded_options_len(&it) > MAX_TOTAL_OPTION_BYTES)
    {
        let reason = format!("its options have more than {MAX_TOTAL_OPTION_BYTES} bytes");
        findings.error(block.block_problem(reason, "remove or shorten some"));
    }
}

/// The bytes that the settings add to a request, with the code and length of each option.
fn encoded_options_len(client: &DhcpClient) -> usize {
    let values = client.options.values().chain(&client.identifier);
    values.map(|it| 2 + it.len()).sum::<usize>() + client.requested_options.len()
}
