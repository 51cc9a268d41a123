//! Why the data plane does not come up: the words for the operator, with the cause behind.

use std::io;

/// Why the data plane did not come up, or did not take a new plan.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A plan needs a session processor.
    #[error("the plan has no session processor")]
    NoWorkers,
    /// A packet socket could not be opened.
    #[error("no packet socket on network device '{device}'")]
    Port {
        /// The device.
        device: String,
        /// Why not.
        #[source]
        cause: io::Error,
    },
    /// Another session processor cannot have a part of the frames.
    #[error("the kernel does not spread frames over several session processors")]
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
