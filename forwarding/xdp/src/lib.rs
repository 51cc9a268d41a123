//! The fast path: an XDP program that forwards flows which workers have offloaded.
//!
//! ```text
//!   frame ─► bpf/fast_path.c ──flow known──► rewritten, counted ─► another device
//!                 │    ▲ ▲ ▲
//!          all else    │ │ └── Control: whether this node forwards
//!                 │    │ └──── NextHops: device and MAC address of each neighbour
//!                 ▼    └────── Flows: a decision for each direction of a session
//!         session processor, by a Receiver or a packet socket
//! ```
//!
//! [`Program::load`] loads it and [`Program::attach`] attaches it to a device. Each worker writes
//! the maps through its own [`Flows`]. The kernel detaches the program when this process exits for
//! any reason.
//!
//! The program makes no policy or routing decisions. It passes unmatched frames on unchanged, so
//! the router works without it, only slower.

mod control;
mod device;
mod features;
mod flow;
mod flows;
mod layout;
mod next_hops;
mod program;
mod receiver;
mod syscall;

pub use control::Control;
pub use device::{DevicePlace, Mode, Takes};
pub use features::{Redirects, takes_redirected};
pub use flow::{Flow, Groups, Usage};
pub use flows::{Flows, FlowsError};
pub use next_hops::{NextHop, NextHops, Place};
pub use program::{LoadError, Program, Traffic};
pub use receiver::Receiver;
