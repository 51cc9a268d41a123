//! Saves the files that a node returns.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use proto::ops::SupportBundleRequest;
use serde_json::json;

use crate::args::BundleArgs;
use crate::client::Client;
use crate::failure::Failure;
use crate::show::Page;

pub(super) async fn save_bundle(client: &Client<'_>, args: &BundleArgs) -> Result<Page, Failure> {
    let reply = client.call(SupportBundleRequest {}).await?;
    let data = decode(&reply.data)?;
    let path = args
        .file
        .clone()
        .unwrap_or_else(|| reply.file_name.replace('/', "-").into());
    create(&path)?.write_all(&data)?;
    let (file, bytes) = (path.to_string_lossy(), data.len());
    Ok(Page::from(if args.options.json {
        format!(
            "{}\n",
            json!({ "node": reply.node, "router": reply.router, "unix_ms": reply.unix_ms, "file": file, "bytes": bytes })
        )
    } else {
        format!(
            "Saved the support bundle of node {} as {file} ({bytes} bytes).\n",
            reply.node
        )
    }))
}

/// A new file is readable only by its owner.
pub(super) fn create(path: &Path) -> Result<File, Failure> {
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path);
    file.map_err(|error| {
        Failure::CommandFailed(format!("cannot write {}: {error}", path.display()))
    })
}

pub(super) fn decode(data: &str) -> io::Result<Vec<u8>> {
    data_encoding::BASE64
        .decode(data.as_bytes())
        .map_err(io::Error::other)
}
