//! `tandem cluster …` against a node over a real socket.

#![expect(clippy::unwrap_used, reason = "a failed setup should fail the test")]

use std::time::Duration;

use crate::sample::SampleNode;
use clap::Parser;
use cli::{CliOutput, ClusterCommand, EXIT_FAILED, Failure, MembersAction};
use runtime::Subsystem;
use serde_json::Value;

#[tokio::test]
async fn join_token_is_shown_with_member_kind_and_expiry() {
    let page = run_cluster_command("token --kind witness --ttl 15m")
        .await
        .unwrap();
    assert!(
        page.out.contains(
            "Single-use join token for a witness, valid until Sat 2026-11-21 10:55:12 UTC:\n\n\
             tandem1example\n"
        ),
        "{}",
        page.out
    );
    let page = run_cluster_command("token --json").await.unwrap();
    let reply: Value = serde_json::from_str(&page.out).unwrap();
    assert_eq!(
        (&reply["token"], &reply["kind"]),
        (&"tandem1example".into(), &"node".into())
    );
    assert!(reply["name"].is_null());
}

#[tokio::test]
async fn tokens_are_revoked_by_their_ids_or_all_at_once() {
    for words in ["revoke 5a5a5a5a5a5a", "revoke --all"] {
        let page = run_cluster_command(words).await.unwrap();
        assert!(
            page.out.contains("Token 5a5a5a5a5a5a is revoked"),
            "{}",
            page.out
        );
    }
    let unknown = run_cluster_command("revoke 5a5a").await.unwrap_err();
    assert!(unknown.to_string().contains("no open token 5a5a"));
    let neither = ClusterCommandLine::try_parse_from(["cluster", "revoke"]).unwrap_err();
    assert!(neither.to_string().contains("<ID>"), "{neither}");
}

#[tokio::test]
async fn replacement_token_names_the_replaced_member() {
    let page = run_cluster_command("replace a").await.unwrap();
    assert!(page.out.contains("to replace a"), "{}", page.out);
}

#[tokio::test]
async fn rejected_member_removal_reports_the_node_message_and_exit_status() {
    let failure = run_cluster_command("remove b").await.unwrap_err();
    assert_eq!(failure.exit_status(), EXIT_FAILED);
    assert!(failure.to_string().ends_with("remove it on another node"));
    let failure = run_cluster_command("remove a").await.unwrap_err();
    assert_eq!(failure.exit_status(), cli::EXIT_NEEDS_FORCE);
    assert!(failure.to_string().contains("add --force"), "{failure}");
    assert!(run_cluster_command("remove a --force").await.is_ok());
    let page = run_cluster_command("remove w").await.unwrap();
    assert!(page.out.contains("Member 3 w is removed"), "{}", page.out);
}

#[tokio::test]
async fn cluster_status_lists_members_with_status_and_certificate_expiry() {
    let page = run_cluster_command("status").await.unwrap();
    for words in [
        "Cluster west-4f2a9c",
        "5a5a5a5a5a5a",
        "to replace b",
        "voter (leader)",
        "leaving",
        "198.18.0.3:7400",
        "2026-11-21",
    ] {
        assert!(page.out.contains(words), "{words}: {}", page.out);
    }
    let page = run_cluster_command("status --json").await.unwrap();
    let reply: Value = serde_json::from_str(&page.out).unwrap();
    assert_eq!(reply["members"].as_array().unwrap().len(), 3);
    assert!(reply["members"][1]["heard_ms"].is_null());
}

#[tokio::test]
async fn certificate_rotation_reports_the_new_expiry() {
    let page = run_cluster_command("rotate").await.unwrap();
    assert!(
        page.out.contains("Valid until Sat 2026-11-21"),
        "{}",
        page.out
    );
}

#[test]
fn usage_errors_of_init_join_and_token_name_the_expected_argument() {
    let missing = |words: &str| {
        ClusterCommandLine::try_parse_from(words.split(' '))
            .unwrap_err()
            .to_string()
    };
    assert!(missing("cluster init --cluster west").contains("--address"));
    assert!(missing("cluster join --address 198.18.0.2:7400").contains("--token"));
    assert!(missing("cluster token --ttl 1y").contains("15m"));
}

#[tokio::test]
async fn upgrade_status_shows_each_member_and_the_next_step() {
    let page = run_cluster_command("upgrade status").await.unwrap().out;
    for text in [
        "Cluster version 13",
        "13 to 14",
        "no answer",
        "version 14: start member b",
    ] {
        assert!(page.contains(text), "{page}");
    }
    let refused = run_cluster_command("upgrade finalize")
        .await
        .unwrap_err()
        .to_string();
    assert!(refused.contains("member b does not answer"), "{refused}");
}

#[derive(Debug, Parser)]
struct ClusterCommandLine {
    #[command(subcommand)]
    command: ClusterCommand,
}

async fn run_cluster_command(words: &str) -> Result<CliOutput, Failure> {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("tandem.sock");
    let mut subsystem = Subsystem::default();
    ops::serve(&socket, SampleNode::default(), &mut subsystem)
        .await
        .unwrap();
    let line = format!("cluster {words} --socket {}", socket.display());
    let action = match ClusterCommandLine::parse_from(line.split(' ')).command {
        ClusterCommand::Token(args) => MembersAction::Token(args),
        ClusterCommand::Revoke(args) => MembersAction::Revoke(args),
        ClusterCommand::Remove(args) => MembersAction::Remove(args),
        ClusterCommand::Replace(args) => MembersAction::Replace(args),
        ClusterCommand::Rotate(options) => MembersAction::Rotate(options),
        ClusterCommand::Status(options) => MembersAction::Status(options),
        ClusterCommand::SetAddress(args) => MembersAction::SetAddress(args),
        ClusterCommand::Reboot(args) => MembersAction::Reboot(args),
        ClusterCommand::Upgrade(command) => MembersAction::Upgrade(command),
        ClusterCommand::Init(_) | ClusterCommand::Join(_) => {
            unreachable!("init and join do not call a node")
        }
    };
    let page = cli::call_members_api(&action).await;
    subsystem.stop(Duration::from_secs(5)).await;
    page
}
