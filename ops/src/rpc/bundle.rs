//! Makes the calls whose replies belong in the support bundle.

use std::time::Duration;

use futures::future::join_all;
use proto::call::CALLS;
use serde_json::Map;
use tonic::Status;

use super::{json, reflect};
use crate::backend::context::CallContext;

/// Timeout for each call that contributes to the support bundle, so that the bundle is complete before its own call
/// times out.
const SUPPORT_BUNDLE_CALL_TIMEOUT: Duration = Duration::from_secs(10);

impl CallContext {
    /// Makes each API call that contributes a file to the support bundle, on behalf of the caller. Returns the file
    /// names, each with the reply as JSON text or with the error message.
    pub async fn collect_support_bundle_files(&self) -> Vec<(String, Result<String, String>)> {
        let mut files = Vec::new();
        for call in CALLS {
            for entry in call.bundle {
                let (name, query) = entry.split_once('?').unwrap_or((entry, ""));
                files.push(async move {
                    let text = self.call_for_json_text(call.name, query).await;
                    let text = text.map_err(|it| it.message().to_owned());
                    (format!("{name}.json"), text)
                });
            }
        }
        join_all(files).await
    }

    async fn call_for_json_text(&self, method: &str, query: &str) -> Result<String, Status> {
        let (request, mut fields) = (reflect::method_descriptor(method)?.input(), Map::new());
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            json::add_query_parameter(&request, (&name, &value), &mut fields)
                .map_err(Status::internal)?;
        }
        let reply = reflect::call_by_name(
            &self.backend_slot,
            (self.caller.clone(), None),
            method,
            &fields,
        );
        let reply = tokio::time::timeout(SUPPORT_BUNDLE_CALL_TIMEOUT, reply).await;
        let reply = reply.map_err(|error| Status::deadline_exceeded(error.to_string()))??;
        Ok(format!("{reply:#}"))
    }
}
