//! Saves the files that a node returns.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;

use data_encoding::BASE64;
use proto::ops::SupportBundleRequest;
use serde_json::json;

use crate::args::BundleArgs;
use crate::client::Client;
use crate::failure::Failure;
use crate::regular_file::create_private_file;
use crate::show::CliOutput;

pub(super) async fn save_bundle(
    client: &Client<'_>,
    args: &BundleArgs,
) -> Result<CliOutput, Failure> {
    let reply = client.call(SupportBundleRequest {}).await?;
    let data = decode_base64(&reply.data)?;
    let default = || reply.file_name.replace('/', "-").into();
    let path = args.file.clone().unwrap_or_else(default);
    create_output_file(&path)?.write_all(&data)?;
    let (file, bytes) = (path.to_string_lossy(), data.len());
    let node = &reply.node;
    Ok(CliOutput::from(if args.options.json {
        let object = json!({ "node": node, "router": reply.router, "unix_ms": reply.unix_ms, "file": file, "bytes": bytes });
        format!("{object}\n")
    } else {
        format!("Saved the support bundle of node {node} as {file} ({bytes} bytes).\n")
    }))
}

pub(super) fn create_output_file(path: &Path) -> Result<File, Failure> {
    create_private_file(path).map_err(|error| Failure::unwritable(path, &error))
}

pub(super) fn decode_base64(data: &str) -> io::Result<Vec<u8>> {
    BASE64.decode(data.as_bytes()).map_err(io::Error::other)
}
