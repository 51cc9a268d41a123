//! Tests each rule of `node.toml` by making one invalid change to the sample file.

#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

mod hooks;
mod keys;
mod members;
mod policy;
mod sample;
mod tuning;
