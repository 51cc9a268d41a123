//! `tandem configure commit` against a node over a real socket.

#![expect(clippy::unwrap_used, reason = "a failed setup should fail the test")]

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::sample::SampleNode;
use clap::Parser;
use cli::{
    CommandResult, ConfigureCommand, EXIT_FAILED, EXIT_NOT_REACHABLE, EXIT_OUTCOME_UNKNOWN,
    EXIT_STALE_BASE_REVISION, Failure,
};
use config::text_file::ReadError;
use runtime::Subsystem;
use serde_json::Value;
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixListener;

#[tokio::test]
async fn commit_reports_its_revision_and_whether_the_node_applied_it() {
    let done = commit_to_sample_node(&example_config(), "--base 3")
        .await
        .unwrap();
    assert_eq!(done.exit, 0);
    assert!(
        done.output.out.ends_with(
            "Configuration 4 is committed, based on 3.\nNode b has applied it.\nTakes effect when node b \
             restarts: VRRP is another.\n"
        ),
        "{}",
        done.output.out
    );
    let other = example_config().replace("vrid  10", "vrid  11");
    let done = commit_to_sample_node(&other, "--base 3").await.unwrap();
    assert!(
        done.output.out.contains("Node b has not applied it yet"),
        "{}",
        done.output.out
    );
}

#[tokio::test]
async fn commit_without_base_uses_and_reports_the_latest_revision() {
    let done = commit_to_sample_node(&example_config(), "").await.unwrap();
    assert!(
        done.output
            .out
            .ends_with("using revision 3, the latest known to node b.\n"),
        "{}",
        done.output.out
    );
    let done = commit_to_sample_node(&example_config(), "--json")
        .await
        .unwrap();
    let reply: Value = serde_json::from_str(&done.output.out).unwrap();
    assert_eq!(
        (&reply["outcome"], &reply["revision"], &reply["base"]),
        (&"committed".into(), &4.into(), &3.into())
    );
    assert_eq!(
        (&reply["node"], done.output.err.as_str()),
        (&"b".into(), "")
    );
}

#[tokio::test]
async fn commit_with_stale_base_lists_the_later_commits() {
    let done = commit_to_sample_node(&example_config(), "--base 1")
        .await
        .unwrap();
    assert_eq!(
        (done.exit, done.output.out.as_str()),
        (EXIT_STALE_BASE_REVISION, "")
    );
    for words in [
        "its base revision is 1, but the cluster is at 3",
        "commit with --base 3",
        "uid 1000",
        "Sat 2026-11-21",
    ] {
        assert!(
            done.output.err.contains(words),
            "{words}: {}",
            done.output.err
        );
    }
    let done = commit_to_sample_node(&example_config(), "--base 1 --json")
        .await
        .unwrap();
    let object: Value = serde_json::from_str(&done.output.out).unwrap();
    assert_eq!(object["error"]["exit"], EXIT_STALE_BASE_REVISION);
    assert_eq!(
        (&object["outcome"], &object["revision"]),
        (&"stale".into(), &3.into())
    );
    assert_eq!(object["since"][1]["revision"], 3);

    let done = commit_to_sample_node(&example_config(), "--base 0")
        .await
        .unwrap();
    assert!(
        done.output.err.contains("1 earlier commits"),
        "{}",
        done.output.err
    );
    let done = commit_to_sample_node(&example_config(), "--base 7")
        .await
        .unwrap();
    assert!(
        done.output.err.contains("There is no configuration 7 yet"),
        "{}",
        done.output.err
    );
}

#[tokio::test]
async fn commit_with_unknown_outcome_names_the_command_to_check() {
    let failure = commit_to_sample_node(&example_config(), "--base 99")
        .await
        .unwrap_err();
    assert_eq!(failure.exit_status(), EXIT_OUTCOME_UNKNOWN);
    let text = failure.to_string();
    assert!(
        text.contains("did not answer within 5s") && text.contains("Check `tandem show config`"),
        "{text}"
    );
    assert_eq!(failure.to_json()["error"]["exit"], EXIT_OUTCOME_UNKNOWN);
}

#[tokio::test]
async fn rejected_commit_is_a_command_error_with_the_node_message() {
    let failure = commit_to_sample_node(&example_config(), "--base 98")
        .await
        .unwrap_err();
    assert_eq!(failure.exit_status(), EXIT_FAILED);
    assert!(failure.to_string().ends_with("nothing was changed"));
}

/// Checks that `commit` rejects a FIFO and a device file, either of which could block a read forever.
#[test]
fn commit_rejects_fifo_and_device_without_blocking() {
    let directory = tempfile::tempdir().unwrap();
    let pipe = directory.path().join("pipe");
    nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    for (file, what) in [(pipe, "a pipe"), (PathBuf::from("/dev/zero"), "a device")] {
        let (sender, answer) = std::sync::mpsc::sync_channel(1);
        let command = commit_command(&file, &directory.path().join("none.sock"), "");
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().build();
            sender.send(runtime.unwrap().block_on(cli::configure(&command)))
        });
        let answer = answer.recv_timeout(Duration::from_secs(10));
        let failure = answer.unwrap().unwrap_err();
        assert_eq!(failure.exit_status(), EXIT_FAILED);
        let text = failure.to_string();
        assert!(
            text.contains(&format!("it is {what}, not a file")),
            "{text}"
        );
    }
}

#[tokio::test]
async fn invalid_file_is_not_sent_to_the_node() {
    let text = example_config().replace("vrid  10", "vrid  256");
    let directory = tempfile::tempdir().unwrap();
    // No server listens here, so an attempt to send the file would give a different error.
    let nowhere = directory.path().join("none.sock");
    let done = commit_to(&nowhere, &text, "").await.unwrap();
    assert_eq!((done.exit, done.output.out.as_str()), (EXIT_FAILED, ""));
    for words in ["   value:  256\n", "nothing was sent"] {
        assert!(
            done.output.err.contains(words),
            "{words}: {}",
            done.output.err
        );
    }
    let done = commit_to(&nowhere, &text, "--json").await.unwrap();
    let object: Value = serde_json::from_str(&done.output.out).unwrap();
    assert_eq!(object["error"]["exit"], EXIT_FAILED);
    assert_eq!(
        (&object["valid"], &object["problems"][0]["value"]),
        (&false.into(), &"256".into())
    );

    let failure = commit_to(&nowhere, &example_config(), "")
        .await
        .unwrap_err();
    assert_eq!(failure.exit_status(), EXIT_NOT_REACHABLE);
}

#[tokio::test]
async fn a_file_that_cannot_be_read_or_is_too_long_is_not_sent() {
    let directory = tempfile::tempdir().unwrap();
    let nowhere = directory.path().join("none.sock");
    let long = "#".repeat(types::MAX_CONFIGURATION_BYTES + 1);
    let failure = commit_to(&nowhere, &long, "").await.unwrap_err();
    assert_eq!(failure.exit_status(), EXIT_FAILED);
    assert!(
        matches!(&failure, Failure::Unreadable { cause, .. } if matches!(cause, ReadError::TooLong { .. })),
        "{failure}"
    );
    let command = commit_command(Path::new("/nonexistent/site.conf"), &nowhere, "");
    let failure = cli::configure(&command).await.unwrap_err();
    assert_eq!(failure.exit_status(), EXIT_FAILED);
    assert!(failure.to_string().contains("/nonexistent/site.conf"));
}

/// Checks that the outcome is reported as unknown if the node closes the connection while it receives the file.
#[tokio::test]
async fn connection_loss_during_commit_gives_unknown_outcome() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("dying.sock");
    let listener = UnixListener::bind(&path).unwrap();
    let dies = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        // Read more bytes than the request's framing, so that part of the text has arrived.
        let mut received = vec![0; example_config().len()];
        stream.read_exact(&mut received).await.unwrap();
    };
    let text = example_config();
    let (answer, ()) = tokio::join!(commit_to(&path, &text, ""), dies);
    let failure = answer.unwrap_err();
    assert_eq!(failure.exit_status(), EXIT_OUTCOME_UNKNOWN);
    assert!(
        failure
            .to_string()
            .contains("closed the connection before replying"),
        "{failure}"
    );
}

#[test]
fn invalid_commit_arguments_are_usage_errors() {
    for words in [
        "commit",
        "commit a b",
        "commit a --base x",
        "commit a --base -1",
    ] {
        let refused =
            ConfigureCommandLine::try_parse_from(format!("configure {words}").split(' ')).map(drop);
        assert_eq!(refused.unwrap_err().exit_code(), 2, "{words}");
    }
}

#[derive(Debug, Parser)]
struct ConfigureCommandLine {
    #[command(subcommand)]
    command: ConfigureCommand,
}

/// The text of the example configuration `site.conf`.
fn example_config() -> String {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../proto/config/examples/site.conf");
    std::fs::read_to_string(file).unwrap()
}

async fn commit_to_sample_node(text: &str, words: &str) -> Result<CommandResult, Failure> {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("tandem.sock");
    let mut parts = Subsystem::default();
    ops::serve(&socket, SampleNode::default(), &mut parts)
        .await
        .unwrap();
    let done = commit_to(&socket, text, words).await;
    parts.stop(Duration::from_secs(5)).await;
    done
}

async fn commit_to(socket: &Path, text: &str, words: &str) -> Result<CommandResult, Failure> {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("site.conf");
    std::fs::write(&file, text).unwrap();
    cli::configure(&commit_command(&file, socket, words)).await
}

fn commit_command(file: &Path, socket: &Path, words: &str) -> ConfigureCommand {
    let line = format!(
        "configure commit {} --socket {} {words}",
        file.display(),
        socket.display()
    );
    ConfigureCommandLine::parse_from(line.split_whitespace()).command
}
