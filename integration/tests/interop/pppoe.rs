//! A pair with a PPPoE uplink to the lab's access concentrator. The guest tests use the real `pppoe-server`.

mod dialing;
mod failover;
mod forwarding;
mod rig;
mod routing;

use lab::harness::{Case, case};

use dialing::{
    dials_and_forwards, redials_when_the_provider_ends_restarts_or_renumbers,
    rejected_password_is_reported_and_corrected_by_a_commit,
    removal_under_traffic_ends_the_session, session_shares_its_address_with_the_lan,
    silent_provider_is_reported_and_causes_no_failover,
    traffic_keeps_a_session_without_echo_replies,
};
use failover::{
    session_survives_a_lost_quorum_and_a_cold_start, session_survives_failovers_and_switchovers,
    session_survives_ten_node_failures, session_works_through_the_peer,
    standby_dials_if_the_session_ended_during_the_failover, switchover_loses_no_packets,
    two_active_nodes_agree_on_one_session,
};
use forwarding::{
    bulk_transfers_take_the_tc_fast_path_on_a_vlan, bulk_transfers_take_the_xdp_fast_path,
    full_size_packets_pass_with_rfc_4638, invalid_frames_are_counted_drops,
};
use routing::{
    dhcp_uplink_carries_the_traffic_while_the_session_is_down,
    port_forward_and_peer_follow_a_takeover_and_a_new_address,
};

pub(crate) const CASES: &[Case] = &[
    case!(session_survives_ten_node_failures).mark_as_slow(),
    case!(silent_provider_is_reported_and_causes_no_failover).mark_as_slow(),
    case!(standby_dials_if_the_session_ended_during_the_failover).mark_as_slow(),
    case!(switchover_loses_no_packets)
        .mark_as_slow()
        .run_alone(),
    case!(traffic_keeps_a_session_without_echo_replies).mark_as_slow(),
    case!(session_shares_its_address_with_the_lan).mark_as_slow(),
    case!(session_works_through_the_peer).mark_as_slow(),
    case!(full_size_packets_pass_with_rfc_4638).mark_as_slow(),
    case!(session_survives_failovers_and_switchovers),
    case!(session_survives_a_lost_quorum_and_a_cold_start),
    case!(two_active_nodes_agree_on_one_session),
    case!(redials_when_the_provider_ends_restarts_or_renumbers),
    case!(rejected_password_is_reported_and_corrected_by_a_commit),
    case!(dhcp_uplink_carries_the_traffic_while_the_session_is_down),
    case!(port_forward_and_peer_follow_a_takeover_and_a_new_address),
    case!(bulk_transfers_take_the_tc_fast_path_on_a_vlan),
    case!(bulk_transfers_take_the_xdp_fast_path),
    case!(invalid_frames_are_counted_drops),
    case!(removal_under_traffic_ends_the_session),
    case!(dials_and_forwards),
];
