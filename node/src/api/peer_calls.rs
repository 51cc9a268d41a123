//! Answers the calls of [`crate::peer_calls`].

use context::Setup;
use ops::BackendSlot;

use super::Api;
use super::configure::applied::await_applied_locally;
use super::configure::commit::check_config;
use super::web_certificates::CertificateReplication;
use crate::peer_calls::{
    APPLIED, DELETE_SESSIONS, FETCH_JOURNAL, JOURNAL, METRICS, RELAY, VALIDATE_CONFIG,
    WEBSOCKET_SESSIONS,
};
use crate::records::writer::Archive;

const MAX_METRIC_BATCH_BYTES: usize = 256 << 10;

pub(crate) fn register(setup: &mut Setup<'_>, api: &Api, operators: &BackendSlot) {
    setup.replicate(CertificateReplication::new(api.view.web.certificates()));
    let (handlers, view, stores) = (&mut *setup.peer_handlers, &api.view, &api.monitoring_stores);
    handlers.serve(RELAY, operators, |slot, call| async move {
        Some(call.execute(&slot).await)
    });
    handlers.serve(VALIDATE_CONFIG, view, |view, text| {
        runtime::blocking::run_memory_intensive(move || {
            check_config(&view, &text).err().map(|it| it.to_string())
        })
    });
    handlers.serve(APPLIED, view, |view, revision| async move {
        Some(await_applied_locally(&view, revision).await)
    });
    handlers.serve(WEBSOCKET_SESSIONS, &view.web, |web, message| async move {
        Some(web.handle_peer_message(message.into()).await?.into())
    });
    handlers.serve(
        DELETE_SESSIONS,
        &view.data_plane,
        |data_plane, ids| async move {
            let result = data_plane.flows().delete_sessions(&ids).await.ok()?;
            Some((result.deleted_count, result.owned_by_peer))
        },
    );
    handlers.answer(
        JOURNAL,
        stores,
        crate::records::MonitoringStores::journal_entries_for_peer,
    );
    handlers.serve(FETCH_JOURNAL, stores, |stores, ()| async move {
        stores.fetch_journal_from_peer().await.ok()
    });
    let owner = (stores.clone(), view.identity.node.clone());
    handlers.serve(METRICS, &owner, |(stores, node), wanted| async move {
        let export = move |it: &mut Archive| {
            it.open_metric_store(&node)
                .frames_missing_from_replica(wanted, MAX_METRIC_BATCH_BYTES)
        };
        stores.with_archive(export).await.ok()
    });
}
