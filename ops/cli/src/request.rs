//! `tandem request`: sends an operation to a node and prints the result.

use std::io::{self, Write};
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use proto::ops::{
    AcknowledgeAlarmsRequest, ClearBgpRequest, ClearNeighborsRequest, ClearStatsRequest,
    DrillRequest, DropCandidatesRequest, MaintenanceRequest, RestartRoutingRequest,
    SurviveClusterRequest, SwitchoverRequest, ThawClusterRequest,
};

use crate::args::{
    AlarmsRequest, ClusterRequest, DrillArgs, DrillKind, HaRequest, MaintenanceArgs,
    RequestCommand, RoutingRequest,
};
use crate::client::Client;
use crate::failure::Failure;
use crate::show::{Page, exit_status, print};

/// Delay before the progress message of a drill is printed. A node that rejects the drill replies sooner.
const DRILL_PROGRESS_DELAY: Duration = Duration::from_secs(1);

/// Runs `tandem request …`, prints the result and returns the exit status.
pub async fn run_request(command: RequestCommand) -> ExitCode {
    let done = request(&command).await.and_then(|page| print(&page));
    exit_status(done, command.options().json)
}

/// Sends the request to the node and returns the output.
#[expect(clippy::too_many_lines, reason = "a table with a row for each request")]
pub async fn request(command: &RequestCommand) -> Result<Page, Failure> {
    /// Makes one call and formats its reply. A macro, because each call has its own types.
    macro_rules! tell {
        ($call:ident, $request:expr) => {
            tell!(change, $call, $request)
        };
        ($way:ident, $call:ident, $request:expr) => {{
            let socket = &command.options().socket;
            let client = Client::connect(socket, command.options().node.as_deref()).await?;
            let request = $request;
            let told = client.$way(|mut node| async move { node.$call(request).await });
            let reply = told.await.map_err(|failure| {
                failure.for_mutating_call(socket, verification_command(command))
            })?;
            Page::from_reply(&reply, command.options().json)
        }};
    }
    match command {
        RequestCommand::Alarms(AlarmsRequest::Acknowledge { ids, comment, .. }) => {
            let (ids, comment) = (ids.clone(), comment.clone());
            tell!(
                manage,
                acknowledge_alarms,
                AcknowledgeAlarmsRequest { ids, comment }
            )
        }
        RequestCommand::Stats(_) => tell!(manage, clear_stats, ClearStatsRequest {}),
        RequestCommand::Ha(HaRequest::Switchover(args)) => tell!(
            switchover,
            SwitchoverRequest {
                group: args.group.clone(),
                dry_run: args.dry_run,
                force: args.force,
            }
        ),
        RequestCommand::Ha(HaRequest::Maintenance(args)) => tell!(maintain, maintenance(args)),
        RequestCommand::Ha(HaRequest::Drill(args)) => {
            let mut page = pin!(async { tell!(drill, drill(args)) });
            // A rejection arrives before the delay ends, so it gets no progress message. Cancel safe: the call is
            // pinned, and the timer has no state to lose.
            tokio::select! {
                page = &mut page => page,
                () = tokio::time::sleep(DRILL_PROGRESS_DELAY), if !args.options.json => {
                    writeln!(io::stderr(), "{}", drill_progress_message(args.kind))?;
                    page.await
                }
            }
        }
        RequestCommand::Cluster(ClusterRequest::Survive(args)) => {
            tell!(survive_cluster, SurviveClusterRequest { force: args.force })
        }
        RequestCommand::Routing(RoutingRequest::ClearArp(args)) => tell!(
            diagnose,
            clear_neighbors,
            ClearNeighborsRequest {
                interface: args.interface.clone(),
                address: args.ip.clone()
            }
        ),
        RequestCommand::Routing(RoutingRequest::ClearBgp(args)) => tell!(
            clear_bgp,
            ClearBgpRequest {
                neighbor: args.neighbor.clone(),
                soft: args.soft
            }
        ),
        RequestCommand::Routing(RoutingRequest::Restart(_)) => {
            tell!(restart_routing, RestartRoutingRequest {})
        }
        RequestCommand::Cluster(ClusterRequest::Thaw(_)) => {
            tell!(thaw_cluster, ThawClusterRequest {})
        }
        RequestCommand::Cluster(ClusterRequest::DropCandidate(args)) => tell!(
            drop_candidates,
            DropCandidatesRequest {
                names: args.names.clone()
            }
        ),
    }
}

fn maintenance(args: &MaintenanceArgs) -> MaintenanceRequest {
    MaintenanceRequest {
        end: args.end,
        time_ms: u64::try_from(args.time.0.as_millis()).unwrap_or(u64::MAX),
        why: args.why.clone(),
        force: args.force,
    }
}

fn drill(args: &DrillArgs) -> DrillRequest {
    DrillRequest {
        plays_dead: args.kind == DrillKind::Node,
        group: args.group.clone(),
        loses_link: args.kind == DrillKind::Link,
        interface: args.interface.clone(),
        loss_limit_percent: Some(args.loss_limit),
    }
}

/// The progress message to print while a drill runs.
const fn drill_progress_message(kind: DrillKind) -> &'static str {
    match kind {
        DrillKind::Switchover | DrillKind::Link => "Making the peer active for ten seconds …",
        DrillKind::Node => "Simulating a node failure; the peer will take over for ten seconds …",
    }
}

/// The `show` command that reveals whether `command` took effect.
const fn verification_command(command: &RequestCommand) -> &'static str {
    match command {
        RequestCommand::Alarms(_) => "tandem show alarms",
        RequestCommand::Stats(_) => "tandem show stats",
        RequestCommand::Ha(_) => "tandem show ha",
        RequestCommand::Cluster(_) => "tandem show cluster",
        RequestCommand::Routing(RoutingRequest::ClearArp(_)) => "tandem show neighbors",
        RequestCommand::Routing(_) => "tandem show routing convergence",
    }
}
