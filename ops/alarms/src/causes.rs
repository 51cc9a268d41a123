//! Groups alarms and failed checks under the fault that explains them.

/// Each alarm kind with the kinds that can cause it, most likely first. The relation has no cycle.
#[rustfmt::skip]
const POSSIBLE_CAUSES_BY_ALARM_KIND: &[(&str, &[&str])] = &[
    ("quorum", &["peer", "groups", "storage"]),
    ("configuration", &["unconfirmed-commit"]),
    ("groups", &["storage"]),
    ("replication", &["quorum", "peer"]),
    ("drift", &["quorum", "peer"]),
    ("refusals", &["quorum", "replication"]),
    ("api-sessions-unreplicated", &["peer"]),
    ("dhcp-lease-file", &["storage"]),
    ("metrics-dropped", &["storage", "clocks"]),
    ("interface-down", &["devices"]),
    ("interfaces", &["devices", "interface-down", "interface-disabled"]),
    ("neighbors", &["interfaces"]),
    ("uplink-state-file", &["storage"]),
    ("ipv6-uplink-down", &["pppoe-down"]),
    ("tunnel-down", &["dhcp-no-lease", "pppoe-down", "gateway-down"]),
    ("gateway-down", &["pppoe-down"]),
    ("service-path-down", &["dhcp-no-lease", "pppoe-down", "ipv6-uplink-down", "gateway-down"]),
    ("next-hop", &["dhcp-no-lease", "pppoe-down", "ipv6-uplink-down", "gateway-down", "interfaces", "service-path-down"]),
    ("dns-no-resolver", &["next-hop"]),
    ("address-set-missing", &["address-set-fetch-failed"]),
    ("address-set-fetch-failed", &["dns-no-resolver", "next-hop"]),
    ("address-set-file", &["storage"]),
    ("peer-unreachable", &["next-hop"]),
    ("routing", &["process-exited", "bgp-neighbor-down"]),
    ("standby", &[
        "peer", "interfaces", "dnsmasq-down", "host-link-failed", "host-service-down", "quorum", "groups", "configuration",
        "replication", "drift", "storage", "task-stalled", "shaping-failed",
    ]),
];

/// For each active alarm kind in `kinds`, the index of its root cause in `kinds`; `None` if it is a root cause itself.
pub fn root_cause_indices(kinds: &[&str]) -> Vec<Option<usize>> {
    let cause = |index: &usize| {
        let kind = kinds.get(*index)?;
        let (_, causes) = POSSIBLE_CAUSES_BY_ALARM_KIND
            .iter()
            .find(|(it, _)| it == kind)?;
        let position = |cause: &&str| kinds.iter().position(|it| it == cause);
        causes.iter().find_map(position)
    };
    let root = |index| {
        core::iter::successors(cause(&index), cause)
            .take(POSSIBLE_CAUSES_BY_ALARM_KIND.len())
            .last()
    };
    (0..kinds.len()).map(root).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AlarmDefinition;

    #[test]
    fn peer_alarm_is_the_root_cause_of_dependent_alarms_only() {
        let kinds = ["quorum", "peer", "replication", "drift", "dnsmasq-down"];
        assert_eq!(
            root_cause_indices(&kinds),
            [Some(1), None, Some(1), Some(1), None]
        );
    }

    #[test]
    fn alarm_causes_are_in_the_catalogue_and_have_no_cycle() {
        fn assert_causes_known_and_acyclic(kind: &str, depth: usize) {
            assert_eq!(AlarmDefinition::for_kind(kind).kind, kind);
            assert!(
                depth < POSSIBLE_CAUSES_BY_ALARM_KIND.len(),
                "{kind} is on a cycle"
            );
            for cause in POSSIBLE_CAUSES_BY_ALARM_KIND
                .iter()
                .filter(|it| it.0 == kind)
                .flat_map(|it| it.1)
            {
                assert_causes_known_and_acyclic(cause, depth + 1);
            }
        }
        for (kind, _) in POSSIBLE_CAUSES_BY_ALARM_KIND {
            assert_causes_known_and_acyclic(kind, 0);
        }
    }
}
