//! Errors from starting, reconfiguring and calling the data plane.

use std::io;

use types::Name;

/// Why the data plane did not come up, or did not take a new plan.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A plan needs a session processor.
    #[error("the plan has no session processor")]
    NoWorkers,
    /// A packet socket could not be opened.
    #[error("cannot open a packet socket on network device '{device}'")]
    Port {
        /// The device.
        device: String,
        /// Why not.
        #[source]
        cause: io::Error,
    },
    /// Another session processor cannot have a part of the frames.
    #[error("cannot enable packet fanout across session processors")]
    Share(#[source] io::Error),
    /// The system gave no thread or descriptor.
    #[error("a session processor could not be started")]
    Thread(#[source] io::Error),
}

/// The data plane has stopped.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("the data plane has stopped")]
pub struct Stopped;

/// An error with its causes.
pub(crate) fn why(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    let words: Vec<_> = causes.map(ToString::to_string).collect();
    words.join(": ")
}

/// Why a running data plane did not take a new plan, or not all of it.
#[derive(Debug, thiserror::Error)]
pub enum ReconfigureError {
    /// An interface that runs would do so no more. The old plan goes on.
    #[error("network-interface '{interface}' would be out of service: {why}")]
    OutOfService {
        /// The interface.
        interface: Name,
        /// What is wrong with its device.
        why: String,
    },
    /// Sockets could not be opened. The old plan goes on.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The new plan is in force, but the number of session processors is what it was.
    #[error("there are still {running} session processors instead of {wanted}")]
    Workers {
        /// What the plan asks for.
        wanted: usize,
        /// How many there are.
        running: usize,
        /// What the system refused.
        #[source]
        cause: StartError,
    },
    /// There is nobody left to take it.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}
