//! Test fixture: serves the sample node on a socket and runs commands against it.

#![expect(clippy::unwrap_used, reason = "a failed setup fails the test")]

use std::path::Path;
use std::time::Duration;

use clap::Parser;
use cli::{Failure, Page, ShowCommand};
use runtime::Subsystem;

use crate::sample::Sample;

/// Compares the output of `show WORDS`, without its elapsed time, with a snapshot.
pub(crate) async fn assert_page(words: &str, name: &str) {
    let site = Site::open(Sample::default()).await;
    let page = site.show(words).await.unwrap();
    let (page, took) = page.out.rsplit_once("Completed in ").unwrap();
    assert!(took.ends_with(" seconds\n"), "{took}");
    assert_file(name, page);
    site.close().await;
}

/// A node that answers at a socket of its own.
pub(crate) struct Site {
    parts: Subsystem,
    folder: tempfile::TempDir,
}

impl Site {
    pub(crate) async fn open(node: Sample) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut parts = Subsystem::default();
        ops::serve(&folder.path().join("tandem.sock"), node, &mut parts)
            .await
            .unwrap();
        Self { parts, folder }
    }

    pub(crate) async fn show(&self, words: &str) -> Result<Page, Failure> {
        show(&self.socket(), words).await
    }

    pub(crate) fn socket(&self) -> std::path::PathBuf {
        self.folder.path().join("tandem.sock")
    }

    pub(crate) async fn close(self) {
        self.parts.stop(Duration::from_secs(5)).await;
    }
}

/// The words after `tandem`.
#[derive(Parser)]
pub(crate) struct Line {
    #[command(subcommand)]
    show: ShowCommand,
}

/// What `tandem show` prints of the node at `socket`.
pub(crate) async fn show(socket: &Path, words: &str) -> Result<Page, Failure> {
    let words = ["show"].into_iter().chain(words.split(' ')).map(Into::into);
    let socket = ["--socket".into(), socket.as_os_str().to_owned()];
    let line = Line::try_parse_from(words.chain(socket)).unwrap();
    cli::show(&line.show).await
}

/// Compares `text` with a snapshot in `tests/pages`. Set `TANDEM_UPDATE_MANUAL` to rewrite the snapshot.
pub(crate) fn assert_file(name: &str, text: &str) {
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
