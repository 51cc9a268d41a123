//! Reads and atomically replaces files with restricted permissions.

mod pending;

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

pub use self::pending::{HUNG_WRITE_TIME, PendingWrite, hung_write, write_unless_hung};

/// Maximum size of a file to read. No key, certificate or member list is larger.
const MAX_READ_FILE_BYTES: u64 = 1 << 20;

/// The read permission of a new file.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ReadAccess {
    /// Only the owner can read the file (mode 0600).
    Owner,
    /// All users can read the file (mode 0644).
    Everybody,
}

/// A failed file operation, with its path and cause.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {}", path.display())]
pub struct FileError {
    /// The operation that failed, such as "read" or "write".
    pub operation: &'static str,
    /// The path of the file or directory.
    pub path: PathBuf,
    /// The underlying I/O error.
    #[source]
    pub source: io::Error,
}

impl From<FileError> for io::Error {
    fn from(error: FileError) -> Self {
        error.source
    }
}

/// Creates a directory and its missing parents, accessible only to the owner.
pub fn create_private_directory(directory: &Path) -> Result<(), FileError> {
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
        .map_err(file_error("create the directory", directory))
}

/// Atomically replaces `path` with `content`. A reader sees the whole old or the whole new file, also after a power
/// loss. The new file has its final permissions from its creation.
pub fn replace(
    path: &Path,
    content: &(impl AsRef<[u8]> + ?Sized),
    readers: ReadAccess,
) -> Result<(), FileError> {
    let temporary = temp_path(path);
    recreate_and_sync(&temporary, readers, |file| file.write_all(content.as_ref()))
        .and_then(|()| rename(&temporary, path))
        // The disk may be full.
        .inspect_err(|_| drop(remove_if_exists(&temporary)))
}

/// Like [`replace`], for a caller that a service depends on: it gives up on a hung disk. See [`write_unless_hung`].
pub fn replace_unless_hung(
    path: &Path,
    content: &str,
    readers: ReadAccess,
) -> Result<(), FileError> {
    let (owned_path, content) = (path.to_owned(), content.to_owned());
    change_unless_hung(path, move || replace(&owned_path, &content, readers))
}

/// Removes any file at `path`, and creates, writes and syncs a new one, as the first step of [`replace`]. A partial
/// file stays after an error.
pub fn recreate_and_sync(
    path: &Path,
    readers: ReadAccess,
    write: impl FnOnce(&mut File) -> io::Result<()>,
) -> Result<(), FileError> {
    let _pending = PendingWrite::begin(path);
    remove_if_exists(path)?;
    let mode = match readers {
        ReadAccess::Owner => 0o600,
        ReadAccess::Everybody => 0o644,
    };
    let mut options = File::options();
    let created = options.write(true).create_new(true).mode(mode).open(path);
    created
        .and_then(|mut file| write(&mut file).and_then(|()| file.sync_all()))
        .map_err(file_error("write", path))
}

/// Renames `temporary` to `path` and syncs the directory of `path`, as the second step of [`replace`].
pub fn rename(temporary: &Path, path: &Path) -> Result<(), FileError> {
    let _pending = PendingWrite::begin(path);
    std::fs::rename(temporary, path).map_err(file_error("replace", path))?;
    let directory = path.parent().filter(|it| !it.as_os_str().is_empty());
    let directory = directory.unwrap_or(Path::new("."));
    File::open(directory)
        .and_then(|directory| directory.sync_all())
        .map_err(file_error("sync", directory))
}

/// Checks that a file of `bytes` bytes could be written to `path`, without changing `path`. Call this before requesting
/// data that must be stored.
pub fn check_writable(path: &Path, bytes: usize) -> Result<(), FileError> {
    let (temporary, content) = (temp_path(path), vec![b' '; bytes]);
    let written = recreate_and_sync(&temporary, ReadAccess::Owner, |file| {
        file.write_all(&content)
    });
    written.and(remove_if_exists(&temporary))
}

/// Like [`check_writable`], but a hung disk counts as unwritable.
pub fn check_writable_unless_hung(path: &Path, bytes: usize) -> Result<(), FileError> {
    let owned_path = path.to_owned();
    change_unless_hung(path, move || check_writable(&owned_path, bytes))
}

/// Like [`write_unless_hung`], and keeps the file and the operation that the error of `change` names.
fn change_unless_hung(
    path: &Path,
    change: impl FnOnce() -> Result<(), FileError> + Send + 'static,
) -> Result<(), FileError> {
    write_unless_hung(path, move || change().map_err(io::Error::other))
        .map_err(|it| it.downcast().unwrap_or_else(file_error("write", path)))
}

fn remove_if_exists(path: &Path) -> Result<(), FileError> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(file_error("remove", path)(error))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Writes `content` to a new file at `path`. Fails if the file exists.
pub fn create_new(path: &Path, content: &str, readers: ReadAccess) -> Result<(), FileError> {
    if path.exists() {
        let exists = io::ErrorKind::AlreadyExists.into();
        return Err(file_error("create", path)(exists));
    }
    replace(path, content, readers)
}

/// Reads a whole regular file as UTF-8 text.
pub fn read(path: &Path) -> Result<String, FileError> {
    let text = |bytes| String::from_utf8(bytes).map_err(|_| io::ErrorKind::InvalidData.into());
    read_bytes(path)
        .and_then(text)
        .map_err(file_error("read", path))
}

/// Reads a whole regular file. Pipes and devices are refused without being opened, because reading them may never
/// finish.
pub fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let found = std::fs::metadata(path)?;
    if found.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    if !found.is_file() {
        return Err(io::Error::other(
            "it is a pipe or a device, not a regular file",
        ));
    }
    if found.len() > MAX_READ_FILE_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    std::fs::read(path)
}

/// The temporary path, with the suffix `.new`, that is written and then renamed to `path`.
pub fn temp_path(path: &Path) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    path.with_file_name(name)
}

fn file_error(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> FileError {
    let path = path.to_owned();
    move |source| FileError {
        operation,
        path,
        source,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn file_mode(path: &Path) -> u32 {
        std::fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn reading_a_directory_device_or_oversized_file_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let why = |path: &Path| read_bytes(path).unwrap_err();
        assert_eq!(why(directory.path()).kind(), io::ErrorKind::IsADirectory);
        let device = Path::new("/dev/zero");
        assert!(why(device).to_string().contains("not a regular file"));
        let large = directory.path().join("large");
        File::create(&large)
            .unwrap()
            .set_len(MAX_READ_FILE_BYTES + 1)
            .unwrap();
        assert_eq!(why(&large).kind(), io::ErrorKind::FileTooLarge);
        std::fs::write(&large, [0xff]).unwrap();
        assert_eq!(read_bytes(&large).unwrap(), [0xff]);
        let refused = read(&large).unwrap_err();
        assert_eq!(refused.source.kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn secret_file_is_owner_only_even_when_it_replaces_a_public_file() {
        let directory = tempfile::tempdir().unwrap();
        let keys = directory.path().join("identity");
        create_private_directory(&keys).unwrap();
        assert_eq!(file_mode(&keys), 0o700);
        let path = keys.join("member.pem");
        std::fs::write(&path, "for all to see").unwrap();
        // Simulate a crash between the write and the rename.
        std::fs::write(keys.join("member.pem.new"), "half").unwrap();

        replace(&path, "secret", ReadAccess::Owner).unwrap();

        assert_eq!(read(&path).unwrap(), "secret");
        assert_eq!(file_mode(&path), 0o600);
        assert!(!keys.join("member.pem.new").exists());
    }

    #[test]
    fn a_failed_replacement_leaves_no_temporary_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("occupied");
        std::fs::create_dir(&path).unwrap();
        let refused = replace(&path, "new", ReadAccess::Owner).unwrap_err();
        assert_eq!(refused.operation, "replace");
        assert!(path.is_dir() && !temp_path(&path).exists());
    }

    #[test]
    fn create_refuses_to_overwrite_an_existing_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.toml");
        create_new(&path, "one", ReadAccess::Everybody).unwrap();
        let refused = create_new(&path, "two", ReadAccess::Everybody).unwrap_err();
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
