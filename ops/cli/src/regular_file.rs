//! Reads text from regular files only. Opening a FIFO blocks until it has a writer and a device may never
//! reach EOF, so a wrong path could otherwise hang node startup or a CLI command.

use std::fs::{self, File, FileType};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt as _};
use std::path::Path;

use config::text_file::{ReadError, read_text};

use crate::failure::Failure;

/// Reads `file` as text. Fails unless it is a regular file of at most `limit` bytes.
pub fn read_regular_file(file: &Path, limit: usize) -> Result<String, ReadError> {
    let kind = fs::metadata(file)?.file_type();
    if !kind.is_file() {
        return Err(ReadError::NotAFile(describe_file_type(kind)));
    }
    read_text(File::open(file)?, limit)
}

/// Reads a configuration file as text. Indentation is removed if the text would otherwise exceed the size limit.
pub fn configuration_text(file: &Path) -> Result<String, ReadError> {
    let limit = types::MAX_CONFIGURATION_BYTES;
    let too_long = ReadError::TooLong { limit };
    let text = match read_regular_file(file, 4 * limit) {
        Ok(text) if text.len() > limit => text,
        Err(ReadError::TooLong { .. }) => return Err(too_long),
        other => return other,
    };
    let lines = text.lines().flat_map(|line| [line.trim_start(), "\n"]);
    let text: String = lines.collect();
    (text.len() <= limit).then_some(text).ok_or(too_long)
}

fn describe_file_type(kind: FileType) -> &'static str {
    if kind.is_dir() {
        "a directory"
    } else if kind.is_fifo() {
        "a pipe"
    } else if kind.is_socket() {
        "a socket"
    } else {
        "a device"
    }
}

/// Reads the configuration in `file`, and converts a JSON file to the text syntax.
pub(crate) fn read_configuration(file: &Path) -> Result<String, Failure> {
    let text = configuration_text(file).map_err(|cause| Failure::unreadable(file, cause))?;
    if !is_json(file) {
        return Ok(text);
    }
    let cannot = |why: String| {
        Failure::command(format!(
            "{} is not a valid configuration: {why}; see 'tandem configure schema'",
            file.display()
        ))
    };
    let tree = serde_json::from_str(&text).map_err(|error| cannot(error.to_string()))?;
    config::json::json_to_config_text(&tree).map_err(|error| cannot(error.to_string()))
}

pub(crate) fn is_json(file: &Path) -> bool {
    file.extension()
        .is_some_and(|extension| extension.eq_ignore_ascii_case("json"))
}

/// Creates or truncates a file. A new file is readable only by its owner.
pub(crate) fn create_private_file(file: &Path) -> std::io::Result<File> {
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(0o600);
    options.open(file)
}
