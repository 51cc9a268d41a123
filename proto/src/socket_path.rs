//! The fallback location of a node's Unix sockets while their usual directory is full or read-only.

use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use tokio::net::UnixStream;

/// The fallback path in `/run/tandem` for the API socket that is configured at `path`. Its name includes a hash of
/// the configured directory, because one machine may run several nodes.
pub fn fallback_socket_path(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let directory = path.parent().unwrap_or(&path);
    let directory = directory
        .canonicalize()
        .unwrap_or_else(|_| directory.to_owned());
    // FNV-1a: every build must compute the same name.
    let bytes = directory.as_os_str().as_bytes();
    let hash = bytes.iter().fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
    });
    let name = path.file_name().unwrap_or_default().display();
    format!("/run/tandem/{hash:08x}-{name}").into()
}

/// Connects to the API socket at `path`, or else at its [`fallback_socket_path`]. If both fail, returns the error for `path`.
pub async fn connect(path: &Path) -> io::Result<UnixStream> {
    match UnixStream::connect(path).await {
        Ok(stream) => Ok(stream),
        Err(error) => UnixStream::connect(fallback_socket_path(path))
            .await
            .map_err(|_| error),
    }
}
