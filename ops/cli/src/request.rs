//! `tandem request`: sends an operation to a node and prints the result.

use std::io::{self, Write};
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use proto::call::Call;
use proto::ops::{
    AcknowledgeAlarmsRequest, ClearBgpRequest, ClearNeighborsRequest, ClearStatsRequest,
    ClearTunnelRoutesRequest, DrillRequest, DropCandidatesRequest, MaintenanceRequest,
    ReconnectUplinkRequest, RestartRoutingRequest, SurviveClusterRequest, SwitchoverRequest,
    TestNotificationsRequest, ThawClusterRequest,
};
use proto::ops::{ClearDhcpLeasesRequest, ReleaseDhcpLeaseRequest, RenewDhcpLeaseRequest};

use crate::args::{
    AlarmsRequest, ClusterRequest, DrillArgs, DrillKind, HaRequest, MaintenanceArgs,
    RequestCommand, RoutingRequest,
};
use crate::args::{DhcpRequest, NotificationsRequest, UplinkRequest};
use crate::client::Client;
use crate::failure::Failure;
use crate::render::saturating_millis;
use crate::show::{CliOutput, print_result};
use crate::view::View;

/// Delay before the progress message of a drill is printed. A node that rejects the drill replies sooner.
const DRILL_PROGRESS_MESSAGE_DELAY: Duration = Duration::from_secs(1);

/// Runs `tandem request …`, prints the result and returns the exit status.
pub async fn run_request(command: RequestCommand) -> ExitCode {
    print_result(request(&command).await, command.options().json)
}

/// Sends the request to the node and returns the output.
pub async fn request(command: &RequestCommand) -> Result<CliOutput, Failure> {
    match command {
        RequestCommand::Alarms(AlarmsRequest::Acknowledge { ids, comment, .. }) => {
            let (ids, comment) = (ids.clone(), comment.clone());
            send_request(command, AcknowledgeAlarmsRequest { ids, comment }).await
        }
        RequestCommand::Notifications(test) => test_notifications(test.clone()).await,
        RequestCommand::Stats(_) => send_request(command, ClearStatsRequest {}).await,
        RequestCommand::Dhcp(dhcp) => send_dhcp_request(command, dhcp).await,
        RequestCommand::Uplink(uplink) => send_request(command, reconnect_request(uplink)).await,
        RequestCommand::Ha(HaRequest::Switchover(args)) => {
            let request = SwitchoverRequest {
                group: args.group.clone(),
                dry_run: args.dry_run,
                force: args.force,
            };
            send_request(command, request).await
        }
        RequestCommand::Ha(HaRequest::Maintenance(args)) => {
            send_request(command, maintenance_request(args)).await
        }
        RequestCommand::Ha(HaRequest::Drill(args)) => {
            let mut page = pin!(send_request(command, drill_request(args)));
            // A rejection arrives before the delay ends, so it gets no progress message. Cancel safe: the call is
            // pinned, and the timer has no state to lose.
            tokio::select! {
                page = &mut page => page,
                () = tokio::time::sleep(DRILL_PROGRESS_MESSAGE_DELAY), if !args.options.json => {
                    writeln!(io::stderr(), "{}", drill_progress_message(args.kind))?;
                    page.await
                }
            }
        }
        RequestCommand::Cluster(ClusterRequest::ForceQuorum(args)) => {
            send_request(command, SurviveClusterRequest { force: args.force }).await
        }
        RequestCommand::Routing(routing) => send_routing_request(command, routing).await,
        RequestCommand::Cluster(ClusterRequest::Unfreeze(_)) => {
            send_request(command, ThawClusterRequest {}).await
        }
        RequestCommand::Cluster(ClusterRequest::DropCandidate(args)) => {
            let names = args.names.clone();
            send_request(command, DropCandidatesRequest { names }).await
        }
    }
}

async fn send_routing_request(
    command: &RequestCommand,
    request: &RoutingRequest,
) -> Result<CliOutput, Failure> {
    match request {
        RoutingRequest::ClearArp(args) => {
            let request = ClearNeighborsRequest {
                interface: args.interface.clone(),
                address: args.ip.clone(),
            };
            send_request(command, request).await
        }
        RoutingRequest::ClearBgp(args) => {
            let request = ClearBgpRequest {
                neighbor: args.neighbor.clone(),
                soft: args.soft,
            };
            send_request(command, request).await
        }
        RoutingRequest::ClearTunnelRoutes(args) => {
            let prefix = args.prefix.clone();
            send_request(command, ClearTunnelRoutesRequest { prefix }).await
        }
        RoutingRequest::Restart(_) => send_request(command, RestartRoutingRequest {}).await,
    }
}

async fn test_notifications(request: NotificationsRequest) -> Result<CliOutput, Failure> {
    let NotificationsRequest::Test {
        receiver,
        text,
        options,
    } = request;
    let client = Client::from_options(&options).await?;
    let reply = client
        .call(TestNotificationsRequest { receiver, text })
        .await?;
    if reply.servers.iter().any(|it| it.error.is_some()) {
        let results = reply
            .servers
            .iter()
            .map(|it| format!("{}: {}", it.name, it.error.as_deref().unwrap_or("accepted")));
        return Err(Failure::command(results.collect::<Vec<_>>().join("\n")));
    }
    CliOutput::from_reply(&reply, options.json)
}

fn reconnect_request(request: &UplinkRequest) -> ReconnectUplinkRequest {
    let UplinkRequest::Reconnect { interface, .. } = request.clone();
    ReconnectUplinkRequest { interface }
}

async fn send_dhcp_request(
    command: &RequestCommand,
    request: &DhcpRequest,
) -> Result<CliOutput, Failure> {
    match request.clone() {
        DhcpRequest::ClearLease(args) => {
            let (lease, interface) = (args.lease, args.interface);
            send_request(command, ClearDhcpLeasesRequest { lease, interface }).await
        }
        DhcpRequest::Renew { interface, .. } => {
            send_request(command, RenewDhcpLeaseRequest { interface }).await
        }
        DhcpRequest::Release {
            interface, renew, ..
        } => send_request(command, ReleaseDhcpLeaseRequest { interface, renew }).await,
    }
}

async fn send_request(
    command: &RequestCommand,
    request: impl Call<Reply: View>,
) -> Result<CliOutput, Failure> {
    let options = command.options();
    let client = Client::from_options(options).await?;
    let reply = client.call(request).await;
    let check = show_command_to_check_outcome(command);
    let reply = reply.map_err(|failure| failure.for_mutating_call(&options.socket, check))?;
    CliOutput::from_reply(&reply, options.json)
}

fn maintenance_request(args: &MaintenanceArgs) -> MaintenanceRequest {
    MaintenanceRequest {
        end: args.end,
        time_ms: saturating_millis(args.time.0),
        why: args.why.clone(),
        force: args.force,
    }
}

fn drill_request(args: &DrillArgs) -> DrillRequest {
    DrillRequest {
        plays_dead: args.kind == DrillKind::Node,
        group: args.group.clone(),
        loses_link: args.kind == DrillKind::Link,
        interface: args.interface.clone(),
        loss_limit_percent: Some(args.loss_limit),
    }
}

const fn drill_progress_message(kind: DrillKind) -> &'static str {
    match kind {
        DrillKind::Switchover | DrillKind::Link => "Making the peer active for ten seconds …",
        DrillKind::Node => "Simulating a node failure; the peer will take over for ten seconds …",
    }
}

/// The `show` command that reveals whether `command` took effect.
const fn show_command_to_check_outcome(command: &RequestCommand) -> &'static str {
    match command {
        RequestCommand::Alarms(_) => "tandem show alarms",
        RequestCommand::Notifications(_) => "tandem show notifications",
        RequestCommand::Stats(_) => "tandem show stats",
        RequestCommand::Dhcp(_) => "tandem show dhcp",
        RequestCommand::Uplink(_) => "tandem show uplinks",
        RequestCommand::Ha(_) => "tandem show ha",
        RequestCommand::Cluster(_) => "tandem show cluster",
        RequestCommand::Routing(RoutingRequest::ClearArp(_)) => "tandem show neighbors",
        RequestCommand::Routing(_) => "tandem show routing convergence",
    }
}
