//! The DNS forwarder's queries beside a port forward.

use anyhow::Result;
use lab::sandbox::Sandbox;
use lab::topology::pair_witness::LAN_GATEWAY;

use super::client::{DHCP_UPLINK_CONFIG, REMOTE_HOST, start_wan_dhcp_server};
use super::prepare_pair;
use super::programs::wait_for_dns_answer;
use super::server::POOL_CONFIG;

const FORWARD_ALL_PORTS_CONFIG: &str = "\
service exposed interface-address wan
service exposed scope public
router pair service-route exposed service-name exposed
router pair service-route exposed nat-target 192.0.2.11
";

pub(super) fn dns_forwarder_gets_replies_despite_port_forwarding_of_all_ports(
    sandbox: &Sandbox,
) -> Result<()> {
    let config = [DHCP_UPLINK_CONFIG, POOL_CONFIG, FORWARD_ALL_PORTS_CONFIG].concat();
    let mut pair = prepare_pair(sandbox, &config, "")?;
    let _provider = start_wan_dhcp_server(&pair, 50)?;
    let first = pair.start_and_wait()?;
    for (round, active) in [first, first.other()].into_iter().enumerate() {
        if active != first {
            pair.power_off(first)?;
        }
        for transport in ["notcp", "tcp"] {
            let query = format!("+{transport} {transport}{round}.www.example");
            let expected = REMOTE_HOST.to_string();
            wait_for_dns_answer(&pair.network.client, LAN_GATEWAY, &query, &expected)?;
        }
        pair.wait_for_show_text(active, "sessions", "<router-dns>")?;
    }
    Ok(())
}
