//! Test fixture: serves the sample node on a socket and runs commands against it.

#![expect(clippy::unwrap_used, reason = "a failed setup fails the test")]

use std::path::Path;
use std::time::Duration;

use clap::Parser;
use cli::{CliOutput, Failure, ShowCommand};
use runtime::Subsystem;

use crate::sample::SampleNode;

/// Compares the output of `show WORDS`, without its elapsed time, with a snapshot.
pub(crate) async fn assert_show_output(words: &str, name: &str) {
    let site = TestNode::open(SampleNode::default()).await;
    let page = site.show(words).await.unwrap();
    let (page, took) = page.out.rsplit_once("Completed in ").unwrap();
    assert!(took.ends_with(" seconds\n"), "{took}");
    assert_snapshot(name, page);
    site.close().await;
}

/// An API server for a sample node, listening on a socket in a temporary directory.
pub(crate) struct TestNode {
    subsystem: Subsystem,
    directory: tempfile::TempDir,
}

impl TestNode {
    pub(crate) async fn open(node: SampleNode) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut subsystem = Subsystem::default();
        ops::serve(&directory.path().join("tandem.sock"), node, &mut subsystem)
            .await
            .unwrap();
        Self {
            subsystem,
            directory,
        }
    }

    pub(crate) async fn show(&self, words: &str) -> Result<CliOutput, Failure> {
        show(&self.socket(), words).await
    }

    pub(crate) fn socket(&self) -> std::path::PathBuf {
        self.directory.path().join("tandem.sock")
    }

    pub(crate) async fn close(self) {
        self.subsystem.stop(Duration::from_secs(5)).await;
    }
}

/// Parser for the arguments of `tandem show`.
#[derive(Parser)]
pub(crate) struct ShowCommandLine {
    #[command(subcommand)]
    show: ShowCommand,
}

/// Runs `tandem show WORDS` against the node at `socket` and returns its output.
pub(crate) async fn show(socket: &Path, words: &str) -> Result<CliOutput, Failure> {
    let words = ["show"].into_iter().chain(words.split(' ')).map(Into::into);
    let socket = ["--socket".into(), socket.as_os_str().to_owned()];
    let line = ShowCommandLine::try_parse_from(words.chain(socket)).unwrap();
    cli::show(&line.show).await
}

/// Compares `text` with a snapshot in `tests/pages`. Set `TANDEM_UPDATE_MANUAL` to rewrite the snapshot.
pub(crate) fn assert_snapshot(name: &str, text: &str) {
    let path = format!("{}/tests/pages/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("TANDEM_UPDATE_MANUAL").is_some() {
        std::fs::write(&path, text).unwrap();
    }
    let expected = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        text == expected,
        "{name} is\n{text}\ninstead of\n{expected}"
    );
}
