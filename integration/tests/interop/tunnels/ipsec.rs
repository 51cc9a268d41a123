//! IPsec tunnels to stock strongSwan. The guest tests cover XFRM and plain ESP.

mod branch;
mod credentials;
mod failover;
mod negotiation;
mod operation;
mod pairs;

use lab::harness::{Case, case};

use credentials::{ipsec_authenticates_with_certificates, ipsec_keeps_keys_and_identities_as_text};
use failover::{
    ipsec_survives_a_node_failure_and_a_switchover,
    ipsec_survives_ten_node_failures_and_switchovers,
};
use negotiation::{
    ipsec_accepts_narrowed_selectors, ipsec_detects_a_dead_peer_and_connects_again,
    ipsec_rekeys_behind_a_nat, ipsec_reports_refusals_as_initiator,
    ipsec_reports_refusals_as_responder, ipsec_supports_each_kind_of_algorithm,
};
use operation::{
    ipsec_daemon_is_replaced_when_it_fails,
    ipsec_deletes_the_peers_sas_when_it_moves_or_is_disabled, ipsec_follows_a_host_name,
    ipsec_tunnels_are_isolated_from_each_other_and_the_node,
};

pub(crate) const CASES: &[Case] = &[
    case!(ipsec_survives_ten_node_failures_and_switchovers).mark_as_slow(),
    case!(ipsec_detects_a_dead_peer_and_connects_again).mark_as_slow(),
    case!(ipsec_rekeys_behind_a_nat).mark_as_slow(),
    case!(ipsec_daemon_is_replaced_when_it_fails).mark_as_slow(),
    case!(ipsec_follows_a_host_name).mark_as_slow(),
    case!(ipsec_supports_each_kind_of_algorithm).mark_as_slow(),
    case!(ipsec_accepts_narrowed_selectors).mark_as_slow(),
    case!(ipsec_reports_refusals_as_responder).mark_as_slow(),
    case!(ipsec_authenticates_with_certificates).mark_as_slow(),
    case!(ipsec_survives_a_node_failure_and_a_switchover),
    case!(ipsec_deletes_the_peers_sas_when_it_moves_or_is_disabled),
    case!(pairs::ipsec_reopens_each_subnet_pair_and_reports_a_refused_one),
    case!(pairs::ipsec_shares_a_static_route_between_two_tunnels),
    case!(ipsec_reports_refusals_as_initiator),
    case!(ipsec_keeps_keys_and_identities_as_text),
    case!(ipsec_tunnels_are_isolated_from_each_other_and_the_node),
];
