//! Reports the statements that no pass converted, with the closest Tandem feature.

use crate::report::ImportNotes;
use crate::report::NoteKind::{Dropped, Security};
use crate::statement::Statement;

/// The keepalived blocks whose unconverted entries are reported one by one.
const BLOCKS_REPORTED_PER_ENTRY: &[&str] = &[
    "global_defs",
    "vrrp_instance",
    "vrrp_sync_group",
    "virtual_routes",
    "static_routes",
    "static_ipaddress",
    "track_interface",
    "unicast_peer",
];

pub(super) fn note_unconverted_statements(block: &Statement, notes: &mut ImportNotes) {
    for statement in &block.body {
        if statement.is_block && BLOCKS_REPORTED_PER_ENTRY.contains(&statement.name.as_str()) {
            note_unconverted_statements(statement, notes);
        } else if let Some(message) = security_warning(&statement.name) {
            notes.add_note(Security, statement, message);
        } else {
            let advice = migration_advice(&block.name, &statement.name);
            notes.add_note(Dropped, statement, advice);
        }
    }
}

fn security_warning(name: &str) -> Option<&'static str> {
    Some(match name {
        _ if name.starts_with("auth") => {
            "not carried over: VRRPv3 has no authentication, so filter IP protocol 112 on the switch ports of hosts"
        }
        _ if name.starts_with("include") => {
            "not followed, so its settings are missing; paste the files in and import again"
        }
        _ if name.starts_with(['@', '$', '~']) => {
            "conditions and parameters are not evaluated, so settings may be missing; expand them and import again"
        }
        "virtual_rules" | "static_rules" | "vrf" | "net_namespace" | "blackhole" | "prohibit"
        | "unreachable" => {
            "not carried over: Tandem has one routing table, so separate networks with tenants and services"
        }
        "check_unicast_src" | "vrrp_check_unicast_src" | "strict_mode" => {
            "this check is not carried over"
        }
        _ => return None,
    })
}

fn migration_advice(parent: &str, name: &str) -> &'static str {
    match (parent, name) {
        (_, "vrrp_strict") => "only its effect on accept-mode is carried over",
        ("virtual_routes" | "static_routes", _) => {
            "the route has an unsupported option, or its interface has no virtual address"
        }
        ("static_ipaddress", _) => {
            "add it as a utility-ip-address, or on a device-interface without vrrp"
        }
        ("unicast_peer", _) => "add it as 'vrrp unicast-peer' if it is still needed",
        ("track_interface", _) => {
            "shared interfaces are always tracked; for others use 'redundancy-group track-interface'"
        }
        _ if name == "vrrp_script" || name.contains("track_") => {
            "use 'redundancy-group track' or 'track-process'"
        }
        _ if name.starts_with("notify") => {
            "set role-change hooks in node.toml; conntrackd's script is not needed"
        }
        _ if name.starts_with("virtual_server") => {
            "Tandem does not balance load; forward a port to one server with 'nat-target'"
        }
        _ if name.contains("smtp") || name.starts_with("notification") => {
            "Tandem sends no mail; monitor its alarms"
        }
        _ if name.contains("garp") => "see 'vrrp max-garp-interval'",
        (_, "priority" | "advert_int" | "preempt" | "nopreempt" | "preempt_delay") => {
            "the settings of the first instance apply to all"
        }
        (_, "state") => "a node always starts as backup",
        (_, "version" | "vrrp_version") => "Tandem always uses VRRPv3",
        _ => "not supported",
    }
}
