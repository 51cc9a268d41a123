//! Keeps a value in a file. It holds what a restarted node must know before it hears from others, such as the networks
//! to keep off the WAN, the ended logins and the session of a PPPoE uplink.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use runtime::actor::{Actor, Event};
use runtime::files::{self, ReadAccess};
use runtime::{Clock, watch};
use serde::Serialize;
use serde::de::DeserializeOwned;
use types::Instant;

const WRITE_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// How a [`StateFile`] stores its value. New state uses [`Format::JSON`].
pub struct Format<T> {
    pub encode: fn(&T, Clock) -> anyhow::Result<Vec<u8>>,
    pub decode: fn(&[u8], Clock) -> anyhow::Result<T>,
    /// Whether two values need different files.
    pub differs: fn(&T, &T) -> bool,
    pub min_write_interval: Duration,
}

impl<T: Serialize + DeserializeOwned + PartialEq> Format<T> {
    pub const JSON: Self = Self {
        encode: |value, _| Ok(serde_json::to_vec(value)?),
        decode: |bytes, _| Ok(serde_json::from_slice(bytes)?),
        differs: T::ne,
        min_write_interval: Duration::ZERO,
    };
}

/// The actor that rewrites the file whenever the value changes.
pub struct StateFile<T> {
    path: PathBuf,
    format: Format<T>,
    clock: Clock,
    value: watch::Receiver<T>,
    /// The value that was last read from the file or synced to it.
    stored: watch::Sender<T>,
    is_outdated: bool,
    next_write_at: Instant,
    error: watch::Sender<Option<String>>,
}

impl<T: Default> StateFile<T> {
    /// Reads the file at `path`, and will follow `value`. A missing or damaged file holds the default value.
    pub fn open(path: PathBuf, format: Format<T>, value: watch::Receiver<T>, clock: Clock) -> Self {
        let stored = match files::read_bytes(&path) {
            Ok(bytes) => (format.decode)(&bytes, clock),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(T::default()),
            Err(error) => Err(error.into()),
        };
        let stored = stored.unwrap_or_else(|error| {
            tracing::warn!(
                "cannot read {}: {error:#}; its contents will be learned again",
                path.display()
            );
            T::default()
        });
        Self {
            path,
            format,
            clock,
            value,
            stored: watch::Sender::new(stored),
            is_outdated: false,
            next_write_at: Instant::START,
            error: watch::Sender::default(),
        }
    }
}

impl<T> StateFile<T> {
    /// The value that is on the disk.
    pub fn stored(&self) -> watch::Receiver<T> {
        self.stored.subscribe()
    }

    /// Why the last write failed, if it did.
    pub fn error(&self) -> watch::Receiver<Option<String>> {
        self.error.subscribe()
    }

    async fn write(&mut self, value: Arc<T>) -> anyhow::Result<()> {
        let (path, bytes) = (self.path.clone(), (self.format.encode)(&value, self.clock)?);
        tokio::task::spawn_blocking(move || files::replace(&path, &bytes, ReadAccess::Owner))
            .await??;
        self.stored.send_arc(value);
        self.is_outdated = false;
        Ok(())
    }
}

impl<T: Send + Sync + 'static> Actor for StateFile<T> {
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        self.value.changed().await.ok()
    }

    fn deadline(&self) -> Option<Instant> {
        self.is_outdated.then_some(self.next_write_at)
    }

    async fn handle(&mut self, event: Event<()>, now: Instant) {
        let value = self.value.get();
        if event == Event::Message(()) {
            self.is_outdated |= (self.format.differs)(&value, &self.stored.get());
        }
        if !self.is_outdated || now < self.next_write_at {
            return;
        }
        let error = self.write(value).await.err().map(|it| format!("{it:#}"));
        // Log only the first failure: the write is retried indefinitely.
        if let (Some(error), None) = (&error, &*self.error.get()) {
            tracing::warn!("cannot store {}: {error}", self.path.display());
        }
        let pause = error
            .as_ref()
            .map_or(self.format.min_write_interval, |_| WRITE_RETRY_INTERVAL);
        self.next_write_at = now + pause;
        self.error.send_if_changed(error);
    }
}
