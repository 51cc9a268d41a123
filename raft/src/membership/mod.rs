//! Manages the member list: joins, removals and certificates.

mod addresses;
pub(crate) mod admin;
pub(crate) mod join;
pub(crate) mod leaving;
pub(crate) mod maintenance;
mod renewal_schedule;
pub(crate) mod signer;
mod update;
