//! The laboratory: real kernels' network namespaces, links, processes and traffic.
//!
//! It needs no root and no package: [`sandbox`] gives the process namespaces of its own, [`host`] and
//! [`link`] build networks in them, [`traffic`] fills them, [`topology`] knows the usual shapes.
//! On top stand the demonstration ([`demo`]) and a [`harness`] for tests.
//! Whatever happens to the process, its namespaces die with it.

pub mod cluster;
pub mod demo;
pub mod failure;
pub mod harness;
pub mod host;
pub mod link;
pub mod load;
pub mod netns;
pub mod observe;
pub mod operator;
pub mod process;
pub mod progress;
pub mod sandbox;
pub mod sys;
pub mod topology;
pub mod traffic;
pub mod zebra;
