//! Preserves the process logs of a failed run for diagnosis.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::Sandbox;
use crate::process::file_tail;

/// Path prefix of the directories that keep the logs of failed runs.
const FAILED_RUN_LOG_DIR_PREFIX: &str = "/tmp/tandem-logs-";
/// The number of directory levels searched for logs: the run's directory and two below it, because a test may put its
/// members' directories in a subdirectory.
const LOG_SEARCH_DEPTH: u8 = 3;
/// Number of lines from the end of each log that a failed test prints.
const LOG_TAIL_LINES: usize = 30;

impl Sandbox {
    /// Copies every log of this run to a persistent directory and returns its path, or `None` if there are no logs.
    fn copy_logs_to_persistent_dir(&self) -> io::Result<Option<PathBuf>> {
        let mut logs = Vec::new();
        find_logs(self.directory(), LOG_SEARCH_DEPTH, &mut logs)?;
        if logs.is_empty() {
            return Ok(None);
        }
        let directory = PathBuf::from(format!("{FAILED_RUN_LOG_DIR_PREFIX}{}", self.outer_pid));
        fs::create_dir_all(&directory)?;
        for log in logs {
            let name = log.strip_prefix(self.directory()).unwrap_or(&log);
            let flat = name.to_string_lossy().replace('/', "-");
            fs::copy(&log, directory.join(flat))?;
        }
        Ok(Some(directory))
    }

    /// The last lines of each log, for the report of a failed test.
    pub(crate) fn log_tails(&self) -> String {
        let mut logs = Vec::new();
        // Best effort: the failure itself is reported in any case.
        let _unreadable = find_logs(self.directory(), LOG_SEARCH_DEPTH, &mut logs);
        logs.sort();
        let end_of =
            |log: &PathBuf| format!("\n\n{}:\n{}", log.display(), file_tail(log, LOG_TAIL_LINES));
        logs.iter().map(end_of).collect()
    }

    /// Preserves the logs after a failure and prints their location.
    pub(super) fn report_log_location(&self) {
        match self.copy_logs_to_persistent_dir() {
            Ok(Some(directory)) => eprintln!("the processes' logs are in {}", directory.display()),
            Ok(None) => {}
            Err(error) => eprintln!("the processes' logs could not be kept: {error}"),
        }
    }
}

fn find_logs(directory: &Path, depth: u8, found: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let (path, kind) = (entry.path(), entry.file_type()?);
        if kind.is_dir() && depth > 1 {
            // A node's data directory may vanish during the search; it contains no log.
            let _gone = find_logs(&path, depth - 1, found);
        } else if kind.is_file() && is_log(&path) {
            found.push(path);
        }
    }
    Ok(())
}

/// Whether `path` is a log file: `log` for a member, `*.log` for other programs.
fn is_log(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name == "log")
        || path.extension().is_some_and(|extension| extension == "log")
}
