//! The `tandem cluster` commands that call a running node.

use std::process::ExitCode;

use proto::ops::members_client::MembersClient;
use proto::ops::{
    FinalizeUpgradeRequest, InviteRequest, RemoveRequest, ReplaceRequest, RevokeRequest,
    RotateRequest, ShowMembersRequest, ShowUpgradeRequest,
};

use crate::args::{
    MembersOptions, RemoveArgs, ReplaceArgs, RevokeArgs, Rows, TokenArgs, UpgradeCommand,
};
use crate::client::Client;
use crate::failure::Failure;
use crate::show::{Page, exit_status, print};
use crate::view::{View, ViewOptions, heading};

/// A membership request to a running node.
#[derive(Clone, Debug)]
pub enum MembersAction {
    /// `tandem cluster token`.
    Token(TokenArgs),
    /// `tandem cluster revoke`.
    Revoke(RevokeArgs),
    /// `tandem cluster remove`.
    Remove(RemoveArgs),
    /// `tandem cluster replace`.
    Replace(ReplaceArgs),
    /// `tandem cluster rotate`.
    Rotate(MembersOptions),
    /// `tandem cluster status`.
    Status(MembersOptions),
    /// `tandem cluster upgrade …`.
    Upgrade(UpgradeCommand),
}

impl MembersAction {
    const fn options(&self) -> &MembersOptions {
        match self {
            Self::Token(args) => &args.options,
            Self::Revoke(args) => &args.options,
            Self::Remove(args) => &args.options,
            Self::Replace(args) => &args.options,
            Self::Rotate(options)
            | Self::Status(options)
            | Self::Upgrade(UpgradeCommand::Status(options) | UpgradeCommand::Finalize(options)) => {
                options
            }
        }
    }
}

/// Runs a `tandem cluster` command, prints the result and returns the exit status.
pub async fn run_members(action: MembersAction) -> ExitCode {
    let done = members(&action).await.and_then(|page| print(&page));
    exit_status(done, action.options().json)
}

/// Sends the membership request to the node and returns the output.
#[expect(clippy::too_many_lines, reason = "a table with a row for each command")]
pub async fn members(action: &MembersAction) -> Result<Page, Failure> {
    /// Makes one call and formats its reply. A macro, because each call has its own types.
    macro_rules! ask {
        ($call:ident, $request:expr) => {{
            let socket = &action.options().socket;
            let client = Client::connect(socket, None).await?;
            let request = $request;
            let asked = client.call_service(|channel| async move {
                MembersClient::new(channel).$call(request).await
            });
            let reply = asked.await.map_err(|failure| match action {
                MembersAction::Status(_) | MembersAction::Upgrade(UpgradeCommand::Status(_)) => {
                    failure
                }
                MembersAction::Upgrade(UpgradeCommand::Finalize(_)) => {
                    failure.for_mutating_call(socket, "tandem cluster upgrade status")
                }
                MembersAction::Token(_)
                | MembersAction::Revoke(_)
                | MembersAction::Remove(_)
                | MembersAction::Replace(_)
                | MembersAction::Rotate(_) => {
                    failure.for_mutating_call(socket, "tandem cluster status")
                }
            })?;
            page(&reply, action.options())
        }};
    }
    match action {
        MembersAction::Token(args) => ask!(
            invite,
            InviteRequest {
                kind: args.kind.as_str().to_owned(),
                life_s: args.life.0.as_secs(),
            }
        ),
        MembersAction::Revoke(args) => ask!(
            revoke,
            RevokeRequest {
                ids: args.ids.clone(),
            }
        ),
        MembersAction::Remove(args) => ask!(
            remove,
            RemoveRequest {
                name: args.name.clone(),
                force: args.force,
            }
        ),
        MembersAction::Replace(args) => ask!(
            replace,
            ReplaceRequest {
                name: args.name.clone(),
                life_s: args.life.0.as_secs(),
                force: args.force,
            }
        ),
        MembersAction::Rotate(_) => ask!(rotate, RotateRequest {}),
        MembersAction::Status(_) => ask!(show_members, ShowMembersRequest {}),
        MembersAction::Upgrade(UpgradeCommand::Status(_)) => {
            ask!(show_upgrade, ShowUpgradeRequest {})
        }
        MembersAction::Upgrade(UpgradeCommand::Finalize(_)) => {
            ask!(finalize_upgrade, FinalizeUpgradeRequest {})
        }
    }
}

fn page<V: View>(reply: &V, options: &MembersOptions) -> Result<Page, Failure> {
    let out = if options.json {
        serde_json::to_string(reply)? + "\n"
    } else {
        let view_options = ViewOptions {
            rows: Rows::All,
            detailed: false,
        };
        format!("{}\n{}", heading(reply.stamp()), reply.body(view_options))
    };
    Ok(Page {
        out,
        err: String::new(),
    })
}
