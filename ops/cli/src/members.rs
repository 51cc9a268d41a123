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
use crate::show::{Page, print, status};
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

/// Asks, and says how it went.
pub async fn run_members(question: MembersAction) -> ExitCode {
    let done = members(&question).await.and_then(|page| print(&page));
    status(done, question.options().json)
}

/// Asks, and returns what to print.
#[expect(clippy::too_many_lines, reason = "a table with a row for each command")]
pub async fn members(question: &MembersAction) -> Result<Page, Failure> {
    /// One call, one reply, one page: the calls differ in their types alone.
    macro_rules! ask {
        ($call:ident, $request:expr) => {{
            let socket = &question.options().socket;
            let client = Client::connect(socket, None).await?;
            let request = $request;
            let asked = client
                .ask_on(|channel| async move { MembersClient::new(channel).$call(request).await });
            let reply = asked.await.map_err(|failure| match question {
                MembersAction::Status(_) | MembersAction::Upgrade(UpgradeCommand::Status(_)) => {
                    failure
                }
                MembersAction::Upgrade(UpgradeCommand::Finalize(_)) => {
                    failure.of_a_change(socket, "tandem cluster upgrade status")
                }
                MembersAction::Token(_)
                | MembersAction::Revoke(_)
                | MembersAction::Remove(_)
                | MembersAction::Replace(_)
                | MembersAction::Rotate(_) => failure.of_a_change(socket, "tandem cluster status"),
            })?;
            page(&reply, question.options())
        }};
    }
    match question {
        MembersAction::Token(args) => ask!(
            invite,
            InviteRequest {
                kind: args.kind.word().to_owned(),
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
        let look = ViewOptions {
            rows: Rows::All,
            in_full: false,
        };
        format!("{}\n{}", heading(reply.stamp()), reply.body(look))
    };
    Ok(Page {
        out,
        err: String::new(),
    })
}
