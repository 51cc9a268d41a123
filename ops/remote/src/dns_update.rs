//! Signed DNS updates (RFC 2136 and RFC 8945).

use std::net::IpAddr;

use anyhow::{Context as _, Result, anyhow, bail};
use config::valid::{DnsUpdateServer, TsigAlgorithm};
use data_encoding::BASE64;
use hickory_proto::op::{Message, OpCode, Query, ResponseCode, UpdateMessage as _};
use hickory_proto::rr::rdata::{TXT, tsig};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType, TSigner};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::{Network, connect};

const TTL_S: u32 = 60;
/// The permitted difference of the clocks, as RFC 8945 §10 recommends.
const FUDGE_S: u16 = 300;

/// Makes `addresses` the only ones of `name`. Its IPv6 addresses are left alone unless `replaces_ipv6` is set.
pub async fn set_addresses(
    network: &dyn Network,
    server: &DnsUpdateServer,
    (name, unix_s): (&str, u64),
    (addresses, replaces_ipv6): (&[IpAddr], bool),
) -> Result<()> {
    let name = absolute(name)?;
    let mut changes = vec![deletion(&name, RecordType::A)];
    changes.extend(replaces_ipv6.then(|| deletion(&name, RecordType::AAAA)));
    changes.extend(
        addresses
            .iter()
            .map(|it| Record::from_rdata(name.clone(), TTL_S, RData::from(*it))),
    );
    update(network, server, changes, unix_s).await
}

/// Makes `text` the only TXT record of `name`, or deletes them all.
pub async fn set_text(
    network: &dyn Network,
    server: &DnsUpdateServer,
    (name, unix_s): (&str, u64),
    text: Option<String>,
) -> Result<()> {
    let name = absolute(name)?;
    let mut changes = vec![deletion(&name, RecordType::TXT)];
    if let Some(text) = text {
        changes.push(Record::from_rdata(
            name,
            TTL_S,
            RData::TXT(TXT::try_from(text)?),
        ));
    }
    update(network, server, changes, unix_s).await
}

fn absolute(name: &str) -> Result<Name> {
    Ok(Name::from_ascii(format!(
        "{}.",
        name.trim_end_matches('.')
    ))?)
}

/// Deletes a set of records (RFC 2136 §2.5.2).
fn deletion(name: &Name, kind: RecordType) -> Record {
    let mut record = Record::update0(name.clone(), 0, kind);
    record.dns_class = DNSClass::ANY;
    record
}

async fn update(
    network: &dyn Network,
    server: &DnsUpdateServer,
    changes: Vec<Record>,
    unix_s: u64,
) -> Result<()> {
    let mut message = Message::query();
    message.metadata.op_code = OpCode::Update;
    message.metadata.recursion_desired = false;
    message.add_zone(Query::query(absolute(&server.zone)?, RecordType::SOA));
    message.add_updates(changes);
    let algorithm = match server.algorithm {
        TsigAlgorithm::Sha256 => tsig::TsigAlgorithm::HmacSha256,
        TsigAlgorithm::Sha384 => tsig::TsigAlgorithm::HmacSha384,
        TsigAlgorithm::Sha512 => tsig::TsigAlgorithm::HmacSha512,
    };
    let key = BASE64.decode(server.secret.0.as_bytes())?;
    let signer = TSigner::new(key, algorithm, absolute(&server.key_name)?, FUDGE_S)?;
    let mut verifier = message
        .finalize(&signer, unix_s)?
        .context("cannot sign the update")?;

    let mut stream = connect(network, &server.server, server.port).await?;
    let request = message.to_vec()?;
    stream
        .write_all(
            &[
                &u16::try_from(request.len())?.to_be_bytes(),
                request.as_slice(),
            ]
            .concat(),
        )
        .await?;
    let mut reply = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut reply).await?;
    let code = Message::from_vec(&reply)?.metadata.response_code;
    if code == ResponseCode::NotAuth {
        bail!("the server answers NOTAUTH; check the key, the zone and the clock");
    } else if code != ResponseCode::NoError {
        bail!("the server refuses the update: {code}");
    }
    verifier
        .verify(&reply)
        .map(drop)
        .map_err(|error| anyhow!("the server's reply has no valid signature: {error}"))
}
