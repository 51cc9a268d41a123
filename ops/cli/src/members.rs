//! The `tandem cluster` commands that call a running node.

use std::process::ExitCode;

use proto::call::Call;
use proto::ops::{
    FinalizeUpgradeRequest, InviteRequest, RemoveRequest, ReplaceRequest, RevokeRequest,
    RotateRequest, ShowMembersRequest, ShowUpgradeRequest,
};

use crate::args::{MembersOptions, RemoveArgs, ReplaceArgs, RevokeArgs, TokenArgs, UpgradeCommand};
use crate::client::Client;
use crate::failure::Failure;
use crate::show::{Page, finish};
use crate::view::View;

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
    finish(members(&action).await, action.options().json)
}

/// Sends the membership request to the node and returns the output.
pub async fn members(action: &MembersAction) -> Result<Page, Failure> {
    match action {
        MembersAction::Token(args) => {
            let (kind, life_s) = (args.kind.as_str().to_owned(), args.life.0.as_secs());
            send(action, InviteRequest { kind, life_s }).await
        }
        MembersAction::Revoke(args) => {
            let ids = args.ids.clone();
            send(action, RevokeRequest { ids }).await
        }
        MembersAction::Remove(args) => {
            let (name, force) = (args.name.clone(), args.force);
            send(action, RemoveRequest { name, force }).await
        }
        MembersAction::Replace(args) => {
            let request = ReplaceRequest {
                name: args.name.clone(),
                life_s: args.life.0.as_secs(),
                force: args.force,
            };
            send(action, request).await
        }
        MembersAction::Rotate(_) => send(action, RotateRequest {}).await,
        MembersAction::Status(_) => send(action, ShowMembersRequest {}).await,
        MembersAction::Upgrade(UpgradeCommand::Status(_)) => {
            send(action, ShowUpgradeRequest {}).await
        }
        MembersAction::Upgrade(UpgradeCommand::Finalize(_)) => {
            send(action, FinalizeUpgradeRequest {}).await
        }
    }
}

async fn send<C: Call<Reply: View>>(action: &MembersAction, request: C) -> Result<Page, Failure> {
    let options = action.options();
    let client = Client::connect(&options.socket, None).await?;
    let reply = client.call(request).await.map_err(|failure| {
        if !C::SPEC.get.is_empty() {
            failure
        } else if matches!(action, MembersAction::Upgrade(_)) {
            failure.for_mutating_call(&options.socket, "tandem cluster upgrade status")
        } else {
            failure.for_mutating_call(&options.socket, "tandem cluster status")
        }
    })?;
    Page::from_reply(&reply, options.json)
}
