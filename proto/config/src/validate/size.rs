//! Limits the tables whose size is the product of two lists, and so is not bounded by the size of the file.

use std::collections::BTreeMap;

use super::service::matched_protocols_and_ports;
use super::view::Router;
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::authority::{
    PORT_FORWARD_INTERFACE, SERVICE, SERVICE_ADDRESS, TENANT, TENANT_MEMBER, TENANT_SOURCE_PREFIX,
};
use crate::schema::peer::NEIGHBORHOOD;

/// The maximum number of entries of all services and tenant members together.
const MAX_TABLE_ENTRIES: usize = 1_000_000;

/// Reports the largest service or member if all together have too many entries. Returns whether they fit.
pub(super) fn check_table_size(
    authority: &Block,
    routers: &[Router<'_>],
    findings: &mut Findings,
) -> bool {
    // By name, the most addresses of an interface and the most interfaces of a neighborhood on any node.
    let (mut addresses, mut interfaces) = (BTreeMap::new(), BTreeMap::new());
    for node in routers.iter().flat_map(|it| &it.nodes) {
        let mut on_node = BTreeMap::new();
        for interface in node.devices.iter().flat_map(|it| &it.interfaces) {
            let most = addresses.entry(interface.name).or_insert(1);
            *most = interface.addresses.len().max(*most);
            for name in interface.block.blocks(&NEIGHBORHOOD).map(Block::key) {
                let count = on_node.entry(name).or_insert(0);
                *count += 1;
                let most = interfaces.entry(name).or_insert(0);
                *most = usize::max(*most, *count);
            }
        }
    }
    let services = authority.blocks(&SERVICE).map(|service| {
        let of_interface = |name: &str| addresses.get(name).copied().unwrap_or(1);
        let listed = service.value_texts(&SERVICE_ADDRESS);
        let listed = listed.map(|it| it.strip_prefix("subnet:").map_or(1, of_interface));
        let forwarded = service.value_texts(&PORT_FORWARD_INTERFACE);
        let count: usize = listed.chain(forwarded.map(of_interface)).sum();
        (service, count * matched_protocols_and_ports(service).len())
    });
    let members = authority.blocks(&TENANT);
    let members = members.flat_map(|it| it.blocks(&TENANT_MEMBER)).map(|it| {
        let count = interfaces.get(it.key()).copied().unwrap_or(0);
        (it, count * it.value_texts(&TENANT_SOURCE_PREFIX).count())
    });
    let all: Vec<_> = services.chain(members).collect();
    let total: usize = all.iter().map(|it| it.1).sum();
    let largest = all.iter().max_by_key(|it| it.1);
    let Some((block, count)) = largest.filter(|_| total > MAX_TABLE_ENTRIES) else {
        return true;
    };
    let reason = format!(
        "services and tenant members have {total} entries, {count} of them here; the limit is {MAX_TABLE_ENTRIES}"
    );
    let next_step = "use a firewall rule with sets; here each address counts once for each port-range, or for each \
                     interface of the neighborhood";
    findings.error(block.block_problem(reason, next_step));
    false
}
