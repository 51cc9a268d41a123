//! Persists the journal as JSON lines in arrival order, for restarts and for tools such as `jq`.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use alarms::{Entry, Journal};
use runtime::files::{self, ReadAccess};

/// The on-disk copy of a [`Journal`].
#[derive(Debug)]
pub struct JournalFile {
    path: PathBuf,
    /// The journal as last written to the file.
    written: Journal,
    /// The number of lines in the file; `None` if it may end with a partial line and must be rewritten.
    line_count: Option<usize>,
}

impl JournalFile {
    /// Loads the journal from the valid lines of the file, which need not exist.
    pub fn open(path: PathBuf) -> (Self, Journal) {
        let bytes = std::fs::read(&path).unwrap_or_default();
        let lines = || bytes.split_inclusive(|byte| *byte == b'\n');
        let mut journal = Journal::default();
        journal.merge(lines().filter_map(|line| serde_json::from_slice::<Entry>(line).ok()));
        let is_whole = bytes.last().is_none_or(|last| *last == b'\n');
        let file = Self {
            path,
            written: journal.clone(),
            line_count: is_whole.then(|| lines().count()),
        };
        (file, journal)
    }

    /// Appends the new entries of `journal` and syncs the file. Rewrites the file once it has grown to twice the
    /// journal's capacity.
    pub fn persist(&mut self, journal: &Journal) -> io::Result<()> {
        let new = journal.entries_missing_from(&self.written.version_vector(), usize::MAX);
        let lines = self.line_count.take().map(|lines| lines + new.len());
        let lines = lines.filter(|lines| *lines <= 2 * Journal::CAPACITY && self.path.exists());
        if lines.is_some() && new.is_empty() {
            self.line_count = lines;
            return Ok(());
        }
        let _pending = files::PendingWrite::begin(&self.path);
        if lines.is_some() {
            let mut file = File::options().append(true).open(&self.path)?;
            file.write_all(&to_json_lines(new.iter())?)?;
            file.sync_data()?;
        } else {
            replace_file(&self.path, &to_json_lines(journal.entries())?)?;
        }
        self.line_count = lines.or_else(|| Some(journal.entries().count()));
        self.written = journal.clone();
        Ok(())
    }
}

fn to_json_lines<'a>(entries: impl Iterator<Item = &'a Entry>) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    for entry in entries {
        serde_json::to_writer(&mut text, entry)?;
        text.push(b'\n');
    }
    Ok(text)
}

pub(crate) fn replace_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    Ok(files::replace(path, bytes, ReadAccess::Owner)?)
}

#[cfg(test)]
mod tests {
    use alarms::{Author, EventNote, Topic};

    use super::*;

    #[test]
    fn truncated_journal_line_loses_only_its_own_entry() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("journal.jsonl");
        let live = |life, message: &str| {
            let (mut file, mut journal) = JournalFile::open(path.clone());
            for _ in 0..2 {
                let author = Author {
                    node: "a".into(),
                    life,
                };
                journal.write(
                    &author,
                    alarms::SequenceParity::Odd,
                    0,
                    EventNote::new(Topic::System, message).into(),
                );
                file.persist(&journal).unwrap();
            }
            journal
        };
        live(1, "first");
        let bytes = std::fs::read(&path).unwrap();
        std::fs::write(&path, &bytes[..bytes.len() - 9]).unwrap();
        let journal = live(2, "second");
        assert_eq!(journal.entries().count(), 3);
        assert_eq!(JournalFile::open(path).1, journal);
    }
}
