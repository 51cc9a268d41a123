//! Reads and atomically replaces files with restricted permissions.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// File mode: readable and writable by the owner only.
const PRIVATE_FILE_MODE: u32 = 0o600;
const PRIVATE_DIRECTORY_MODE: u32 = 0o700;
/// File mode: readable by all users.
const PUBLIC_FILE_MODE: u32 = 0o644;
/// Maximum size of a file to read. No key, certificate or member list is larger.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// The read permission of a new file.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Readers {
    /// Only the owner can read the file (mode 0600).
    Owner,
    /// All users can read the file (mode 0644).
    Everybody,
}

/// A failed file operation, with its path and cause.
#[derive(Debug, thiserror::Error)]
#[error("cannot {what} {}", path.display())]
pub struct FileError {
    /// The operation that failed, such as "read" or "write".
    pub what: &'static str,
    /// The path of the file or directory.
    pub path: PathBuf,
    /// The underlying I/O error.
    #[source]
    pub source: io::Error,
}

/// Creates a directory and its missing parents, accessible only to the owner.
pub fn create_private_directory(directory: &Path) -> Result<(), FileError> {
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(PRIVATE_DIRECTORY_MODE)
        .create(directory)
        .map_err(file_error("create the directory", directory))
}

/// Atomically replaces `path` with `content`. A reader sees the whole old or the whole new file, also after a power
/// loss. The new file has its final permissions from its creation.
pub fn replace(path: &Path, content: &str, readers: Readers) -> Result<(), FileError> {
    let beside = temp_path(path);
    remove_if_exists(&beside)?;
    write_new(&beside, content, readers).inspect_err(|_| {
        // Remove the partial file: the disk may be full.
        let _left = std::fs::remove_file(&beside);
    })?;
    std::fs::rename(&beside, path).map_err(file_error("replace", path))?;
    let directory = match path.parent() {
        Some(directory) if !directory.as_os_str().is_empty() => directory,
        Some(_) | None => Path::new("."),
    };
    File::open(directory)
        .and_then(|directory| directory.sync_all())
        .map_err(file_error("sync", directory))
}

/// Checks that a file of `bytes` bytes could be written to `path`, without changing `path`. Call this before requesting
/// data that must be stored.
pub fn check_writable(path: &Path, bytes: usize) -> Result<(), FileError> {
    let test_file = temp_path(path);
    remove_if_exists(&test_file)?;
    let written = write_new(&test_file, &" ".repeat(bytes), Readers::Owner);
    let cleared = remove_if_exists(&test_file);
    written.and(cleared)
}

/// Removes a temporary file, such as one left by an interrupted write. A missing file is not an error.
fn remove_if_exists(beside: &Path) -> Result<(), FileError> {
    match std::fs::remove_file(beside) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(file_error("remove", beside)(error))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Writes `content` to a new file at `path`. Fails if the file exists.
pub fn create(path: &Path, content: &str, readers: Readers) -> Result<(), FileError> {
    if path.exists() {
        return Err(file_error("create", path)(
            io::ErrorKind::AlreadyExists.into(),
        ));
    }
    replace(path, content, readers)
}

/// Reads a whole regular file as UTF-8 text.
pub fn read(path: &Path) -> Result<String, FileError> {
    let text = |bytes| String::from_utf8(bytes).map_err(|_| io::ErrorKind::InvalidData.into());
    bytes(path).and_then(text).map_err(file_error("read", path))
}

/// Reads a whole regular file. Pipes and devices are refused without being opened, because reading them may never
/// finish.
pub fn bytes(path: &Path) -> io::Result<Vec<u8>> {
    let found = std::fs::metadata(path)?;
    if found.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    if !found.is_file() {
        return Err(io::Error::other(
            "it is a pipe or a device, not a regular file",
        ));
    }
    if found.len() > MAX_FILE_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    std::fs::read(path)
}

fn write_new(path: &Path, content: &str, readers: Readers) -> Result<(), FileError> {
    let mode = match readers {
        Readers::Owner => PRIVATE_FILE_MODE,
        Readers::Everybody => PUBLIC_FILE_MODE,
    };
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path)
        .and_then(|mut file| {
            file.write_all(content.as_bytes())?;
            file.sync_all()
        })
        .map_err(file_error("write", path))
}

/// The temporary path, with the suffix `.new`, that is written and then renamed to `path`.
fn temp_path(path: &Path) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    path.with_file_name(name)
}

fn file_error(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> FileError {
    let path = path.to_owned();
    move |source| FileError { what, path, source }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn mode(path: &Path) -> u32 {
        std::fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn reading_a_directory_device_or_oversized_file_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let why = |path: &Path| bytes(path).unwrap_err();
        assert_eq!(why(directory.path()).kind(), io::ErrorKind::IsADirectory);
        let device = Path::new("/dev/zero");
        assert!(why(device).to_string().contains("not a regular file"));
        let large = directory.path().join("large");
        File::create(&large)
            .unwrap()
            .set_len(MAX_FILE_BYTES + 1)
            .unwrap();
        assert_eq!(why(&large).kind(), io::ErrorKind::FileTooLarge);
        std::fs::write(&large, [0xff]).unwrap();
        assert_eq!(bytes(&large).unwrap(), [0xff]);
        let refused = read(&large).unwrap_err();
        assert_eq!(refused.source.kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn secret_file_is_owner_only_even_when_it_replaces_a_public_file() {
        let directory = tempfile::tempdir().unwrap();
        let keys = directory.path().join("identity");
        create_private_directory(&keys).unwrap();
        assert_eq!(mode(&keys), 0o700);
        let path = keys.join("member.pem");
        std::fs::write(&path, "for all to see").unwrap();
        // Simulate a crash between the write and the rename.
        std::fs::write(keys.join("member.pem.new"), "half").unwrap();

        replace(&path, "secret", Readers::Owner).unwrap();

        assert_eq!(read(&path).unwrap(), "secret");
        assert_eq!(mode(&path), 0o600);
        assert!(!keys.join("member.pem.new").exists());
    }

    #[test]
    fn create_refuses_to_overwrite_an_existing_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.toml");
        create(&path, "one", Readers::Everybody).unwrap();
        let refused = create(&path, "two", Readers::Everybody).unwrap_err();
        assert_eq!(refused.source.kind(), io::ErrorKind::AlreadyExists);
        assert!(refused.to_string().contains("node.toml"));
        assert_eq!(read(&path).unwrap(), "one");
    }

    #[test]
    fn error_for_a_missing_file_includes_its_path() {
        let refused = read(Path::new("/nowhere/at/all")).unwrap_err();
        assert_eq!(refused.to_string(), "cannot read /nowhere/at/all");
    }
}
