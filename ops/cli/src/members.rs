//! The `tandem cluster` commands that call a running node.

mod rollout;

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use proto::call::Call;
use proto::ops::{
    FinalizeUpgradeRequest, InviteRequest, RemoveRequest, ReplaceRequest, RevokeRequest,
    RotateRequest, SetAddressesRequest, ShowHaRequest, ShowMembersRequest, ShowRolloutRequest,
    ShowUpgradeRequest, ShowVersionRequest, StartRolloutRequest,
};

use crate::args::{
    MembersOptions, RemoveArgs, ReplaceArgs, RevokeArgs, RolloutArgs, SetAddressArgs, TokenArgs,
    UpgradeCommand,
};
use crate::client::Client;
use crate::failure::Failure;
use crate::show::{CliOutput, print_result};
use crate::view::View;

const START_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A membership request to a running node.
#[derive(Clone, Debug)]
pub enum MembersAction {
    /// Creates a join token: `tandem cluster token`.
    Token(TokenArgs),
    /// Revokes join tokens: `tandem cluster revoke`.
    Revoke(RevokeArgs),
    /// Removes a member: `tandem cluster remove`.
    Remove(RemoveArgs),
    /// Creates a token to replace a member: `tandem cluster replace`.
    Replace(ReplaceArgs),
    /// Moves a member: `tandem cluster set-address`.
    SetAddress(SetAddressArgs),
    /// Renews the node's certificate: `tandem cluster rotate`.
    Rotate(MembersOptions),
    /// Lists the members: `tandem cluster status`.
    Status(MembersOptions),
    /// Shows or finalizes a rolling upgrade: `tandem cluster upgrade …`.
    Upgrade(UpgradeCommand),
    /// Reboots all members: `tandem cluster reboot`.
    Reboot(RolloutArgs),
}

impl MembersAction {
    const fn options(&self) -> &MembersOptions {
        match self {
            Self::Token(args) => &args.options,
            Self::Revoke(args) => &args.options,
            Self::Remove(args) => &args.options,
            Self::Replace(args) => &args.options,
            Self::SetAddress(args) => &args.options,
            Self::Reboot(args)
            | Self::Upgrade(UpgradeCommand::Start(args) | UpgradeCommand::Rollback(args)) => {
                &args.options
            }
            Self::Rotate(options)
            | Self::Status(options)
            | Self::Upgrade(
                UpgradeCommand::Progress(options)
                | UpgradeCommand::Stop(options)
                | UpgradeCommand::Status(options)
                | UpgradeCommand::Finalize(options),
            ) => options,
        }
    }
}

/// Runs a `tandem cluster` command, prints the result and returns the exit status.
pub async fn run_members(action: MembersAction) -> ExitCode {
    print_result(call_members_api(&action).await, action.options().json)
}

/// Sends the membership request to the node and returns the output.
pub async fn call_members_api(action: &MembersAction) -> Result<CliOutput, Failure> {
    match action {
        MembersAction::Token(args) => {
            wait_for_start(&args.options.socket, Duration::from_secs(args.wait.into())).await;
            let (kind, life_s) = (args.kind.as_str().to_owned(), args.ttl.0.as_secs());
            send_request(action, InviteRequest { kind, life_s }).await
        }
        MembersAction::Revoke(args) => {
            let ids = args.ids.clone();
            send_request(action, RevokeRequest { ids }).await
        }
        MembersAction::Remove(args) => {
            let (name, force) = (args.name.clone(), args.force);
            send_request(action, RemoveRequest { name, force }).await
        }
        MembersAction::Replace(args) => {
            let request = ReplaceRequest {
                name: args.name.clone(),
                life_s: args.ttl.0.as_secs(),
                force: args.force,
            };
            send_request(action, request).await
        }
        MembersAction::SetAddress(args) => {
            let request = SetAddressesRequest {
                name: args.name.clone(),
                addresses: args.addresses.iter().map(ToString::to_string).collect(),
                force: args.force,
            };
            send_request(action, request).await
        }
        MembersAction::Rotate(_) => send_request(action, RotateRequest {}).await,
        MembersAction::Status(_) => send_request(action, ShowMembersRequest {}).await,
        MembersAction::Reboot(args) => rollout::run("reboot", args).await,
        MembersAction::Upgrade(UpgradeCommand::Start(args)) => rollout::run("upgrade", args).await,
        MembersAction::Upgrade(UpgradeCommand::Rollback(args)) => {
            rollout::run("rollback", args).await
        }
        MembersAction::Upgrade(UpgradeCommand::Progress(_)) => {
            send_request(action, ShowRolloutRequest {}).await
        }
        MembersAction::Upgrade(UpgradeCommand::Stop(_)) => {
            send_request(
                action,
                StartRolloutRequest {
                    action: "stop".to_owned(),
                },
            )
            .await
        }
        MembersAction::Upgrade(UpgradeCommand::Status(_)) => {
            send_request(action, ShowUpgradeRequest {}).await
        }
        MembersAction::Upgrade(UpgradeCommand::Finalize(_)) => {
            send_request(action, FinalizeUpgradeRequest {}).await
        }
    }
}

/// Waits for at most `limit` while the node may be starting. The request that follows reports any remaining fault.
async fn wait_for_start(socket: &Path, limit: Duration) {
    if limit.is_zero() || !may_be_starting(socket, limit).await {
        return;
    }
    eprintln!(
        "Waiting up to {} s for the node at {} to start.",
        limit.as_secs(),
        socket.display()
    );
    let started = async {
        while may_be_starting(socket, limit).await {
            tokio::time::sleep(START_POLL_INTERVAL).await;
        }
    };
    let _late = tokio::time::timeout(limit, Box::pin(started)).await;
}

/// Whether the node does not answer yet, or has run for less than `limit` and has no leader.
async fn may_be_starting(socket: &Path, limit: Duration) -> bool {
    let awaits_leader = async {
        let client = Client::connect(socket, None).await?;
        let uptime = Duration::from_millis(client.call(ShowVersionRequest {}).await?.uptime_ms);
        let leaders = client.call(ShowHaRequest {}).await?.leaders;
        Ok(uptime < limit && leaders.and_then(|it| it.control).is_none())
    };
    awaits_leader.await.unwrap_or_else(|failure| {
        matches!(
            failure,
            Failure::NoSocket { .. }
                | Failure::ConnectionRefused { .. }
                | Failure::ConnectionLost { .. }
                | Failure::NodeError { .. }
        )
    })
}

async fn send_request<C: Call<Reply: View>>(
    action: &MembersAction,
    request: C,
) -> Result<CliOutput, Failure> {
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
    CliOutput::from_reply(&reply, options.json)
}
