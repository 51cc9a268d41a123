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
use crate::show::{Page, print, status};

/// A node that does not begin a drill says so earlier.
const REFUSED_BY_THEN: Duration = Duration::from_secs(1);

/// Runs `tandem request …` and says how it went.
pub async fn run_request(command: RequestCommand) -> ExitCode {
    let done = request(&command).await.and_then(|page| print(&page));
    status(done, command.options().json)
}

/// Tells the node and returns what to print.
#[expect(clippy::too_many_lines, reason = "a table with a row for each order")]
pub async fn request(command: &RequestCommand) -> Result<Page, Failure> {
    /// One call, one reply, one page: the calls differ in their types alone.
    macro_rules! tell {
        ($call:ident, $request:expr) => {
            tell!(change, $call, $request)
        };
        ($way:ident, $call:ident, $request:expr) => {{
            let socket = &command.options().socket;
            let client = Client::connect(socket, command.options().node.as_deref()).await?;
            let request = $request;
            let told = client.$way(|mut node| async move { node.$call(request).await });
            let reply = told
                .await
                .map_err(|failure| failure.of_a_change(socket, look_at(command)))?;
            Page::of(&reply, command.options().json)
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
            // Whoever is refused hears so at once, and nothing of this. Cancel safe: both are kept, or only wait.
            tokio::select! {
                page = &mut page => page,
                () = tokio::time::sleep(REFUSED_BY_THEN), if !args.options.json => {
                    writeln!(io::stderr(), "{}", meanwhile(args.kind))?;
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

/// For whoever waits for the end of a drill.
const fn meanwhile(kind: DrillKind) -> &'static str {
    match kind {
        DrillKind::Switchover | DrillKind::Link => "Making the peer active for ten seconds …",
        DrillKind::Node => "Simulating a node failure; the peer will take over for ten seconds …",
    }
}

/// What shows whether an order was followed.
const fn look_at(command: &RequestCommand) -> &'static str {
    match command {
        RequestCommand::Alarms(_) => "tandem show alarms",
        RequestCommand::Stats(_) => "tandem show stats",
        RequestCommand::Ha(_) => "tandem show ha",
        RequestCommand::Cluster(_) => "tandem show cluster",
        RequestCommand::Routing(RoutingRequest::ClearArp(_)) => "tandem show neighbors",
        RequestCommand::Routing(_) => "tandem show routing convergence",
    }
}
