//! `tandem show` against a real server on a real socket: what people and programs read.

#![expect(
    clippy::unwrap_used,
    reason = "a test ends where its site cannot be built"
)]

#[path = "../../tests/sample/mod.rs"]
mod sample;
mod site;

use clap::Parser;
use cli::{EXIT_COMMAND, EXIT_NOT_REACHABLE};
use ops::Unanswered;
use sample::{NOW_MS, Sample};
use serde_json::Value;
use site::{Line, Site, assert_page, show};
use tokio::net::UnixListener;

const VIEWS: [&str; 27] = [
    "ha",
    "ha drift",
    "ha explain",
    "ha history",
    "ha links",
    "vrrp",
    "redundancy-groups",
    "interfaces",
    "sessions",
    "cluster",
    "fib",
    "fib lookup 198.18.0.1",
    "rib",
    "rib summary",
    "bgp summary",
    "ospf neighbors",
    "routing convergence",
    "drops",
    "config",
    "neighbors",
    "peers",
    "sessions recovery",
    "platform",
    "processors",
    "stats process thread",
    "system utilization session-processors",
    "version",
];

/// The pages as they were read and found right; a new look is a new file.
macro_rules! page {
    ($name:literal) => {
        include_str!(concat!("pages/", $name, ".txt"))
    };
}

#[tokio::test]
async fn ha_shows_the_verdict_the_reasons_the_links_and_the_film() {
    assert_page("ha", page!("ha")).await;
}

#[tokio::test]
async fn ha_drift_shows_equality_lateness_and_repairs() {
    assert_page("ha drift", page!("ha_drift")).await;
}

#[tokio::test]
async fn ha_explain_says_what_would_come_of_each_failure() {
    assert_page("ha explain", page!("ha_explain")).await;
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
        unknown.to_string().contains("ask about one of lan"),
        "{unknown}"
    );
    site.close().await;
}

#[tokio::test]
async fn ha_history_shows_both_nodes_the_newest_change_first() {
    assert_page("ha history", page!("ha_history")).await;
}

#[tokio::test]
async fn ha_links_show_a_line_for_each_link() {
    assert_page("ha links", page!("ha_links")).await;
}

#[tokio::test]
async fn vrrp_shows_a_line_or_a_block_for_each_virtual_router() {
    assert_page("vrrp", page!("vrrp")).await;
    assert_page("vrrp detail", page!("vrrp_detail")).await;
}

#[tokio::test]
async fn redundancy_groups_show_both_nodes_and_the_neighbours() {
    assert_page("redundancy-groups", page!("redundancy_groups")).await;
}

#[tokio::test]
async fn interfaces_show_one_address_below_the_other() {
    assert_page("interfaces", page!("interfaces")).await;
}

#[tokio::test]
async fn sessions_show_both_directions() {
    assert_page("sessions", page!("sessions")).await;
}

#[tokio::test]
async fn sessions_are_chosen_by_the_node() {
    assert_page(
        "sessions --port 40002 --protocol tcp --rows 1",
        page!("sessions_of_a_port"),
    )
    .await;
}

#[tokio::test]
async fn cluster_shows_groups_and_members() {
    assert_page("cluster", page!("cluster")).await;
}

#[tokio::test]
async fn fib_shows_where_packets_go() {
    assert_page("fib", page!("fib")).await;
    assert_page("fib lookup 198.18.0.1", page!("fib_lookup")).await;
    assert_page("fib lookup 2001:db8::1", page!("fib_nowhere")).await;
}

#[tokio::test]
async fn routing_shows_what_is_known_and_what_is_waited_for() {
    assert_page("rib", page!("rib")).await;
    assert_page("rib summary", page!("rib_summary")).await;
    assert_page("bgp summary", page!("bgp_summary")).await;
    assert_page("ospf neighbors", page!("ospf_neighbors")).await;
    assert_page("routing convergence", page!("routing_convergence")).await;
}

#[tokio::test]
async fn tables_are_cut_and_say_so() {
    assert_page("fib --rows 1", page!("fib_cut")).await;
}

#[tokio::test]
async fn drops_hide_what_never_happened() {
    assert_page("drops", page!("drops")).await;
}

#[tokio::test]
async fn drops_list_every_reason_when_asked() {
    assert_page("drops --all", page!("drops_all")).await;
}

#[tokio::test]
async fn neighbors_show_who_answers() {
    assert_page("neighbors", page!("neighbors")).await;
}

#[tokio::test]
async fn processors_end_with_their_average() {
    assert_page("processors", page!("processors")).await;
}

#[tokio::test]
async fn stats_are_chosen_by_path_and_labels() {
    assert_page("stats process thread", page!("stats_threads")).await;
    let words = "stats traffic-eng internal-application";
    assert_page(words, page!("stats_application")).await;
}

#[tokio::test]
async fn utilization_ends_with_the_average() {
    assert_page(
        "system utilization session-processors",
        page!("utilization"),
    )
    .await;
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
async fn platform_shows_the_machine_and_what_is_made_of_it() {
    assert_page("platform", page!("platform")).await;
}

#[tokio::test]
async fn version_shows_since_when() {
    assert_page("version", page!("version")).await;
}

#[tokio::test]
async fn config_leaves_standard_output_to_what_can_be_loaded() {
    let site = Site::open(Sample::default()).await;
    let page = site.show("config").await.unwrap();
    assert_eq!(page.out, "config\n    authority\n        name lab\n");
    assert!(
        page.err.starts_with("Sat 2026-11-21 10:40:12 UTC\n"),
        "{}",
        page.err
    );
    assert!(
        page.err
            .contains("\nConfiguration 3, committed by uid 1000 Sat 2026-11-21 10:39:12 UTC\n"),
        "{}",
        page.err
    );
    assert!(!page.err.contains("not in force"), "{}", page.err);
    site.close().await;
}

#[tokio::test]
async fn a_candidate_s_text_can_be_loaded_like_the_running_one() {
    let site = Site::open(Sample::default()).await;
    let page = site.show("config --candidate a-r4").await.unwrap();
    assert_eq!(page.out, "config\n    authority\n        name lost\n");
    assert!(site.show("config --candidate none").await.is_err());
    site.close().await;
}

#[tokio::test]
async fn json_is_one_line_with_one_object_that_says_who_answered() {
    let site = Site::open(Sample::default()).await;
    for view in VIEWS {
        let page = site.show(&format!("{view} --json")).await.unwrap();
        assert_eq!(page.err, "");
        assert_eq!(page.out.matches('\n').count(), 1, "{view}: {}", page.out);
        let object: Value = serde_json::from_str(&page.out).unwrap();
        assert_eq!(object["node"], "b", "{view}");
        assert_eq!(object["router"], "branch", "{view}");
        assert_eq!(object["unix_ms"], NOW_MS, "{view}");
    }
    site.close().await;
}

/// Names and forms that programs rely on.
#[tokio::test]
async fn ha_as_json_keeps_its_names_and_rounds_nothing() {
    let site = Site::open(Sample::default()).await;
    let page = site.show("ha --json").await.unwrap();
    let ha: Value = serde_json::from_str(&page.out).unwrap();
    assert_eq!(ha["role"], "active");
    assert_eq!(ha["epoch"], "8.2");
    assert_eq!(ha["ready"], false);
    assert_eq!(ha["reasons"][0], "the peer is silent on every HA link");
    assert_eq!(ha["peer"]["last_heard_ms"], 90_030);
    assert_eq!(ha["leaders"]["control"], "b");
    assert_eq!(ha["leaders"]["state"], Value::Null);
    assert_eq!(ha["sessions"], 200);
    assert_eq!(ha["sessions_checksum"], "9f3a6c0d11e2b47c");
    assert_eq!(ha["links"][0]["rtt_us"], 112);
    let film = &ha["failovers"][0];
    assert_eq!(film["detected_unix_ns"], "1795257522030125000");
    assert_eq!(film["first_packet_unix_ns"], Value::Null);
    site.close().await;
}

/// Larger than the four megabytes that gRPC clients take unless told otherwise.
#[tokio::test]
async fn a_large_table_arrives_whole() {
    let site = Site::open(Sample {
        sessions: 30_000,
        ..Sample::default()
    })
    .await;
    let page = site.show("sessions --json --rows all").await.unwrap();
    assert!(page.out.len() > 4 << 20);
    let reply: Value = serde_json::from_str(&page.out).unwrap();
    assert_eq!(reply["sessions"].as_array().map(Vec::len), Some(30_000));
    site.close().await;
}

#[tokio::test]
async fn a_part_that_does_not_answer_is_a_command_error() {
    let broken = Unanswered::NotRunning {
        part: "control group",
    };
    let site = Site::open(Sample {
        cluster: Some(broken),
        ..Sample::default()
    })
    .await;
    let failure = site.show("cluster").await.unwrap_err();
    assert_eq!(failure.status(), EXIT_COMMAND);
    let text = failure.to_string();
    assert!(
        text.ends_with("could not answer: the control group is not running"),
        "{text}"
    );
    site.close().await;
}

/// A node that answers "no" has answered: only what is not there or too late could not.
#[tokio::test]
async fn a_refusal_is_told_from_a_node_that_could_not_answer() {
    let reason = || "there is nothing to survive".to_owned();
    let waited = std::time::Duration::from_secs(2);
    let kinds = [
        (
            Unanswered::Refused { reason: reason() },
            "refused: there is",
        ),
        (
            Unanswered::NotYet { missing: "list" },
            "could not answer: there is no list",
        ),
        (
            Unanswered::Late {
                part: "control group",
                waited,
            },
            "could not answer: the control group did not",
        ),
    ];
    for (unanswered, said) in kinds {
        let site = Site::open(Sample {
            cluster: Some(unanswered),
            ..Sample::default()
        })
        .await;
        let failure = site.show("cluster").await.unwrap_err();
        assert_eq!(failure.status(), EXIT_COMMAND);
        assert!(failure.to_string().contains(said), "{failure}");
        site.close().await;
    }
}

#[tokio::test]
async fn without_a_socket_the_node_is_not_reachable_and_the_next_step_is_said() {
    let folder = tempfile::tempdir().unwrap();
    let failure = show(&folder.path().join("none.sock"), "ha")
        .await
        .unwrap_err();
    assert_eq!(failure.status(), EXIT_NOT_REACHABLE);
    let text = failure.to_string();
    assert!(
        text.contains("none.sock: is `tandem node` running?"),
        "{text}"
    );
    // Programs get the same as an object.
    assert_eq!(failure.object()["error"]["what"], *text);
    assert_eq!(failure.object()["error"]["exit"], EXIT_NOT_REACHABLE);
}

#[tokio::test]
async fn a_socket_that_a_dead_node_left_behind_is_not_reachable() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("left.sock");
    drop(UnixListener::bind(&path).unwrap());
    let failure = show(&path, "ha").await.unwrap_err();
    assert_eq!(failure.status(), EXIT_NOT_REACHABLE);
    assert!(
        failure.to_string().contains("its node has stopped"),
        "{failure}"
    );
}

#[tokio::test]
async fn a_node_that_dies_while_it_is_asked_is_not_reachable() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("dying.sock");
    let listener = UnixListener::bind(&path).unwrap();
    let dies = async { drop(listener.accept().await.unwrap()) };
    let (answer, ()) = tokio::join!(show(&path, "ha"), dies);
    let failure = answer.unwrap_err();
    assert_eq!(failure.status(), EXIT_NOT_REACHABLE);
    assert!(failure.to_string().contains("went away"), "{failure}");
}

#[test]
fn words_that_mean_nothing_are_usage_errors() {
    for words in [
        "nothing",
        "ha --rows 0",
        "sessions --protocol x",
        "ha --watch 0",
        "ha --nodes",
    ] {
        let refused = Line::try_parse_from(format!("show {words}").split(' ')).map(drop);
        assert_eq!(refused.unwrap_err().exit_code(), 2, "{words}");
    }
}
