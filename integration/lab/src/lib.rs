//! Network lab built from Linux namespaces, veth links, processes and real traffic.
//!
//! It needs no root privileges or extra packages. [`sandbox`] creates private namespaces, [`host`] and
//! [`link`] build networks in them, [`traffic`] generates load and [`topology`] provides standard layouts.
//! [`site`] builds routers and hosts from a description, and runs scenarios on them. The [`demo`] and the test
//! [`harness`] build on these. The namespaces are destroyed however the process exits.

pub mod cluster;
pub mod command;
pub mod delay_line;
pub mod demo;
pub mod failure;
pub mod harness;
pub mod host;
pub mod link;
pub mod load;
pub mod netns;
pub mod observe;
pub mod operator;
pub mod pppoe;
pub mod process;
pub mod progress;
pub mod sandbox;
pub mod site;
pub mod strongswan;
pub mod sys;
pub mod topology;
pub mod traffic;
pub mod trunk;
pub mod wait;
pub mod wireguard;
pub mod zebra;

pub use trunk::VlanTrunk;
