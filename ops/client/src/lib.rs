//! A Tandem WebSocket client whose session survives connection loss and node failure.
//!
//! ```no_run
//! # async fn watch(tls: rustls::ClientConfig) -> Result<(), client::Ended> {
//! use client::{Client, News};
//!
//! let alarms = serde_json::json!([{ "channel": "alarms" }]);
//! let mut client = Client::new("wss://192.0.2.11/api/v1/ws", "tandem_…", alarms, tls);
//! loop {
//!     match client.next().await? {
//!         News::Event(event) => println!("{event}"),
//!         News::Begun { .. } => println!("forget what you knew: snapshots follow"),
//!         News::Recovered { node, .. } => println!("nothing was missed; now at {node}"),
//!     }
//! }
//! # }
//! ```
//! This is the reference client for docs/protocol/websocket.md. It depends on no other Tandem crate.

mod connection;
mod session;

pub use session::{Client, Ended, News};
