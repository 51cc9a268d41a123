//! Snapshot tests of each `show` page.

use cli::EXIT_COMMAND;
use serde_json::Value;

use crate::sample::SampleNode;
use crate::site::{TestNode, assert_page};

#[tokio::test]
async fn show_ha_lists_state_reasons_links_and_failover_timeline() {
    assert_page("ha", "ha").await;
}

#[tokio::test]
async fn show_ha_drift_lists_consistency_lag_and_repairs() {
    assert_page("ha drift", "ha_drift").await;
}

#[tokio::test]
async fn show_ha_explain_lists_the_effect_of_each_failure() {
    assert_page("ha explain", "ha_explain").await;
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
    assert_eq!(unknown.status(), EXIT_COMMAND);
    assert!(
        unknown.to_string().contains("expected one of lan"),
        "{unknown}"
    );
    site.close().await;
}

#[tokio::test]
async fn show_ha_history_lists_role_changes_of_both_nodes_newest_first() {
    assert_page("ha history", "ha_history").await;
}

#[tokio::test]
async fn ha_links_show_a_line_for_each_link() {
    assert_page("ha links", "ha_links").await;
}

#[tokio::test]
async fn show_vrrp_lists_each_virtual_router_in_summary_and_detail() {
    assert_page("vrrp", "vrrp").await;
    assert_page("vrrp detail", "vrrp_detail").await;
}

#[tokio::test]
async fn show_redundancy_groups_lists_both_nodes_and_tracked_neighbours() {
    assert_page("redundancy-groups", "redundancy_groups").await;
}

#[tokio::test]
async fn show_interfaces_prints_one_address_per_line() {
    assert_page("interfaces", "interfaces").await;
}

#[tokio::test]
async fn show_sessions_prints_a_row_for_each_direction() {
    assert_page("sessions", "sessions").await;
}

#[tokio::test]
async fn show_sessions_filters_by_port_and_protocol() {
    assert_page(
        "sessions --port 40002 --protocol tcp --rows 1",
        "sessions_of_a_port",
    )
    .await;
}

#[tokio::test]
async fn show_cluster_lists_raft_groups_and_members() {
    assert_page("cluster", "cluster").await;
}

#[tokio::test]
async fn show_fib_lists_routes_and_looks_up_addresses() {
    assert_page("fib", "fib").await;
    assert_page("fib lookup 198.18.0.1", "fib_lookup").await;
    assert_page("fib lookup 2001:db8::1", "fib_nowhere").await;
}

#[tokio::test]
async fn rib_bgp_ospf_and_convergence_views_match_snapshots() {
    assert_page("rib", "rib").await;
    assert_page("rib summary", "rib_summary").await;
    assert_page("bgp summary", "bgp_summary").await;
    assert_page("ospf neighbors", "ospf_neighbors").await;
    assert_page("routing convergence", "routing_convergence").await;
}

#[tokio::test]
async fn rows_option_truncates_the_table_and_adds_a_note() {
    assert_page("fib --rows 1", "fib_cut").await;
}

#[tokio::test]
async fn show_drops_omits_reasons_with_zero_count() {
    assert_page("drops", "drops").await;
}

#[tokio::test]
async fn show_drops_all_lists_every_reason() {
    assert_page("drops --all", "drops_all").await;
}

#[tokio::test]
async fn show_neighbors_lists_the_neighbor_table() {
    assert_page("neighbors", "neighbors").await;
}

#[tokio::test]
async fn show_processors_ends_with_average_utilization() {
    assert_page("processors", "processors").await;
}

#[tokio::test]
async fn show_stats_selects_metrics_by_path_and_labels() {
    assert_page("stats process thread", "stats_threads").await;
    let words = "stats traffic-eng internal-application";
    assert_page(words, "stats_application").await;
}

#[tokio::test]
async fn show_utilization_prints_per_thread_and_average_load() {
    assert_page("system utilization session-processors", "utilization").await;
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
async fn dhcp_lists_interfaces_clients_and_leases() {
    assert_page("dhcp", "dhcp").await;
}

#[tokio::test]
async fn show_platform_output_matches_snapshot() {
    assert_page("platform", "platform").await;
}

#[tokio::test]
async fn show_version_output_matches_snapshot() {
    assert_page("version", "version").await;
}

#[tokio::test]
async fn svr_peer_views_list_paths_and_their_sessions() {
    assert_page("peers", "peers").await;
    assert_page("sessions recovery", "sessions_recovery").await;
}

#[tokio::test]
async fn service_paths_show_their_state_and_probes() {
    assert_page("service-path", "service_path").await;
}
