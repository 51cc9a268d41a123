//! The gRPC metadata of an operator's call: credentials and target node.

use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};
use types::access::Credentials;

const TARGET_NODE_HEADER: &str = "tandem-node";
const USER_HEADER: &str = "tandem-user-bin";
const PASSWORD_HEADER: &str = "tandem-password-bin";
const API_KEY_HEADER: &str = "tandem-key-bin";

/// The credentials and target node of a call.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct CallMetadata {
    /// The credentials that the caller presents.
    pub credentials: Credentials,
    /// The target node; `None` means the node that received the call.
    pub target_node: Option<String>,
}

impl CallMetadata {
    /// Extracts the credentials and target node from gRPC metadata. An undecodable value becomes an empty string, so
    /// that authentication fails instead of falling back to the caller's Unix account.
    pub fn from_grpc(metadata: &MetadataMap) -> Self {
        let text = |name| {
            let bytes = metadata.get_bin(name)?.to_bytes().unwrap_or_default();
            Some(String::from_utf8_lossy(&bytes).into_owned())
        };
        let credentials = match (text(API_KEY_HEADER), text(USER_HEADER)) {
            (Some(key), _) => Credentials::Key(key),
            (None, Some(user)) => {
                Credentials::Password(user, text(PASSWORD_HEADER).unwrap_or_default())
            }
            (None, None) => Credentials::None,
        };
        let target_node = metadata
            .get(TARGET_NODE_HEADER)
            .map(|target_node| target_node.to_str().unwrap_or_default().to_owned());
        Self {
            credentials,
            target_node,
        }
    }
}

impl Interceptor for CallMetadata {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let shown = match &self.credentials {
            Credentials::None => Vec::new(),
            Credentials::Password(user, password) => {
                vec![(USER_HEADER, user), (PASSWORD_HEADER, password)]
            }
            Credentials::Key(key) => vec![(API_KEY_HEADER, key)],
        };
        for (name, value) in shown {
            request
                .metadata_mut()
                .insert_bin(name, MetadataValue::from_bytes(value.as_bytes()));
        }
        if let Some(node) = &self.target_node {
            let node = node
                .parse()
                .map_err(|_| Status::invalid_argument("invalid node name"))?;
            request.metadata_mut().insert(TARGET_NODE_HEADER, node);
        }
        Ok(request)
    }
}
