//! `tandem show`: queries a node once or repeatedly and prints text or JSON.

mod requests;

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;

use proto::ops::{
    ShowAlarmsRequest, ShowClusterRequest, ShowConfigHistoryRequest, ShowDhcpRequest,
    ShowDropsRequest, ShowHaDriftRequest, ShowHaExplainRequest, ShowHaHistoryRequest,
    ShowHaLinksRequest, ShowHaRequest, ShowInterfacesRequest, ShowMulticastRequest,
    ShowNeighborsRequest, ShowPeersRequest, ShowPlatformRequest, ShowProcessorsRequest,
    ShowRedundancyGroupsRequest, ShowRetentionRequest, ShowRoutingRequest, ShowServicePathsRequest,
    ShowStatsRequest, ShowVersionRequest, ShowVrrpRequest,
};

use crate::args::{HaView, RibPart, SessionsArgs, ShowCommand, SystemView, UtilizationView};
use crate::client::Client;
use crate::failure::{EXIT_PARTIAL, Failure};
use crate::render::{fit, printable};
use crate::stopwatch::Stopwatch;
use crate::view::{
    self, Part, View, ViewOptions, alarm_events, alarms, bgp_summary, catalog, events, explained,
    heading, one_alarm, ospf_neighbors, recovery, rib_summary,
};

/// Moves the cursor home and clears the screen, so that a watched page stays in its place.
const CLEAR: &str = "\x1b[H\x1b[2J";

/// A command's output, by stream.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Page {
    /// For standard output.
    pub out: String,
    /// For standard error: what surrounds text that must stay loadable.
    pub err: String,
}

impl From<String> for Page {
    fn from(out: String) -> Self {
        Self {
            out,
            err: String::new(),
        }
    }
}

impl Page {
    /// The whole of an answer to an order.
    pub(crate) fn of(reply: &impl View, json: bool) -> Result<Self, Failure> {
        Ok(Self::from(if json {
            serde_json::to_string(reply)? + "\n"
        } else {
            format!(
                "{}\n{}",
                heading(reply.stamp()),
                reply.body(ViewOptions::WHOLE)
            )
        }))
    }
}

/// The value of `--node` for both.
pub(crate) const ALL: &str = "all";

/// Runs `tandem show …` and says how it went.
pub async fn run_show(command: ShowCommand) -> ExitCode {
    let json = command.options().json;
    if let Some(seconds) = command.options().watch {
        return status(
            watch(&command, Duration::from_secs(u64::from(seconds))).await,
            json,
        );
    }
    let shown = show_each(&command)
        .await
        .and_then(|(page, exit)| print(&page).map(|()| exit));
    shown.map_or_else(|failure| failure.report(json), ExitCode::from)
}

/// How a command ends that has printed what it had to say, or that tells now why it has not.
pub(crate) fn status(done: Result<(), Failure>, json: bool) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(json),
    }
}

/// Asks once and returns what to print.
pub async fn show(command: &ShowCommand) -> Result<Page, Failure> {
    show_each(command).await.map(|(page, _)| page)
}

/// The same with the exit status: of all nodes, one may have failed to answer.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "every other view is of one node"
)]
pub(crate) async fn show_each(command: &ShowCommand) -> Result<(Page, u8), Failure> {
    let options = command.options();
    let is_about_both = match command {
        ShowCommand::Stats(args) if args.words.is_empty() => {
            return Ok((catalog(options.json).into(), 0));
        }
        // The other node's history is here too, and is wanted most when that one is away.
        ShowCommand::Stats(args) => args.since.is_some(),
        _ => false,
    };
    let node = options.node.as_deref().filter(|_| !is_about_both);
    if node != Some(ALL) {
        return Ok((show_of(command, node).await?, 0));
    }
    let (mut page, mut exit) = (show_of(command, None).await?, 0);
    let client = Client::connect(&options.socket, None).await?;
    if let Some(peer) = client
        .ask(|mut node| async move { node.show_ha(ShowHaRequest {}).await })
        .await?
        .peer
    {
        match show_of(command, Some(&peer.name)).await {
            Ok(other) => {
                page.out
                    .extend([if options.json { "" } else { "\n" }, &other.out]);
                page.err += &other.err;
            }
            Err(failure) => {
                (page.err, exit) = (
                    format!(
                        "{}tandem: no reply from node {}: {failure}\n",
                        page.err, peer.name
                    ),
                    EXIT_PARTIAL,
                );
            }
        }
    }
    Ok((page, exit))
}

#[expect(clippy::too_many_lines, reason = "a table with a row for each command")]
async fn show_of(command: &ShowCommand, node: Option<&str>) -> Result<Page, Failure> {
    /// One call, one reply, one page: the calls differ in their types alone.
    macro_rules! ask {
        ($call:ident, $request:expr) => {
            ask!($call, $request, |reply| reply)
        };
        ($call:ident, $request:expr, |$reply:ident| $page:expr) => {
            ask!(ask: $call, $request, |$reply| $page)
        };
        ($way:ident: $call:ident, $request:expr, |$reply:ident| $page:expr) => {{
            let stopwatch = Stopwatch::start();
            let client = Client::connect(&command.options().socket, node).await?;
            let request = $request;
            let $reply = client
                .$way(|mut node| async move { node.$call(request).await })
                .await?;
            page(&$page, command, &stopwatch)
        }};
    }
    match command {
        ShowCommand::Stats(args) if args.since.is_some() => {
            let since_ms = requests::ago_ms(args.since, &args.options, node).await?;
            ask!(manage: query_stats, requests::history(args, since_ms), |it| it)
        }
        ShowCommand::Alarms(args) => {
            let request = ShowAlarmsRequest {
                shelved: args.part.is_some(),
                id: args.id.clone(),
            };
            let part = if args.id.is_some() { one_alarm } else { alarms };
            ask!(manage: show_alarms, request, |it| Part(it, part))
        }
        ShowCommand::Events(args) => {
            let part = if args.topic.as_deref() == Some("alarm") {
                alarm_events
            } else {
                events
            };
            let since_ms = requests::ago_ms(args.since, &args.options, node).await?;
            ask!(manage: show_events, requests::events(args, since_ms), |it| Part(it, part))
        }
        ShowCommand::Metrics(_) => ask!(manage: show_retention, ShowRetentionRequest {}, |it| it),
        ShowCommand::Config(args) if args.part.as_deref() == Some("version") => {
            ask!(show_config, requests::config(args), |it| Part(
                it,
                view::config_version
            ))
        }
        ShowCommand::Config(args) if args.part.is_some() => {
            ask!(manage: show_config_history, ShowConfigHistoryRequest {}, |it| it)
        }
        ShowCommand::Stats(args) => {
            let words = args.words.clone();
            ask!(show_stats, ShowStatsRequest { words })
        }
        ShowCommand::System(args) => match &args.view {
            None => ask!(show_version, ShowVersionRequest {}, |it| Part(
                it,
                view::system
            )),
            Some(SystemView::Version(_)) => ask!(show_version, ShowVersionRequest {}),
            Some(SystemView::Connectivity { part, .. }) => {
                let part = if part.is_some() {
                    view::internal_connectivity
                } else {
                    view::connectivity
                };
                ask!(show_ha, ShowHaRequest {}, |it| Part(it, part))
            }
            Some(SystemView::Processes(_)) => ask!(show_routing, ShowRoutingRequest {}, |it| Part(
                it,
                view::processes
            )),
            Some(SystemView::Utilization(asked)) => {
                let part = if matches!(
                    asked,
                    UtilizationView::SessionProcessors { detail: None, .. }
                ) {
                    view::utilization
                } else {
                    view::utilization_detail
                };
                ask!(show_processors, ShowProcessorsRequest {}, |it| Part(
                    it, part
                ))
            }
        },
        ShowCommand::DeviceInterface(args) => {
            let (name, part) = (
                args.name.as_ref(),
                if args.part.is_some() {
                    view::device_summary
                } else {
                    view::devices
                },
            );
            ask!(show_interfaces, ShowInterfacesRequest {}, |it| Part(
                view::of_device(it, name)?,
                part
            ))
        }
        ShowCommand::NetworkInterface(_) => {
            ask!(show_interfaces, ShowInterfacesRequest {}, |it| Part(
                it,
                view::network_interfaces
            ))
        }
        ShowCommand::Sessions(
            args @ SessionsArgs {
                by_id: Some(id), ..
            },
        ) => {
            ask!(show_sessions, requests::sessions(args), |it| Part(
                view::found(it, id)?,
                view::one_session
            ))
        }
        ShowCommand::Ha(args) => match &args.view {
            None => ask!(show_ha, ShowHaRequest {}),
            Some(HaView::Drift(_)) => ask!(show_ha_drift, ShowHaDriftRequest {}),
            Some(HaView::Explain(args)) => {
                ask!(show_ha_explain, ShowHaExplainRequest {}, |reply| explained(
                    reply, args
                )?)
            }
            Some(HaView::History(_)) => ask!(show_ha_history, ShowHaHistoryRequest {}),
            Some(HaView::Links(_)) => ask!(show_ha_links, ShowHaLinksRequest {}),
        },
        ShowCommand::Vrrp(_) => ask!(show_vrrp, ShowVrrpRequest {}),
        ShowCommand::RedundancyGroups(_) => {
            ask!(show_redundancy_groups, ShowRedundancyGroupsRequest {})
        }
        ShowCommand::Interfaces(_) => ask!(show_interfaces, ShowInterfacesRequest {}),
        ShowCommand::Peers(_) => ask!(show_peers, ShowPeersRequest {}),
        ShowCommand::ServicePath(_) => ask!(show_service_paths, ShowServicePathsRequest {}),
        ShowCommand::Firewall(_) => {
            ask!(flows: show_firewall, proto::ops::ShowFirewallRequest::default(), |it| it)
        }
        ShowCommand::Service(args) => {
            let request = proto::ops::ShowServicesRequest {
                limit: 0,
                name: args.name.clone(),
            };
            ask!(flows: show_services, request, |it| it)
        }
        ShowCommand::Tenant(args) => {
            let request = proto::ops::ShowTenantsRequest {
                limit: 0,
                name: args.name.clone(),
            };
            ask!(flows: show_tenants, request, |it| it)
        }
        ShowCommand::Sessions(args) if args.part.as_deref() == Some("records") => {
            ask!(flows: show_session_records, proto::ops::ShowSessionRecordsRequest {}, |it| it)
        }
        ShowCommand::Sessions(args) if args.part.is_some() => {
            let request = requests::sessions(args);
            let part = if request.by_peer {
                recovery
            } else {
                view::top_sessions
            };
            ask!(show_sessions, request, |it| Part(it, part))
        }
        ShowCommand::Sessions(args) => ask!(show_sessions, requests::sessions(args)),
        ShowCommand::Cluster(_) => ask!(show_cluster, ShowClusterRequest {}),
        ShowCommand::Fib(args) => ask!(show_fib, requests::fib(args)),
        ShowCommand::Rib(args) if args.part == Some(RibPart::Summary) => {
            ask!(show_rib, requests::rib(args), |it| Part(it, rib_summary))
        }
        ShowCommand::Rib(args) => ask!(show_rib, requests::rib(args)),
        ShowCommand::Routing(_) => ask!(show_routing, ShowRoutingRequest {}),
        ShowCommand::Bgp(_) => ask!(show_routing, ShowRoutingRequest {}, |it| Part(
            it,
            bgp_summary
        )),
        ShowCommand::Ospf(_) => ask!(show_routing, ShowRoutingRequest {}, |it| Part(
            it,
            ospf_neighbors
        )),
        ShowCommand::Drops(args) if args.part.is_some() => {
            let request = proto::ops::ShowRecentDropsRequest {
                limit: 0,
                address: args.address.clone(),
                reason: args.reason.clone(),
            };
            ask!(flows: show_recent_drops, request, |it| it)
        }
        ShowCommand::Drops(_) => ask!(show_drops, ShowDropsRequest {}),
        ShowCommand::Config(args) => ask!(show_config, requests::config(args)),
        ShowCommand::Dhcp(_) => ask!(show_dhcp, ShowDhcpRequest {}),
        ShowCommand::Igmp(_) => ask!(show_multicast, ShowMulticastRequest {}, |it| Part(
            it,
            view::igmp
        )),
        ShowCommand::Pim(_) => ask!(show_multicast, ShowMulticastRequest {}, |it| Part(
            it,
            view::pim
        )),
        ShowCommand::Mroute(_) => ask!(show_multicast, ShowMulticastRequest {}, |it| Part(
            it,
            view::mroute
        )),
        ShowCommand::Neighbors(_) => ask!(show_neighbors, ShowNeighborsRequest {}),
        ShowCommand::Processors(_) => ask!(show_processors, ShowProcessorsRequest {}),
        ShowCommand::Platform(_) => ask!(show_platform, ShowPlatformRequest {}),
        ShowCommand::Version(_) => ask!(show_version, ShowVersionRequest {}),
    }
}

/// Asks until interrupted. A node that does not answer is reported and asked again: whoever watches
/// a failover watches nodes die and return.
async fn watch(command: &ShowCommand, pause: Duration) -> Result<(), Failure> {
    let clears = !command.options().json && io::stdout().is_terminal();
    loop {
        match show(command).await {
            Ok(page) => {
                if clears {
                    clear_screen()?;
                }
                print(&page)?;
            }
            Err(failure) => failure.say(command.options().json),
        }
        tokio::time::sleep(pause).await;
    }
}

fn page<V: View>(reply: &V, command: &ShowCommand, stopwatch: &Stopwatch) -> Result<Page, Failure> {
    if command.options().json {
        let out = serde_json::to_string(reply)? + "\n";
        return Ok(Page {
            out,
            err: String::new(),
        });
    }
    let look = ViewOptions {
        rows: command.options().rows,
        in_full: matches!(command, ShowCommand::Drops(args) if args.all)
            || matches!(command, ShowCommand::Vrrp(args) if args.detail.is_some()),
    };
    let top = heading(reply.stamp());
    let body = reply.body(look);
    let end = format!(
        "Completed in {:.2} seconds\n",
        stopwatch.elapsed().as_secs_f64()
    );
    Ok(if V::LOADABLE {
        Page {
            out: body,
            err: top + &reply.beside() + &end,
        }
    } else {
        Page {
            out: format!("{top}\n{body}{end}"),
            err: String::new(),
        }
    })
}

/// Clears the terminal when the next page is printed.
pub(crate) fn clear_screen() -> io::Result<()> {
    io::stdout().write_all(CLEAR.as_bytes())
}

/// Writes a page to its streams, with control characters escaped.
pub(crate) fn print(page: &Page) -> Result<(), Failure> {
    let (text, remarks) = (printable(&page.out), printable(&page.err));
    let mut out = io::stdout().lock();
    let screen = out.is_terminal().then(crossterm::terminal::size);
    let columns = screen.and_then(Result::ok).map(|(columns, _)| columns);
    match columns.filter(|columns| *columns > 0) {
        Some(columns) => out.write_all(fit(&text, columns.into()).as_bytes())?,
        None => out.write_all(text.as_bytes())?,
    }
    out.flush()?;
    io::stderr().lock().write_all(remarks.as_bytes())?;
    Ok(())
}
