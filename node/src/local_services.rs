//! Router advertisements, host services, host interfaces and role-change hooks.
//!
//! They share one thread, so their traffic cannot occupy the threads that run Raft and carry FRR's packets.

mod address_map;
mod advertise;
mod client_link;
mod context;
mod hooks;
mod host;
mod host_interfaces;
mod listeners;
mod netlink;
mod service_link;

use anyhow::Context as _;
use config::bootstrap::Hook;
use runtime::{Shutdown, Subsystem, watch};

pub(crate) use client_link::ClientLink;
pub(crate) use context::{Context, Status};
pub(crate) use host::prepare;

pub(crate) fn start(
    context: Context,
    hooks: Vec<Hook>,
    subsystem: &mut Subsystem,
) -> anyhow::Result<watch::Receiver<Status>> {
    let (status, shown) = watch::channel(Status::default());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let run = move |shutdown: Shutdown| {
        runtime.block_on(async {
            // Cancel safe: only the hooks end, at shutdown. The devices exist until the last hook has run.
            tokio::select! {
                () = hooks::run(&context, &hooks, &status, shutdown) => {}
                () = advertise::run(&context) => {}
                () = host::run(&context, !hooks.is_empty(), &status) => {}
            }
            host::clean_up().await;
        });
    };
    subsystem
        .spawn_thread("local-services", run)
        .context("cannot start the local services thread")?;
    Ok(shown)
}
