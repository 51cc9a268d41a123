//! Starts an upgrade, a rollback or a reboot of the cluster, and follows its steps.

use std::time::Duration;

use proto::ops::{RolloutReply, ShowRolloutRequest, StartRolloutRequest};

use crate::args::RolloutArgs;
use crate::client::Client;
use crate::failure::Failure;
use crate::show::CliOutput;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The node that this command asks restarts in one of the steps.
const MAX_SILENCE: Duration = Duration::from_mins(10);

pub(super) async fn run(
    action: &str,
    RolloutArgs { no_wait, options }: &RolloutArgs,
) -> Result<CliOutput, Failure> {
    let (client, action) = (
        Client::connect(&options.socket, None).await?,
        action.to_owned(),
    );
    let started = client.call(StartRolloutRequest { action }).await;
    let mut reply = started
        .map_err(|it| it.for_mutating_call(&options.socket, "tandem cluster upgrade progress"))?;
    if reply.steps.iter().filter(|it| it.name != "backup").count() == 1
        && reply.action != "rollback"
    {
        eprintln!("This router has one node, so it stops forwarding during the restart.");
    }
    let (mut printed, mut silence) = (String::new(), Duration::ZERO);
    while !no_wait && reply.state == "running" {
        if let Some(line) = current_step(&reply).filter(|it| *it != printed && !options.json) {
            eprintln!("{line}");
            printed = line;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        let asked = async {
            Client::connect(&options.socket, None)
                .await?
                .call(ShowRolloutRequest {})
                .await
        };
        match asked.await {
            Ok(next) => (reply, silence) = (next, Duration::ZERO),
            Err(failure) if silence >= MAX_SILENCE => return Err(failure),
            Err(_) => silence += POLL_INTERVAL,
        }
    }
    if let Some(error) = &reply.error {
        return Err(Failure::command(format!(
            "the {} has stopped: {error}",
            reply.action
        )));
    }
    CliOutput::from_reply(&reply, options.json)
}

fn current_step(reply: &RolloutReply) -> Option<String> {
    let step = reply.steps.iter().find(|it| it.state != "done")?;
    Some(
        format!("{}: {} {}", step.name, step.state, step.detail)
            .trim_end()
            .to_owned(),
    )
}
