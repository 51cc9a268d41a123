//! `tandem request …` against a node over a real socket.

#![expect(clippy::unwrap_used, reason = "a failed setup should fail the test")]

use std::time::Duration;

use crate::sample::SampleNode;
use clap::{CommandFactory as _, Parser};
use cli::{CliOutput, EXIT_FAILED, EXIT_NEEDS_FORCE, Failure, RequestCommand};
use runtime::Subsystem;
use serde_json::Value;

#[tokio::test]
async fn force_quorum_with_reachable_peer_needs_force_and_names_the_link() {
    let failure = run_request_command("cluster survive").await.unwrap_err();
    assert_eq!(failure.exit_status(), EXIT_NEEDS_FORCE);
    let text = failure.to_string();
    assert!(
        text.ends_with("the peer is heard on ha0. To override, add --force"),
        "{text}"
    );
}

#[tokio::test]
async fn force_quorum_reports_the_new_cluster_generation() {
    let page = run_request_command("cluster survive --force")
        .await
        .unwrap();
    assert!(
        page.out
            .contains("Generation 3 of the control group was started by b with configuration 3.\n"),
        "{}",
        page.out
    );
    let page = run_request_command("cluster survive --force --json")
        .await
        .unwrap();
    let reply: Value = serde_json::from_str(&page.out).unwrap();
    assert_eq!(
        (&reply["generation"], &reply["founder"]),
        (&3.into(), &"b".into())
    );
    assert_eq!(reply["node"], "b");
}

#[tokio::test]
async fn switchover_reports_the_active_node_and_takeover_time() {
    let page = run_request_command("ha switchover --force").await.unwrap();
    let expected = "Node a is active: it took over 312 us after node b released the active role, with 2 sessions.\n\
                Node b kept forwarding during the switchover.\n\
                Failed check: witness w is not heard. Next: start it.\n";
    assert!(page.out.ends_with(expected), "{}", page.out);
    let page = run_request_command("ha switchover --dry-run")
        .await
        .unwrap();
    let expected = "Node a could take over now, with 2 sessions. Nothing was done.\n";
    assert!(page.out.contains(expected), "{}", page.out);
    let failure = run_request_command("ha switchover").await.unwrap_err();
    assert_eq!(failure.exit_status(), EXIT_NEEDS_FORCE);
}

#[tokio::test]
async fn maintenance_reports_its_deadline_and_the_node_that_took_over() {
    let failure = run_request_command("ha maintenance").await.unwrap_err();
    assert_eq!(failure.exit_status(), EXIT_NEEDS_FORCE);
    let page = run_request_command("ha maintenance --for 90m --why fan --force")
        .await
        .unwrap();
    let expected = "Node b is in maintenance until 1970-01-01 01:30:00 UTC at the latest.\n\
                Node a took over after 312 us; forwarding was not interrupted.\n\
                Run 'tandem request ha maintenance --end' when the work is done.\n";
    assert!(page.out.ends_with(expected), "{}", page.out);
    let page = run_request_command("ha maintenance --end").await.unwrap();
    let expected = "Node b has left maintenance.\n";
    assert!(page.out.ends_with(expected), "{}", page.out);
}

#[tokio::test]
async fn drill_reports_takeover_and_failback_times() {
    let page = run_request_command("ha drill").await.unwrap();
    let expected = "Node a was active for 10.4 s, and node b is active again.\n\
                Takeover took 0.312 ms; failback took 1.004 ms.\n\
                Loss was not measured: at least 50 packets per second are required.\n\
                Sessions: 2 before, 3 now.\n";
    assert!(page.out.ends_with(expected), "{}", page.out);
    let page = run_request_command("ha drill --kind node").await.unwrap();
    let expected = "Node b simulated a failure, and node a took over after 0.312 ms: this is the expected outage if its process hangs.\n\
                Forwarding was not interrupted. Node a was active for 10.4 s; failback took 1.004 ms.\n\
                Loss was not measured: at least 50 packets per second are required.\n\
                Sessions: 2 before, 3 now.\n";
    assert!(page.out.ends_with(expected), "{}", page.out);
}

#[tokio::test]
async fn rejected_request_is_a_command_error_with_the_node_message() {
    let failure = run_request_command("cluster thaw").await.unwrap_err();
    assert_eq!(failure.exit_status(), EXIT_FAILED);
    assert!(failure.to_string().ends_with("this node has not frozen"));
}

#[tokio::test]
async fn drop_candidate_deletes_superseded_configs_by_name() {
    let page = run_request_command("cluster drop-candidate a-r4")
        .await
        .unwrap();
    assert!(page.out.ends_with("Candidate a-r4 is deleted.\n"));
    let page = run_request_command("cluster drop-candidate a-r5 a-r6")
        .await
        .unwrap();
    let both = "Candidate a-r5 is deleted.\nCandidate a-r6 is deleted.\n";
    assert!(page.out.ends_with(both));
}

#[test]
fn old_command_names_and_their_abbreviations_still_parse() {
    let parse = |word: &str| {
        let line = RequestCommandLine::try_parse_from(["request", "cluster", word]).unwrap();
        format!("{:?}", line.request)
    };
    for (name, old, prefix) in [
        ("force-quorum", "survive", "surv"),
        ("unfreeze", "thaw", "th"),
    ] {
        assert_eq!(parse(name), parse(old));
        for word in [name, old, prefix] {
            let words = ["cluster", word].map(str::to_owned);
            assert_eq!(
                cli::add_option_dashes(&RequestCommandLine::command(), &words),
                ["cluster", name]
            );
        }
    }
}

#[derive(Parser)]
struct RequestCommandLine {
    #[command(subcommand)]
    request: RequestCommand,
}

async fn run_request_command(words: &str) -> Result<CliOutput, Failure> {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("tandem.sock");
    let mut parts = Subsystem::default();
    ops::serve(&socket, SampleNode::default(), &mut parts)
        .await
        .unwrap();
    let words = ["request"]
        .into_iter()
        .chain(words.split(' '))
        .map(Into::into);
    let socket = ["--socket".into(), socket.as_os_str().to_owned()];
    let line = RequestCommandLine::try_parse_from(words.chain(socket)).unwrap();
    let result = cli::request(&line.request).await;
    parts.stop(Duration::from_secs(5)).await;
    result
}
