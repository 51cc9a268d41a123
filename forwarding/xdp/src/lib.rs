//! The fast path: a program at the network driver's door that repeats what session processors have decided.
//!
//! ```text
//!   frame ─► bpf/fast_path.c ──flow known──► rewritten, counted ─► another device
//!                 │    ▲ ▲ ▲
//!          all else    │ │ └── Control: one word says whether this node forwards
//!                 │    │ └──── NextHops: who is behind which device, by which MAC address
//!                 ▼    └────── Flows: a decision for each direction of a session
//!         session processor, by a Receiver or a packet socket
//! ```
//!
//! [`Program::load`] puts it into the kernel, [`Program::attach`] onto a device; the maps are written by session
//! processors, each through [`Flows`] of its own. Whatever ends this process also takes the program off its devices.
//!
//! What is deliberately absent: a decision. A frame that does not fit one is passed on untouched, so without this
//! crate everything works, slower.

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
