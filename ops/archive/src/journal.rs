//! Persists the journal as JSON lines in arrival order, for restarts and for tools such as `jq`.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use alarms::{Entry, Journal};

/// The on-disk copy of a [`Journal`].
#[derive(Debug)]
pub struct JournalFile {
    path: PathBuf,
    /// The journal as the file has it.
    written: Journal,
    /// `None` when the file may end in the middle of one, and has to be written anew.
    lines: Option<usize>,
}

impl JournalFile {
    /// Reads the lines that make sense; there need be no file.
    pub fn open(path: PathBuf) -> (Self, Journal) {
        let bytes = std::fs::read(&path).unwrap_or_default();
        let lines = || bytes.split_inclusive(|byte| *byte == b'\n');
        let mut journal = Journal::default();
        journal.merge(lines().filter_map(|line| serde_json::from_slice::<Entry>(line).ok()));
        let is_whole = bytes.last().is_none_or(|last| *last == b'\n');
        let lines = is_whole.then(|| lines().count());
        (
            Self {
                path,
                written: journal.clone(),
                lines,
            },
            journal,
        )
    }

    /// Appends what is new in `journal`, and waits for the disk. A file that has grown to twice what a journal holds begins anew.
    pub fn keep(&mut self, journal: &Journal) -> io::Result<()> {
        let new = journal.beyond(&self.written.knowledge(), usize::MAX);
        let lines = self.lines.take().map(|lines| lines + new.len());
        let lines = lines.filter(|lines| *lines <= 2 * Journal::CAPACITY && self.path.exists());
        if lines.is_some() {
            let mut file = File::options().append(true).open(&self.path)?;
            file.write_all(&text(new.iter())?)?;
            file.sync_data()?;
        } else {
            replace(&self.path, &text(journal.entries())?)?;
        }
        self.lines = lines.or_else(|| Some(journal.entries().count()));
        self.written = journal.clone();
        Ok(())
    }
}

fn text<'a>(entries: impl Iterator<Item = &'a Entry>) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    for entry in entries {
        serde_json::to_writer(&mut text, entry)?;
        text.push(b'\n');
    }
    Ok(text)
}

/// Puts `bytes` in the place of the file at `path`, all of them or none.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    let beside = path.with_extension("new");
    let mut file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&beside)?;
    let written = file.write_all(bytes).and_then(|()| file.sync_data());
    let done = written.and_then(|()| std::fs::rename(&beside, path));
    if done.is_err() {
        let _or_overwritten_next_time = std::fs::remove_file(&beside);
    }
    done
}

#[cfg(test)]
mod tests {
    use alarms::{Author, Note, Topic};

    use super::*;

    #[test]
    fn a_line_that_was_cut_off_costs_itself_and_no_other() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("journal.jsonl");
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
                    Note::new(Topic::System, message).into(),
                );
                file.keep(&journal).unwrap();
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
