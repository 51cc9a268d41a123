//! Errors from starting, reconfiguring and calling the data plane.

use std::io;

use types::Name;

/// Why the data plane could not start, or could not apply a new plan.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration specifies zero session processors.
    #[error("the plan has no session processor")]
    NoWorkers,
    /// A packet socket could not be opened.
    #[error("cannot open a packet socket on network device '{device}'")]
    Port {
        /// The name of the device on which the socket could not be opened.
        device: String,
        /// The socket error.
        #[source]
        cause: io::Error,
    },
    /// A packet socket could not join its device's fanout group.
    #[error("cannot enable packet fanout across session processors")]
    Fanout(#[source] io::Error),
    /// A thread or file descriptor could not be created.
    #[error("a session processor could not be started")]
    Thread(#[source] io::Error),
}

/// The data plane has stopped.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("the data plane has stopped")]
pub struct Stopped;

/// Formats an error and its chain of sources, separated by colons.
pub(crate) fn error_chain(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    let messages: Vec<_> = causes.map(ToString::to_string).collect();
    messages.join(": ")
}

/// Why a running data plane did not apply a new plan, or applied only part of it.
#[derive(Debug, thiserror::Error)]
pub enum ReconfigureError {
    /// The new plan would take a working interface out of service. The old plan stays in effect.
    #[error("network-interface '{interface}' would be out of service: {why}")]
    OutOfService {
        /// The name of the interface that would be out of service.
        interface: Name,
        /// Why the interface's device is unusable.
        why: String,
    },
    /// Sockets could not be opened. The old plan stays in effect.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The new plan was applied, but the number of session processors could not be changed.
    #[error("there are still {running} session processors instead of {wanted}")]
    Workers {
        /// The configured number of session processors.
        wanted: usize,
        /// The number of running session processors.
        running: usize,
        /// Why a session processor could not be started.
        #[source]
        cause: StartError,
    },
    /// The data plane has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}
