//! The typed handler of each call, and the table through which the server finds it.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;

use prost::{DecodeError, Message as _};
use proto::HasReplyHeader as _;
use proto::call::{Call, CallSpec};
use tonic::codegen::Bytes;

use super::context::CallContext;
use super::ports::{ApiError, ReplyFuture};

/// Handles the API call whose request type is `C`.
pub trait Handler<C: Call>: Send + Sync + 'static {
    /// Validates and executes an authorized `request`. The server fills in the reply's `node`, `router` and
    /// `unix_ms`. It drops the future at the call's timeout, so the future must be cancel safe.
    fn handle(
        &self,
        request: C,
        call: &CallContext,
    ) -> impl Future<Output = Result<C::Reply, ApiError>> + Send;
}

/// Handlers by gRPC request path.
#[derive(Default)]
pub struct Handlers(BTreeMap<&'static str, Arc<dyn ErasedHandler>>);

impl Handlers {
    /// Registers `handler` for the API call with request type `C`.
    pub fn add<C: Call>(&mut self, handler: Arc<impl Handler<C>>) {
        let endpoint = HandlerAdapter(handler, PhantomData::<C>);
        self.0.insert(C::SPEC.path, Arc::new(endpoint));
    }

    pub(crate) fn find(&self, path: &str) -> Option<Arc<dyn ErasedHandler>> {
        self.0.get(path).cloned()
    }
}

macro_rules! backend {
    ($($request:ident)*) => {
        /// A type with a [`Handler`] for every call of the schema.
        pub trait Backend: $(Handler<proto::ops::$request> +)* Sized {}

        impl<N: $(Handler<proto::ops::$request> +)* Sized> Backend for N {}

        impl Handlers {
            /// Registers `node` as the handler of every API call.
            pub fn all<N: Backend>(node: &Arc<N>) -> Self {
                let mut handlers = Self::default();
                $(handlers.add::<proto::ops::$request>(Arc::clone(node));)*
                handlers
            }
        }
    };
}
proto::with_calls!(backend);

/// A [`Handler`] that takes and returns encoded messages.
pub(crate) trait ErasedHandler: Send + Sync {
    fn spec(&self) -> &'static CallSpec;

    fn start_call<'a>(
        &'a self,
        request: Bytes,
        call: &'a CallContext,
    ) -> Result<ReplyFuture<'a, Vec<u8>>, DecodeError>;
}

struct HandlerAdapter<H, C>(Arc<H>, PhantomData<C>);

impl<H: Handler<C>, C: Call> ErasedHandler for HandlerAdapter<H, C> {
    fn spec(&self) -> &'static CallSpec {
        C::SPEC
    }

    fn start_call<'a>(
        &'a self,
        request: Bytes,
        call: &'a CallContext,
    ) -> Result<ReplyFuture<'a, Vec<u8>>, DecodeError> {
        let request = C::decode(request)?;
        if C::SPEC.audited {
            call.set_audit_details_from_request(
                &serde_json::to_value(&request).unwrap_or_default(),
            );
        }
        Ok(Box::pin(async move {
            let mut reply = self.0.handle(request, call).await?;
            reply.set_stamp(call.node.reply_metadata().to_reply_header());
            Ok(reply.encode_to_vec())
        }))
    }
}
