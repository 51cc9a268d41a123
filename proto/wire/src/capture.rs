//! Packet capture formats: classic BPF filters and pcapng files.

mod filter;
pub mod pcapng;

pub use filter::{Filter, FilterError};
