//! Builds the support bundle from API replies, which contain no secrets, and a fixed list of kernel statistics.

use std::fmt::Display;
use std::io;

use data_encoding::BASE64;
use flate2::Compression;
use flate2::write::GzEncoder;
use ops::{ApiError, CallContext, Handler, Node as _};
use proto::ops::{SupportBundleReply, SupportBundleRequest};
use types::stat::MetricFamily;

use crate::api::Api;
use crate::api::configure::commit::show_config_reply;
use crate::api::configure::queue::run_blocking;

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

/// A file of the support bundle: its path in the archive and its contents.
type BundleFile = (String, String);

impl Handler<SupportBundleRequest> for Api {
    async fn handle(
        &self,
        _: SupportBundleRequest,
        call: &CallContext,
    ) -> Result<SupportBundleReply, ApiError> {
        let (header, replies) = (
            self.reply_metadata(),
            call.collect_support_bundle_files().await.into_iter(),
        );
        let mut files: Vec<_> = replies
            .map(|(name, text)| file_or_error(&name, text))
            .collect();
        let running = show_config_reply(&self.view, None);
        files.push(file_or_error("running.conf", running.map(|it| it.text)));
        for family in MetricFamily::ALL {
            let name = format!("stats/{}.json", family.info().path.replace(' ', "-"));
            let text = serde_json::to_string_pretty(&self.stats(family));
            files.push(file_or_error(&name, text));
        }
        run_blocking(move || {
            for name in PROC_FILES {
                let text = std::fs::read_to_string(format!("/proc/{name}"));
                files.push(file_or_error(&format!("proc/{name}"), text));
            }
            let unix_s = header.unix_ms / 1000;
            let name = format!(
                "tandem-support-{}-{}-{unix_s}",
                header.router, header.node_name
            );
            let data = pack_tar_gz(&name, unix_s, &files)
                .map_err(|error| ApiError::refused(format!("cannot build the archive: {error}")))?;
            Ok(SupportBundleReply {
                file_name: format!("{name}.tar.gz"),
                data: BASE64.encode(&data),
                ..SupportBundleReply::default()
            })
        })
        .await
    }
}

/// Builds a support bundle file from a query result. An error becomes a `.error` file, so that a bundle can be built
/// while parts of the node fail.
fn file_or_error(name: &str, text: Result<String, impl Display>) -> BundleFile {
    match text {
        Ok(text) => (name.to_owned(), text),
        Err(error) => (format!("{name}.error"), format!("{error}\n")),
    }
}

fn pack_tar_gz(directory: &str, unix_s: u64, files: &[BundleFile]) -> io::Result<Vec<u8>> {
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
