//! Classifies a store failure as corruption, a system error or use by another process.

use std::any::Any;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use nix::errno::Errno;

use super::engine::EngineError;
use crate::error::{StoreError, root_cause};

/// Runs an engine `call`, and converts its error or panic into a `StoreError`. Engines panic on some kinds of
/// corruption and disk failure, and are never used after a panic.
pub(super) fn call_engine_catching_panics<T>(
    path: &Path,
    call: impl FnOnce() -> Result<T, EngineError>,
) -> Result<T, StoreError> {
    match catch_unwind(AssertUnwindSafe(call)) {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(EngineError::Damaged(reason))) => Err(damaged_error(path, reason)),
        Ok(Err(EngineError::InUse)) => Err(StoreError::InUse { path: path.into() }),
        Ok(Err(EngineError::Io(source))) => Err(io_error(path, source)),
        Err(panic) => {
            let message = panic_message(panic.as_ref());
            let reason = format!("its files are inconsistent: {message}");
            Err(damaged_error(path, reason))
        }
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("no reason was given")
}

pub(super) fn engine_closed_error() -> EngineError {
    EngineError::Io(io::Error::other("it was closed for a rebuild"))
}

pub(super) fn damaged_error(path: &Path, reason: String) -> StoreError {
    StoreError::Damaged {
        path: path.to_owned(),
        reason,
    }
}

pub(super) fn io_error(path: &Path, source: io::Error) -> StoreError {
    StoreError::Io {
        path: path.to_owned(),
        source,
    }
}

pub(crate) fn unwritable_error(path: &Path, cause: &dyn std::error::Error) -> StoreError {
    // The outer messages repeat the path, and give advice for a failed start.
    StoreError::Unwritable {
        path: path.to_owned(),
        reason: root_cause(cause).to_string(),
    }
}

/// Whether a full, read-only or failing disk caused `error`, rather than the content or a wrong set-up.
pub(crate) fn is_disk_fault(error: &(dyn std::error::Error + 'static)) -> bool {
    let errno = error.downcast_ref().and_then(io::Error::raw_os_error);
    matches!(
        errno.map(Errno::from_raw),
        Some(Errno::EROFS | Errno::ENOSPC | Errno::EDQUOT | Errno::EFBIG | Errno::EIO)
    ) || matches!(error.downcast_ref(), Some(StoreError::NoSpace { .. }))
        || error.source().is_some_and(is_disk_fault)
}
