//! Runs dnsmasq: one process for DHCP and one for DNS, each in its own namespaces.

pub(crate) mod dhcp;
pub(crate) mod dns;
mod health;
mod namespace;
mod supervisor;

pub(crate) use supervisor::Supervisor;
