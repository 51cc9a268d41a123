//! Checks that the dispatcher applies each part of a call's declaration.

use std::sync::Arc;

use parking_lot::Mutex;
use proto::call::Requirement;
use proto::ops::{
    AlarmsReply, DrillReply, DrillRequest, HaReply, PingReply, PingRequest, Report,
    ShowAlarmsRequest, ShowHaRequest, Stat, SupportBundleReply, SupportBundleRequest,
};
use serde_json::{Value, json};
use tonic::{Code, Status};
use types::access::{Caller, Capability, Credentials};
use types::stat::MetricFamily;

use super::reflect;
use crate::backend::context::CallContext;
use crate::backend::handler::{Handler, Handlers};
use crate::backend::ports::{
    ApiError, Node, RelayedCall, RelayedReply, ReplyFuture, ReplyMetadata,
};
use crate::backend::slot::BackendSlot;

#[derive(Clone, Default)]
struct FakeNode {
    peer: Option<BackendSlot>,
    audit_log: Arc<Mutex<Vec<String>>>,
    /// The length of the audit log at each flush.
    flushed_lengths: Arc<Mutex<Vec<usize>>>,
}

impl Node for FakeNode {
    fn handlers(node: &Arc<Self>) -> Handlers {
        let mut handlers = Handlers::default();
        handlers.add::<DrillRequest>(Arc::clone(node));
        handlers.add::<PingRequest>(Arc::clone(node));
        handlers.add::<ShowAlarmsRequest>(Arc::clone(node));
        handlers.add::<ShowHaRequest>(Arc::clone(node));
        handlers.add::<SupportBundleRequest>(Arc::clone(node));
        handlers
    }

    fn reply_metadata(&self) -> ReplyMetadata {
        ReplyMetadata {
            node_name: if self.peer.is_some() { "a" } else { "b" }.to_owned(),
            router: "lab".to_owned(),
            unix_ms: 1,
        }
    }

    fn authenticate(&self, _: u32, _: Credentials) -> ReplyFuture<'_, Caller> {
        Box::pin(async { Ok(admin_caller()) })
    }

    fn write_audit_log(&self, by: &str, what: &str, failure: Option<&str>) {
        let outcome = failure.unwrap_or("ok");
        self.audit_log
            .lock()
            .push(format!("{by}: {what}: {outcome}"));
    }

    fn audit_rate_limited(&self, by: &str, what: &str, _: Option<&str>) {
        self.write_audit_log(by, what, Some("rate limited"));
    }

    fn flush_audit_log(&self) -> futures::future::BoxFuture<'_, ()> {
        Box::pin(async {
            let length = self.audit_log.lock().len();
            self.flushed_lengths.lock().push(length);
        })
    }

    fn relay_call_to_peer(&self, _: String, call: RelayedCall) -> ReplyFuture<'_, RelayedReply> {
        Box::pin(async { Ok(call.execute(self.peer.as_ref().unwrap()).await) })
    }

    fn stats(&self, _: MetricFamily) -> Vec<Stat> {
        Vec::new()
    }

    fn custom_metric_reports(&self) -> Vec<Report> {
        Vec::new()
    }
}

impl Handler<DrillRequest> for FakeNode {
    async fn handle(&self, _: DrillRequest, _: &CallContext) -> Result<DrillReply, ApiError> {
        std::future::pending().await
    }
}

impl Handler<ShowHaRequest> for FakeNode {
    async fn handle(&self, _: ShowHaRequest, _: &CallContext) -> Result<HaReply, ApiError> {
        std::future::pending().await
    }
}

impl Handler<PingRequest> for FakeNode {
    async fn handle(&self, _: PingRequest, call: &CallContext) -> Result<PingReply, ApiError> {
        call.require_capability(Requirement::ConfigRead)?;
        Ok(PingReply::default())
    }
}

impl Handler<ShowAlarmsRequest> for FakeNode {
    async fn handle(
        &self,
        it: ShowAlarmsRequest,
        _: &CallContext,
    ) -> Result<AlarmsReply, ApiError> {
        Ok(AlarmsReply {
            shelved: it.shelved.into(),
            ..AlarmsReply::default()
        })
    }
}

impl Handler<SupportBundleRequest> for FakeNode {
    async fn handle(
        &self,
        _: SupportBundleRequest,
        call: &CallContext,
    ) -> Result<SupportBundleReply, ApiError> {
        let files = call.collect_support_bundle_files().await.into_iter();
        let files: Value = files
            .map(|(name, text)| (name, text.unwrap_or_else(|it| it)))
            .collect();
        Ok(SupportBundleReply {
            data: files.to_string(),
            ..SupportBundleReply::default()
        })
    }
}

fn admin_caller() -> Caller {
    Caller::administrator("ann".to_owned())
}

async fn call_method(
    node: &FakeNode,
    route: (Caller, Option<String>),
    method: &str,
    fields: Value,
) -> Result<Value, Status> {
    let slot = BackendSlot::from(node.clone());
    reflect::call_by_name(&slot, route, method, fields.as_object().unwrap()).await
}

#[tokio::test]
async fn only_audited_calls_are_logged_with_the_fields_that_are_set() {
    let (node, ping) = (
        FakeNode::default(),
        json!({ "destination": "192.0.2.1", "count": 2 }),
    );
    call_method(&node, (admin_caller(), None), "ShowAlarms", json!({}))
        .await
        .unwrap();
    call_method(&node, (admin_caller(), None), "Ping", ping)
        .await
        .unwrap();
    assert_eq!(
        *node.audit_log.lock(),
        [r#"ann: Ping count=2 destination="192.0.2.1": ok"#]
    );
    assert_eq!(*node.flushed_lengths.lock(), [1]);
}

#[tokio::test]
async fn call_denied_by_the_dispatcher_or_the_handler_is_audited_with_a_rate_limit() {
    for capabilities in [vec![], vec![Capability::Provisioning]] {
        let (node, mut caller) = (FakeNode::default(), admin_caller());
        caller.capabilities = capabilities;
        let denied = call_method(&node, (caller, None), "Ping", json!({})).await;
        assert_eq!(denied.unwrap_err().code(), Code::PermissionDenied);
        assert_eq!(*node.audit_log.lock(), ["ann: Ping: rate limited"]);
        assert_eq!(*node.flushed_lengths.lock(), [1]);
    }
}

#[tokio::test(start_paused = true)]
async fn timeout_of_a_mutating_call_reports_an_unknown_outcome() {
    for (method, code, message) in [
        (
            "ShowHa",
            Code::DeadlineExceeded,
            "the node did not answer within 5s",
        ),
        (
            "Drill",
            Code::Unknown,
            "the node did not report the outcome within 29s",
        ),
    ] {
        let late = call_method(
            &FakeNode::default(),
            (admin_caller(), None),
            method,
            json!({}),
        )
        .await
        .unwrap_err();
        assert_eq!((late.code(), late.message()), (code, message));
    }
}

#[tokio::test(start_paused = true)]
async fn call_is_audited_even_if_the_caller_disconnects() {
    let node = FakeNode::default();
    let pending = call_method(&node, (admin_caller(), None), "Drill", json!({}));
    tokio::time::timeout(std::time::Duration::from_secs(1), pending)
        .await
        .unwrap_err();
    assert_eq!(
        *node.audit_log.lock(),
        ["ann: Drill: the caller disconnected before the request completed"]
    );
}

#[tokio::test]
async fn relayed_call_is_answered_and_audited_by_the_peer() {
    let peer = FakeNode::default();
    let node = FakeNode {
        peer: Some(peer.clone().into()),
        ..FakeNode::default()
    };
    let at_peer = || (admin_caller(), Some("b".to_owned()));
    let reply = call_method(&node, at_peer(), "Ping", json!({}))
        .await
        .unwrap();
    assert_eq!(reply["node"], "b");
    let by = Caller {
        via: Some("a".to_owned()),
        ..admin_caller()
    };
    assert_eq!(*peer.audit_log.lock(), [format!("{by}: Ping: ok")]);
    assert!(node.audit_log.lock().is_empty());
    let missing = call_method(&node, at_peer(), "ShowDhcp", json!({})).await;
    assert_eq!(missing.unwrap_err().code(), Code::Unimplemented);
}

#[tokio::test(start_paused = true)]
async fn support_bundle_has_a_reply_or_an_error_for_each_declared_file() {
    let node = FakeNode::default();
    let reply = call_method(
        &node,
        (admin_caller(), None),
        "CreateSupportBundle",
        json!({}),
    )
    .await
    .unwrap();
    let files: Value = serde_json::from_str(reply["data"].as_str().unwrap()).unwrap();
    assert!(files.as_object().unwrap().len() >= 27, "{files}");
    for (name, text) in files.as_object().unwrap() {
        let text = text.as_str().unwrap();
        let is_expected = match name.as_str() {
            "alarms.json" => text.contains(r#""shelved": 0"#),
            "alarms-shelved.json" => text.contains(r#""shelved": 1"#),
            "ha.json" => text.contains("did not answer"),
            // The request was valid, and the status of an unimplemented call has no message.
            _ => text.is_empty(),
        };
        assert!(is_expected, "{name}: {text}");
    }
    assert_eq!(*node.audit_log.lock(), ["ann: CreateSupportBundle: ok"]);
}
