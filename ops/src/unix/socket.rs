//! Creates and removes the Unix socket file.
//!
//! A stale socket left by a killed node is replaced. A socket that another process listens on, or a file that
//! is not a socket, is never removed.

use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::net::{UnixListener, UnixStream};

/// Maximum length of a socket path: `sockaddr_un` holds 108 bytes, including the terminating zero.
const MAX_SOCKET_PATH_BYTES: usize = 107;

/// Permissions of the socket: owner and group only, because the session list reveals who communicates with whom.
const SOCKET_MODE: u32 = 0o660;

/// Permissions of a directory created for the socket: owner and group only.
const DIRECTORY_MODE: u32 = 0o750;

/// Timeout for connecting to an existing socket file. If it expires, the socket counts as in use by a busy listener.
const SOCKET_IN_USE_PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Why the API socket could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The path is too long for a Unix socket address.
    #[error(
        "the socket path {} is {length} bytes long, the kernel limit is {limit}: choose a shorter one",
        path.display()
    )]
    PathTooLong {
        /// The socket path.
        path: PathBuf,
        /// The length of the path in bytes.
        length: usize,
        /// The maximum length in bytes.
        limit: usize,
    },
    /// Another process is listening on the socket.
    #[error(
        "another process is listening on {}: stop it, or give this node another socket path",
        path.display()
    )]
    InUse {
        /// The socket path.
        path: PathBuf,
    },
    /// The path exists and is not a socket, so it is not replaced.
    #[error("{} exists and is not a socket: move it away, or choose another path", path.display())]
    NotASocket {
        /// The socket path.
        path: PathBuf,
    },
    /// Checking whether an existing socket is in use failed.
    #[error("cannot check whether the socket {} is in use", path.display())]
    ProbeFailed {
        /// The socket path.
        path: PathBuf,
        /// The OS error.
        #[source]
        cause: io::Error,
    },
    /// The socket's directory could not be created.
    #[error("cannot create the directory {}", path.display())]
    CreateDirectory {
        /// The path of the directory.
        path: PathBuf,
        /// The OS error.
        #[source]
        cause: io::Error,
    },
    /// Binding the socket or setting its permissions failed.
    #[error("cannot open a socket at {}", path.display())]
    Bind {
        /// The socket path.
        path: PathBuf,
        /// The OS error.
        #[source]
        cause: io::Error,
    },
}

impl ServeError {
    /// Whether the socket's disk is full, read-only or failing.
    pub(super) fn is_disk_fault(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
        /// The errno of an I/O error, for which `io::ErrorKind` has no variant.
        const EIO: i32 = 5;
        let (Self::ProbeFailed { cause, .. }
        | Self::CreateDirectory { cause, .. }
        | Self::Bind { cause, .. }) = self
        else {
            return false;
        };
        cause.raw_os_error() == Some(EIO)
            || matches!(
                cause.kind(),
                ReadOnlyFilesystem | StorageFull | QuotaExceeded
            )
    }
}

/// Listens at `path`, replacing a stale socket file if there is one.
pub(crate) async fn bind(path: &Path) -> Result<UnixListener, ServeError> {
    let length = path.as_os_str().as_bytes().len();
    if length > MAX_SOCKET_PATH_BYTES {
        let (path, limit) = (path.to_owned(), MAX_SOCKET_PATH_BYTES);
        return Err(ServeError::PathTooLong {
            path,
            length,
            limit,
        });
    }
    create_parent_directory(path)?;
    remove_stale_socket(path).await?;

    let failed = |cause| ServeError::Bind {
        path: path.to_owned(),
        cause,
    };
    let listener = UnixListener::bind(path).map_err(failed)?;
    let permissions = std::fs::Permissions::from_mode(SOCKET_MODE);
    std::fs::set_permissions(path, permissions).map_err(failed)?;
    Ok(listener)
}

/// Removes the socket after its listener has been closed, unless another node has bound the path since.
///
/// As at startup, this is checked by connecting. Comparing inode numbers would not work, because file systems reuse
/// them immediately.
pub(crate) async fn remove_socket(path: &Path) {
    match remove_stale_socket(path).await {
        Ok(()) | Err(ServeError::InUse { .. }) => {}
        Err(error) => tracing::warn!(%error, "cannot remove the API socket"),
    }
}

/// Creates the parent directory of `path` if it is missing, because /run is empty after each boot.
fn create_parent_directory(path: &Path) -> Result<(), ServeError> {
    let Some(directory) = path.parent().filter(|it| !it.as_os_str().is_empty()) else {
        return Ok(());
    };
    let mut builder = std::fs::DirBuilder::new();
    match builder.mode(DIRECTORY_MODE).create(directory) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(cause) => Err(ServeError::CreateDirectory {
            path: directory.to_owned(),
            cause,
        }),
    }
}

/// Removes the file at `path` if it is a socket without a listener.
async fn remove_stale_socket(path: &Path) -> Result<(), ServeError> {
    let unknown = |cause| ServeError::ProbeFailed {
        path: path.to_owned(),
        cause,
    };
    let found = match std::fs::symlink_metadata(path) {
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(cause) => return Err(unknown(cause)),
    };
    if !found.file_type().is_socket() {
        return Err(ServeError::NotASocket { path: path.into() });
    }
    match tokio::time::timeout(SOCKET_IN_USE_PROBE_TIMEOUT, UnixStream::connect(path)).await {
        // A timeout means that the backlog is full: a listener exists but is slow.
        Ok(Ok(_)) | Err(_) => Err(ServeError::InUse { path: path.into() }),
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
            tracing::debug!(path = %path.display(), "removing a stale API socket");
            std::fs::remove_file(path).map_err(unknown)
        }
        Ok(Err(error)) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Ok(Err(cause)) => Err(unknown(cause)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn socket_is_accessible_only_to_owner_and_group() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("run/tandem.sock");
        let _listener = bind(&path).await.unwrap();
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o660);
    }

    #[tokio::test]
    async fn stale_socket_file_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tandem.sock");
        // Closing a listener leaves its file, as a kill does.
        drop(UnixListener::bind(&path).unwrap());
        let _listener = bind(&path).await.unwrap();
        UnixStream::connect(&path).await.unwrap();
    }

    #[tokio::test]
    async fn socket_with_a_listener_is_not_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tandem.sock");
        let _living = UnixListener::bind(&path).unwrap();
        let refused = bind(&path).await.unwrap_err();
        assert!(matches!(refused, ServeError::InUse { .. }), "{refused:?}");
        UnixStream::connect(&path).await.unwrap();
    }

    #[tokio::test]
    async fn regular_file_at_the_socket_path_is_not_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notes.txt");
        std::fs::write(&path, "precious").unwrap();
        let refused = bind(&path).await.unwrap_err();
        assert!(
            matches!(refused, ServeError::NotASocket { .. }),
            "{refused:?}"
        );
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "precious");
    }

    #[tokio::test]
    async fn overlong_socket_path_is_rejected_with_its_length() {
        let path = PathBuf::from(format!("/tmp/{}", "x".repeat(120)));
        let refused = bind(&path).await.unwrap_err();
        assert!(
            matches!(
                refused,
                ServeError::PathTooLong {
                    length: 125,
                    limit: 107,
                    ..
                }
            ),
            "{refused:?}"
        );
    }

    #[tokio::test]
    async fn removal_keeps_a_socket_that_another_node_listens_on() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tandem.sock");
        drop(bind(&path).await.unwrap());
        let second = bind(&path).await.unwrap();

        remove_socket(&path).await;
        assert!(
            path.exists(),
            "the first node removed the second node's socket"
        );
        drop(second);
        remove_socket(&path).await;
        assert!(!path.exists());
    }
}
