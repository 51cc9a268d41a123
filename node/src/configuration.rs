//! Obtains the committed configuration and applies it to this node.

pub(crate) mod cache;
pub(crate) mod confirm;
mod deadline;
pub(crate) mod devices;
pub(crate) mod invitations;
pub(crate) mod reconcile;
pub(crate) mod restart;
pub(crate) mod rollback;
pub(crate) mod running;
