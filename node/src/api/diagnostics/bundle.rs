//! Builds the support bundle from API replies, which contain no secrets, and a fixed list of kernel statistics.

use std::io;
use std::time::Duration;

use data_encoding::BASE64;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::future::{BoxFuture, join_all};
use ops::{
    ApiError, DropFilter, EventFilter, FibFilter, FlowsPort, Header, ManagementPort, MembersPort,
    Node, ReplyFuture, RibFilter,
};
use proto::ops::SupportBundleReply;
use proto::{HasReplyHeader, ReplyHeader};
use serde::Serialize;
use types::stat::Family;

use super::arguments::refusal;
use crate::api::Api;
use crate::api::configure::commit::run_blocking;

/// The limit for routes and events.
const ROWS: usize = 10_000;
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
const PROC_FILES: [&str; 8] = [
    "version",
    "loadavg",
    "meminfo",
    "interrupts",
    "net/dev",
    "net/softnet_stat",
    "self/status",
    "self/limits",
];

/// A path in the archive, and its contents.
type File = (String, String);

pub(super) async fn create(api: &Api) -> Result<SupportBundleReply, ApiError> {
    let header = api.header();
    let mut files = join_all(queries(api, &header)).await;
    files.push(file(
        "running.conf",
        api.config(None).await.map(|it| it.text),
    ));
    for family in Family::ALL {
        let text = api
            .stats(family)
            .await
            .and_then(|it| serde_json::to_string_pretty(&it).map_err(refusal));
        files.push(file(
            &format!("stats/{}.json", family.table().path.replace(' ', "-")),
            text,
        ));
    }
    run_blocking(move || {
        files.extend(PROC_FILES.map(|it| {
            file(
                &format!("proc/{it}"),
                std::fs::read_to_string(format!("/proc/{it}")).map_err(refusal),
            )
        }));
        let unix_s = header.unix_ms / 1000;
        let name = format!("tandem-support-{}-{}-{unix_s}", header.router, header.node);
        let data = pack(&name, unix_s, &files)
            .map_err(|error| refusal(format!("cannot build the archive: {error}")))?;
        Ok(SupportBundleReply {
            file_name: format!("{name}.tar.gz"),
            data: BASE64.encode(&data),
            ..SupportBundleReply::default()
        })
    })
    .await
}

fn queries<'a>(api: &'a Api, header: &'a Header) -> Vec<BoxFuture<'a, File>> {
    let stamp = ReplyHeader {
        node: &header.node,
        router: &header.router,
        unix_ms: header.unix_ms,
    };
    let events = EventFilter {
        topic: None,
        since: None,
        limit: Some(ROWS),
        with_audit: true,
    };
    vec![
        json("alarms", stamp, api.alarms(false, None)),
        json("alarms-shelved", stamp, api.alarms(true, None)),
        json("cluster", stamp, api.cluster()),
        json("config-history", stamp, api.config_history()),
        json("dhcp", stamp, api.dhcp()),
        json("drops", stamp, api.drops()),
        json("events", stamp, ManagementPort::events(api, events)),
        json("fib", stamp, api.fib(FibFilter::First(ROWS))),
        json("ha", stamp, api.ha()),
        json("ha-drift", stamp, api.ha_drift()),
        json("ha-history", stamp, api.ha_history()),
        json("ha-links", stamp, api.ha_links()),
        json("interfaces", stamp, api.interfaces()),
        json("members", stamp, api.members()),
        json("multicast", stamp, api.multicast()),
        json("neighbors", stamp, api.neighbors()),
        json("peers", stamp, api.peers()),
        json("platform", stamp, api.platform()),
        json("processors", stamp, api.processors()),
        json(
            "recent-drops",
            stamp,
            api.recent_drops(DropFilter {
                limit: ROWS,
                address: None,
                reason: None,
            }),
        ),
        json("redundancy-groups", stamp, api.redundancy_groups()),
        json(
            "rib",
            stamp,
            api.rib(RibFilter {
                limit: ROWS,
                origin: None,
            }),
        ),
        json("routing", stamp, api.routing()),
        json("service-paths", stamp, api.service_paths()),
        json("session-records", stamp, api.session_records()),
        json("version", stamp, api.version()),
        json("vrrp", stamp, api.vrrp()),
    ]
}

fn json<'a, T: Serialize + HasReplyHeader + Send + 'a>(
    name: &'a str,
    stamp: ReplyHeader<'a>,
    query: ReplyFuture<'a, T>,
) -> BoxFuture<'a, File> {
    Box::pin(async move {
        let reply = tokio::time::timeout(QUERY_TIMEOUT, query)
            .await
            .map_err(refusal)
            .flatten();
        let text = reply.and_then(|mut reply| {
            reply.set_stamp(stamp);
            serde_json::to_string_pretty(&reply).map_err(refusal)
        });
        file(&format!("{name}.json"), text)
    })
}

/// A failed query leaves its error, because a bundle is needed most when parts of the node do not work.
fn file(name: &str, text: Result<String, ApiError>) -> File {
    match text {
        Ok(text) => (name.to_owned(), text),
        Err(error) => (format!("{name}.error"), format!("{error}\n")),
    }
}

fn pack(directory: &str, unix_s: u64, files: &[File]) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (name, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(unix_s);
        archive.append_data(&mut header, format!("{directory}/{name}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish()
}
