//! Where the product ends and its surroundings begin: for whoever runs members without a machine.
//!
//! A member is started by [`start_in`] on the current tokio runtime. Its messages go through a
//! [`Transport`], what others send is answered by its [`Server`], its writes go to a [`KvStore`], its
//! time is tokio's, its random numbers follow from [`seed`], and a [`Probe`] sees what it applies. Whoever
//! wants to become a member asks an [`Issuer`].
//! Everything between these is the product's own code.

pub use crate::group::async_runtime::seed;
pub use crate::group::probe::{Content, Place, Probe, View};
pub use crate::membership::join::issuer::Issuer;
pub use crate::membership::leaving::{free_blocks, let_go};
pub use crate::protocol::describe::{entries_in_words, progress_in_words};
pub use crate::protocol::transport::{Failure, Lane, Replies, Streaming, Transport};
pub use crate::protocol::version::PROTOCOL;
pub use crate::server::Server;
pub use crate::startup::assembly::{Surroundings, start_in};
pub use crate::store::{Change, Headroom, Key, KvStore, kept_aside};

#[cfg(feature = "mutants")]
pub use crate::mutants::{Mutant, choose};
