//! A WebSocket session with a Tandem router that goes on when its connection, or its node, does not.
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
//! It is the reference for docs/protocol/websocket.md, and uses nothing else of Tandem.

mod connection;
mod session;

pub use session::{Client, Ended, News};
