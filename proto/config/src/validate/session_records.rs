//! Validates the collectors of session records.

use core::net::{IpAddr, Ipv4Addr};

use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::session_records::{COLLECTOR_ADDRESS, IPFIX_COLLECTOR, SYSLOG_COLLECTOR};

/// The maximum number of IPFIX and syslog collectors; each has its own queue on each node.
const MAX_COLLECTORS: usize = 8;

pub(super) fn check_collectors(authority: &Block, findings: &mut Findings) {
    let ipfix = authority.blocks(&IPFIX_COLLECTOR);
    let collectors = ipfix.chain(authority.blocks(&SYSLOG_COLLECTOR));
    for (index, collector) in collectors.enumerate() {
        if index == MAX_COLLECTORS {
            let reason =
                format!("there are more than {MAX_COLLECTORS} collectors of session records");
            let next_step = "delete an ipfix-collector or a syslog-collector";
            findings.error(collector.block_problem(reason, next_step));
        }
        let address: Option<IpAddr> = collector.get_if_valid(&COLLECTOR_ADDRESS);
        if address
            .is_some_and(|it| it.is_unspecified() || it.is_multicast() || it == Ipv4Addr::BROADCAST)
        {
            let reason = "its ip-address is not a unicast address";
            let next_step = "type the address of one host";
            findings.error(collector.block_problem(reason, next_step));
        }
    }
}
