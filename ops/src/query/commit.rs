//! The parameters of a commit.

use std::time::Duration;

use proto::ops::CommitConfigRequest;
use types::Revision;
use types::access::Caller;

/// A request to commit a configuration.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct CommitParams {
    /// The complete configuration in the text syntax, not validated yet.
    pub config_text: String,
    /// The revision on which the change is based. Defaults to the latest revision known to the node.
    pub base_revision: Option<Revision>,
    /// Alternative to `text`: restore the configuration from this many commits before the base.
    pub commits_to_roll_back: Option<u32>,
    /// Alternative to `text`: edit lines to apply to the base revision.
    pub edit_commands: Vec<String>,
    /// The commit comment; may be empty.
    pub comment: String,
    /// If set, the commit is rolled back unless it is confirmed within this time.
    pub confirm_within: Option<Duration>,
    /// Whether to skip validation on the peer.
    pub skips_peer_validation: bool,
    /// Whether to only validate the configuration and report its impact.
    pub dry_run: bool,
    /// Whether the request repeats one whose reply was lost.
    pub is_repeat: bool,
    /// If set, the only parts of the configuration that the author may change.
    pub writable_config_paths: Option<Vec<String>>,
}

impl CommitParams {
    /// Builds the commit parameters from `request` and the resource restrictions of its `author`.
    pub fn new(request: CommitConfigRequest, author: &Caller) -> Self {
        Self {
            config_text: request.text,
            base_revision: request.base.map(Revision),
            commits_to_roll_back: request.rollback,
            edit_commands: request.edits,
            comment: request.comment,
            confirm_within: request.confirm_within_ms.map(Duration::from_millis),
            skips_peer_validation: request.validate_local,
            dry_run: request.dry_run,
            is_repeat: request.is_repeat,
            writable_config_paths: author.resources.clone(),
        }
    }
}
