//! Snapshot tests of each `show` page.

use cli::EXIT_FAILED;
use serde_json::Value;

use crate::sample::SampleNode;
use crate::site::{TestNode, assert_show_output};

#[tokio::test]
async fn show_ha_lists_state_reasons_links_and_failover_timeline() {
    assert_show_output("ha", "ha").await;
}

#[tokio::test]
async fn show_ha_drift_lists_consistency_lag_and_repairs() {
    assert_show_output("ha drift", "ha_drift").await;
}

#[tokio::test]
async fn show_ha_explain_lists_the_effect_of_each_failure() {
    assert_show_output("ha explain", "ha_explain").await;
}

#[tokio::test]
async fn show_ha_explain_what_if_selects_the_named_failure() {
    let site = TestNode::open(SampleNode::default()).await;
    let failures = async |words: &str| {
        let page = site.show(&format!("ha explain {words} --json")).await;
        let reply: Value = serde_json::from_str(&page.unwrap().out).unwrap();
        let all = reply["consequences"].as_array().unwrap().clone();
        all.iter()
            .map(|one| format!("{} {}", one["kind"], one["name"]).replace('"', ""))
            .collect::<Vec<_>>()
    };
    let nodes = ["active-node b", "standby-node a"];
    assert_eq!(failures("what-if node-down").await, nodes);
    assert_eq!(failures("what-if node-down a").await, nodes[1..]);
    assert_eq!(failures("what-if link lan").await, ["interface lan"]);
    let unknown = site.show("ha explain what-if link dmz").await.unwrap_err();
    assert_eq!(unknown.exit_status(), EXIT_FAILED);
    assert!(
        unknown.to_string().contains("expected one of lan"),
        "{unknown}"
    );
    site.close().await;
}

#[tokio::test]
async fn show_ha_history_lists_role_changes_of_both_nodes_newest_first() {
    assert_show_output("ha history", "ha_history").await;
}

#[tokio::test]
async fn show_ha_links_prints_a_row_for_each_link() {
    assert_show_output("ha links", "ha_links").await;
}

#[tokio::test]
async fn show_vrrp_lists_each_virtual_router_in_summary_and_detail() {
    assert_show_output("vrrp", "vrrp").await;
    assert_show_output("vrrp detail", "vrrp_detail").await;
}

#[tokio::test]
async fn show_redundancy_groups_lists_both_nodes_and_tracked_neighbours() {
    assert_show_output("redundancy-groups", "redundancy_groups").await;
}

#[tokio::test]
async fn show_interfaces_prints_one_address_per_line() {
    assert_show_output("interfaces", "interfaces").await;
}

#[tokio::test]
async fn show_sessions_prints_a_row_for_each_direction() {
    assert_show_output("sessions", "sessions").await;
}

#[tokio::test]
async fn show_sessions_filters_by_port_and_protocol() {
    assert_show_output(
        "sessions --port 40002 --protocol tcp --rows 1",
        "sessions_of_a_port",
    )
    .await;
}

#[tokio::test]
async fn show_cluster_lists_raft_groups_and_members() {
    assert_show_output("cluster", "cluster").await;
}

#[tokio::test]
async fn show_fib_lists_routes_and_looks_up_addresses() {
    assert_show_output("fib", "fib").await;
    assert_show_output("fib lookup 198.18.0.1", "fib_lookup").await;
    assert_show_output("fib lookup 2001:db8::1", "fib_nowhere").await;
}

#[tokio::test]
async fn rib_bgp_ospf_and_convergence_views_match_snapshots() {
    assert_show_output("rib", "rib").await;
    assert_show_output("rib summary", "rib_summary").await;
    assert_show_output("bgp summary", "bgp_summary").await;
    assert_show_output("ospf neighbors", "ospf_neighbors").await;
    assert_show_output("routing convergence", "routing_convergence").await;
}

#[tokio::test]
async fn rows_option_truncates_the_table_and_adds_a_note() {
    assert_show_output("fib --rows 1", "fib_cut").await;
}

#[tokio::test]
async fn show_drops_omits_reasons_with_zero_count() {
    assert_show_output("drops", "drops").await;
}

#[tokio::test]
async fn show_drops_all_lists_every_reason() {
    assert_show_output("drops --all", "drops_all").await;
}

#[tokio::test]
async fn show_neighbors_lists_the_neighbor_table() {
    assert_show_output("neighbors", "neighbors").await;
}

#[tokio::test]
async fn show_processors_ends_with_average_utilization() {
    assert_show_output("processors", "processors").await;
}

#[tokio::test]
async fn show_stats_selects_metrics_by_path_and_labels() {
    assert_show_output("stats process thread", "stats_threads").await;
    let words = "stats traffic-eng internal-application";
    assert_show_output(words, "stats_application").await;
}

#[tokio::test]
async fn show_utilization_prints_per_thread_and_average_load() {
    assert_show_output("system utilization session-processors", "utilization").await;
    let site = TestNode::open(SampleNode::default()).await;
    let page = site
        .show("system utilization session-processors detail")
        .await
        .unwrap();
    let state =
        "  State:                            Normal\n  Time In State:                    --\n";
    assert!(page.out.contains(state), "{}", page.out);
    assert!(
        page.out.contains("    SessionProc-00:    12.50%\n"),
        "{}",
        page.out
    );
    site.close().await;
}

#[tokio::test]
async fn show_dhcp_lists_interfaces_clients_and_leases() {
    assert_show_output("dhcp", "dhcp").await;
}

#[tokio::test]
async fn show_platform_output_matches_snapshot() {
    assert_show_output("platform", "platform").await;
}

#[tokio::test]
async fn show_version_output_matches_snapshot() {
    assert_show_output("version", "version").await;
}

#[tokio::test]
async fn svr_peer_views_list_paths_and_their_sessions() {
    assert_show_output("peers", "peers").await;
    assert_show_output("sessions recovery", "sessions_recovery").await;
}

#[tokio::test]
async fn service_paths_show_their_state_and_probes() {
    assert_show_output("service-path", "service_path").await;
}

#[tokio::test]
async fn show_uplinks_has_one_block_per_uplink_and_keeps_provider_text_on_its_line() {
    assert_show_output("uplinks", "uplinks").await;
}

#[tokio::test]
async fn clients_reachability_and_certificate_match_their_snapshots() {
    for view in ["clients", "reachability", "certificate"] {
        assert_show_output(view, view).await;
    }
}
