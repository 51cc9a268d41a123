//! `tandem ping`, `service-ping` and `traceroute`.

use std::time::Duration;

use proto::ops::{PingReply, PingRequest, ServicePingRequest, TracerouteRequest};

use super::OutputMode;
use crate::args::{EchoArgs, ServicePingArgs, SourceAndEgressArgs, TracerouteArgs};
use crate::client::Client;
use crate::failure::{EXIT_FAILED, Failure};
use crate::show::{CliOutput, CommandResult, print_output};
use crate::view::{ping_heading, ping_lines, ping_summary};

/// The approximate duration of one ping API call, in milliseconds. A long ping is split into several, so that it prints
/// while it runs.
const PING_BATCH_DURATION_MS: u32 = 4000;

#[derive(Clone, Copy)]
pub(super) enum PingSource<'a> {
    Router(&'a SourceAndEgressArgs),
    Host(&'a ServicePingArgs),
}

pub(super) async fn run_ping(
    client: &Client<'_>,
    echo: &EchoArgs,
    sender: PingSource<'_>,
    output: OutputMode,
) -> Result<CommandResult, Failure> {
    let per_call = (PING_BATCH_DURATION_MS / echo.interval.max(1)).clamp(1, 100);
    let mut total = send_pings(client, echo, sender, echo.count.min(per_call)).await?;
    let mut text = ping_heading(&total) + &ping_lines(0, &total.probes);
    let mut sent = per_call;
    // A name may resolve differently each time.
    let echo = &EchoArgs {
        destination: total.destination.clone(),
        ..echo.clone()
    };
    while sent < echo.count && !total.probes.is_empty() {
        if output == OutputMode::Stream && !echo.options.json {
            print_output(&std::mem::take(&mut text).into())?;
        }
        tokio::time::sleep(Duration::from_millis(echo.interval.into())).await;
        let reply = send_pings(client, echo, sender, (echo.count - sent).min(per_call)).await?;
        if reply.probes.is_empty() {
            text += &ping_heading(&reply);
            total.decision = reply.decision;
            break;
        }
        text += &ping_lines(total.probes.len(), &reply.probes);
        total.received += reply.received;
        total.probes.extend(reply.probes);
        sent += per_call;
    }
    let text = if echo.options.json {
        serde_json::to_string(&total)? + "\n"
    } else {
        text + &ping_summary(&total)
    };
    let exit = if total.received > 0 { 0 } else { EXIT_FAILED };
    Ok(CliOutput::from(text).with_exit(exit))
}

async fn send_pings(
    client: &Client<'_>,
    echo: &EchoArgs,
    sender: PingSource<'_>,
    count: u32,
) -> Result<PingReply, Failure> {
    let (destination, dont_fragment) = (echo.destination.clone(), echo.set_df_bit);
    let [count, size, timeout_ms, interval_ms] =
        [count, echo.size, echo.timeout, echo.interval].map(Some);
    match sender {
        PingSource::Router(path) => {
            let request = PingRequest {
                destination,
                count,
                size,
                timeout_ms,
                interval_ms,
                dont_fragment,
                source: path.source_ip.clone(),
                interface: path.egress_interface.clone(),
                gateway: path.gateway_ip.clone(),
            };
            client.call(request).await
        }
        PingSource::Host(host) => {
            let request = ServicePingRequest {
                destination,
                count,
                size,
                timeout_ms,
                interval_ms,
                dont_fragment,
                source: host.source_ip.clone(),
                tenant: host.tenant.clone(),
            };
            client.call(request).await
        }
    }
}

pub(super) async fn traceroute(
    client: &Client<'_>,
    args: &TracerouteArgs,
) -> Result<CommandResult, Failure> {
    let request = TracerouteRequest {
        destination: args.destination.clone(),
        max_hops: Some(args.max_hops),
        timeout_ms: Some(args.wait_time),
        source: args.path.source_ip.clone(),
        interface: args.path.egress_interface.clone(),
        gateway: args.path.gateway_ip.clone(),
    };
    let reply = client.call(request).await?;
    let exit = if reply.reached { 0 } else { EXIT_FAILED };
    Ok(CliOutput::from_reply(&reply, args.options.json)?.with_exit(exit))
}
