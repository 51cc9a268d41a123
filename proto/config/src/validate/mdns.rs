//! Validates the mDNS relay.

use std::collections::BTreeMap;

use super::view::Router;
use crate::findings::Findings;
use crate::schema::interface::{MDNS_RELAY, SOURCE_NAT};

pub(super) fn check_mdns_relay(router: &Router<'_>, findings: &mut Findings) {
    for node in &router.nodes {
        let mut members = BTreeMap::<_, Vec<_>>::new();
        for block in node.interfaces().map(|it| it.block) {
            for group in block.value_texts(&MDNS_RELAY) {
                members.entry(group).or_default().push(block);
            }
            if block.has(&MDNS_RELAY) && block.is_true(&SOURCE_NAT) {
                let reason = "the interface is an uplink, so the provider's network would see your hosts and services";
                let next_step = "relay mDNS only between your own networks";
                findings.add_warning(block.leaf_problem(&MDNS_RELAY, reason, next_step));
            }
        }
        for (group, blocks) in members {
            if let [only] = blocks[..] {
                let reason = format!("no other interface has mdns-relay {group}");
                let next_step = "set it on each interface whose hosts should find each other";
                findings.add_warning(only.leaf_problem(&MDNS_RELAY, reason, next_step));
            }
        }
    }
}
