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
use crate::render::{fit_to_width, printable};
use crate::stopwatch::Stopwatch;
use crate::view::{
    self, PartialView, View, ViewOptions, alarm_events, alarms, bgp_summary, catalog, events,
    filter_consequences, heading, one_alarm, ospf_neighbors, recovery, rib_summary,
};

/// ANSI sequence that moves the cursor home and clears the screen, so that repeated output is redrawn in place.
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

/// A command's output, by stream.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Page {
    /// The text for standard output.
    pub out: String,
    /// The text for standard error: warnings, errors, and the header and footer of output that must remain loadable.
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
    /// Formats a complete `reply`, as JSON or as text with a heading.
    pub(crate) fn from_reply(reply: &impl View, json: bool) -> Result<Self, Failure> {
        Ok(Self::from(if json {
            serde_json::to_string(reply)? + "\n"
        } else {
            format!(
                "{}\n{}",
                heading(reply.stamp()),
                reply.body(ViewOptions::ALL_ROWS)
            )
        }))
    }
}

/// The value of `--node` that selects both nodes.
pub(crate) const ALL_NODES: &str = "all";

/// Runs `tandem show …`, prints the result and returns the exit status.
pub async fn run_show(command: ShowCommand) -> ExitCode {
    let json = command.options().json;
    if let Some(seconds) = command.options().watch {
        return exit_status(
            watch(&command, Duration::from_secs(u64::from(seconds))).await,
            json,
        );
    }
    let shown = show_with_status(&command)
        .await
        .and_then(|(page, exit)| print(&page).map(|()| exit));
    shown.map_or_else(|failure| failure.report(json), ExitCode::from)
}

/// Converts a command's result to its exit status, and prints the error if there is one.
pub(crate) fn exit_status(done: Result<(), Failure>, json: bool) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(json),
    }
}

/// Runs the `show` query once and returns its output.
pub async fn show(command: &ShowCommand) -> Result<Page, Failure> {
    show_with_status(command).await.map(|(page, _)| page)
}

/// Like `show`, but also returns the exit status, which is `EXIT_PARTIAL` if the peer does not reply to `--node all`.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "every other view is of one node"
)]
pub(crate) async fn show_with_status(command: &ShowCommand) -> Result<(Page, u8), Failure> {
    let options = command.options();
    let is_about_both = match command {
        ShowCommand::Stats(args) if args.words.is_empty() => {
            return Ok((catalog(options.json).into(), 0));
        }
        // This node stores the peer's metric history too, which matters most when the peer is down.
        ShowCommand::Stats(args) => args.since.is_some(),
        _ => false,
    };
    let node = options.node.as_deref().filter(|_| !is_about_both);
    if node != Some(ALL_NODES) {
        return Ok((show_for_node(command, node).await?, 0));
    }
    let (mut page, mut exit) = (show_for_node(command, None).await?, 0);
    let client = Client::connect(&options.socket, None).await?;
    if let Some(peer) = client
        .query(|mut node| async move { node.show_ha(ShowHaRequest {}).await })
        .await?
        .peer
    {
        match show_for_node(command, Some(&peer.name)).await {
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
async fn show_for_node(command: &ShowCommand, node: Option<&str>) -> Result<Page, Failure> {
    /// Makes one call and formats its reply. A macro, because each call has its own types.
    macro_rules! ask {
        ($call:ident, $request:expr) => {
            ask!($call, $request, |reply| reply)
        };
        ($call:ident, $request:expr, |$reply:ident| $page:expr) => {
            ask!(query: $call, $request, |$reply| $page)
        };
        ($way:ident: $call:ident, $request:expr, |$reply:ident| $page:expr) => {{
            let stopwatch = Stopwatch::start();
            let client = Client::connect(&command.options().socket, node).await?;
            let request = $request;
            let $reply = client
                .$way(|mut node| async move { node.$call(request).await })
                .await?;
            format_reply(&$page, command, &stopwatch)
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
            ask!(manage: show_alarms, request, |it| PartialView(it, part))
        }
        ShowCommand::Events(args) => {
            let part = if args.topic.as_deref() == Some("alarm") {
                alarm_events
            } else {
                events
            };
            let since_ms = requests::ago_ms(args.since, &args.options, node).await?;
            ask!(manage: show_events, requests::events(args, since_ms), |it| PartialView(it, part))
        }
        ShowCommand::Metrics(_) => ask!(manage: show_retention, ShowRetentionRequest {}, |it| it),
        ShowCommand::Config(args) if args.part.as_deref() == Some("version") => {
            ask!(show_config, requests::config(args), |it| PartialView(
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
            None => ask!(show_version, ShowVersionRequest {}, |it| PartialView(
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
                ask!(show_ha, ShowHaRequest {}, |it| PartialView(it, part))
            }
            Some(SystemView::Processes(_)) => {
                ask!(show_routing, ShowRoutingRequest {}, |it| PartialView(
                    it,
                    view::processes
                ))
            }
            Some(SystemView::Utilization(asked)) => {
                let part = if matches!(
                    asked,
                    UtilizationView::SessionProcessors { detail: None, .. }
                ) {
                    view::utilization
                } else {
                    view::utilization_detail
                };
                ask!(show_processors, ShowProcessorsRequest {}, |it| PartialView(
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
            ask!(show_interfaces, ShowInterfacesRequest {}, |it| PartialView(
                view::filter_by_device(it, name)?,
                part
            ))
        }
        ShowCommand::NetworkInterface(_) => {
            ask!(show_interfaces, ShowInterfacesRequest {}, |it| PartialView(
                it,
                view::network_interfaces
            ))
        }
        ShowCommand::Sessions(
            args @ SessionsArgs {
                by_id: Some(id), ..
            },
        ) => {
            ask!(show_sessions, requests::sessions(args), |it| PartialView(
                view::require_session(it, id)?,
                view::one_session
            ))
        }
        ShowCommand::Ha(args) => match &args.view {
            None => ask!(show_ha, ShowHaRequest {}),
            Some(HaView::Drift(_)) => ask!(show_ha_drift, ShowHaDriftRequest {}),
            Some(HaView::Explain(args)) => {
                ask!(show_ha_explain, ShowHaExplainRequest {}, |reply| {
                    filter_consequences(reply, args)?
                })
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
            ask!(show_sessions, request, |it| PartialView(it, part))
        }
        ShowCommand::Sessions(args) => ask!(show_sessions, requests::sessions(args)),
        ShowCommand::Cluster(_) => ask!(show_cluster, ShowClusterRequest {}),
        ShowCommand::Fib(args) => ask!(show_fib, requests::fib(args)),
        ShowCommand::Rib(args) if args.part == Some(RibPart::Summary) => {
            ask!(show_rib, requests::rib(args), |it| PartialView(
                it,
                rib_summary
            ))
        }
        ShowCommand::Rib(args) => ask!(show_rib, requests::rib(args)),
        ShowCommand::Routing(_) => ask!(show_routing, ShowRoutingRequest {}),
        ShowCommand::Bgp(_) => ask!(show_routing, ShowRoutingRequest {}, |it| PartialView(
            it,
            bgp_summary
        )),
        ShowCommand::Ospf(_) => ask!(show_routing, ShowRoutingRequest {}, |it| PartialView(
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
        ShowCommand::Igmp(_) => ask!(show_multicast, ShowMulticastRequest {}, |it| PartialView(
            it,
            view::igmp
        )),
        ShowCommand::Pim(_) => ask!(show_multicast, ShowMulticastRequest {}, |it| PartialView(
            it,
            view::pim
        )),
        ShowCommand::Mroute(_) => ask!(show_multicast, ShowMulticastRequest {}, |it| PartialView(
            it,
            view::mroute
        )),
        ShowCommand::Neighbors(_) => ask!(show_neighbors, ShowNeighborsRequest {}),
        ShowCommand::Processors(_) => ask!(show_processors, ShowProcessorsRequest {}),
        ShowCommand::Platform(_) => ask!(show_platform, ShowPlatformRequest {}),
        ShowCommand::Version(_) => ask!(show_version, ShowVersionRequest {}),
    }
}

/// Repeats the query until interrupted. Errors are printed and the query is retried, because nodes go down and return
/// during a watched failover.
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
            Err(failure) => failure.print(command.options().json),
        }
        tokio::time::sleep(pause).await;
    }
}

fn format_reply<V: View>(
    reply: &V,
    command: &ShowCommand,
    stopwatch: &Stopwatch,
) -> Result<Page, Failure> {
    if command.options().json {
        let out = serde_json::to_string(reply)? + "\n";
        return Ok(Page {
            out,
            err: String::new(),
        });
    }
    let view_options = ViewOptions {
        rows: command.options().rows,
        detailed: matches!(command, ShowCommand::Drops(args) if args.all)
            || matches!(command, ShowCommand::Vrrp(args) if args.detail.is_some()),
    };
    let top = heading(reply.stamp());
    let body = reply.body(view_options);
    let end = format!(
        "Completed in {:.2} seconds\n",
        stopwatch.elapsed().as_secs_f64()
    );
    Ok(if V::LOADABLE {
        Page {
            out: body,
            err: top + &reply.stderr_notes() + &end,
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
    io::stdout().write_all(CLEAR_SCREEN.as_bytes())
}

/// Writes a page to its streams, with control characters escaped.
pub(crate) fn print(page: &Page) -> Result<(), Failure> {
    let (text, error_text) = (printable(&page.out), printable(&page.err));
    let mut out = io::stdout().lock();
    let screen = out.is_terminal().then(crossterm::terminal::size);
    let columns = screen.and_then(Result::ok).map(|(columns, _)| columns);
    match columns.filter(|columns| *columns > 0) {
        Some(columns) => out.write_all(fit_to_width(&text, columns.into()).as_bytes())?,
        None => out.write_all(text.as_bytes())?,
    }
    out.flush()?;
    io::stderr().lock().write_all(error_text.as_bytes())?;
    Ok(())
}
