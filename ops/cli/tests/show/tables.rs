//! Snapshot tests of each `show` page.

use cli::EXIT_COMMAND;
use serde_json::Value;

use crate::sample::Sample;
use crate::site::{Site, assert_page};

#[tokio::test]
async fn ha_shows_the_verdict_the_reasons_the_links_and_the_film() {
    assert_page("ha", "ha").await;
}

#[tokio::test]
async fn ha_drift_shows_equality_lateness_and_repairs() {
    assert_page("ha drift", "ha_drift").await;
}

#[tokio::test]
async fn ha_explain_says_what_would_come_of_each_failure() {
    assert_page("ha explain", "ha_explain").await;
}

#[tokio::test]
async fn one_failure_is_explained_alone() {
    let site = Site::open(Sample::default()).await;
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
async fn ha_history_shows_both_nodes_the_newest_change_first() {
    assert_page("ha history", "ha_history").await;
}

#[tokio::test]
async fn ha_links_show_a_line_for_each_link() {
    assert_page("ha links", "ha_links").await;
}

#[tokio::test]
async fn vrrp_shows_a_line_or_a_block_for_each_virtual_router() {
    assert_page("vrrp", "vrrp").await;
    assert_page("vrrp detail", "vrrp_detail").await;
}

#[tokio::test]
async fn redundancy_groups_show_both_nodes_and_the_neighbours() {
    assert_page("redundancy-groups", "redundancy_groups").await;
}

#[tokio::test]
async fn interfaces_show_one_address_below_the_other() {
    assert_page("interfaces", "interfaces").await;
}

#[tokio::test]
async fn sessions_show_both_directions() {
    assert_page("sessions", "sessions").await;
}

#[tokio::test]
async fn sessions_are_chosen_by_the_node() {
    assert_page(
        "sessions --port 40002 --protocol tcp --rows 1",
        "sessions_of_a_port",
    )
    .await;
}

#[tokio::test]
async fn cluster_shows_groups_and_members() {
    assert_page("cluster", "cluster").await;
}

#[tokio::test]
async fn fib_shows_where_packets_go() {
    assert_page("fib", "fib").await;
    assert_page("fib lookup 198.18.0.1", "fib_lookup").await;
    assert_page("fib lookup 2001:db8::1", "fib_nowhere").await;
}

#[tokio::test]
async fn routing_shows_what_is_known_and_what_is_waited_for() {
    assert_page("rib", "rib").await;
    assert_page("rib summary", "rib_summary").await;
    assert_page("bgp summary", "bgp_summary").await;
    assert_page("ospf neighbors", "ospf_neighbors").await;
    assert_page("routing convergence", "routing_convergence").await;
}

#[tokio::test]
async fn tables_are_cut_and_say_so() {
    assert_page("fib --rows 1", "fib_cut").await;
}

#[tokio::test]
async fn drops_hide_what_never_happened() {
    assert_page("drops", "drops").await;
}

#[tokio::test]
async fn drops_list_every_reason_when_asked() {
    assert_page("drops --all", "drops_all").await;
}

#[tokio::test]
async fn neighbors_show_who_answers() {
    assert_page("neighbors", "neighbors").await;
}

#[tokio::test]
async fn processors_end_with_their_average() {
    assert_page("processors", "processors").await;
}

#[tokio::test]
async fn stats_are_chosen_by_path_and_labels() {
    assert_page("stats process thread", "stats_threads").await;
    let words = "stats traffic-eng internal-application";
    assert_page(words, "stats_application").await;
}

#[tokio::test]
async fn utilization_ends_with_the_average() {
    assert_page("system utilization session-processors", "utilization").await;
    let site = Site::open(Sample::default()).await;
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
async fn platform_shows_the_machine_and_what_is_made_of_it() {
    assert_page("platform", "platform").await;
}

#[tokio::test]
async fn version_shows_since_when() {
    assert_page("version", "version").await;
}

#[tokio::test]
async fn peers_show_each_path_and_the_sessions_on_them() {
    assert_page("peers", "peers").await;
    assert_page("sessions recovery", "sessions_recovery").await;
}

#[tokio::test]
async fn service_paths_show_their_state_and_probes() {
    assert_page("service-path", "service_path").await;
}
