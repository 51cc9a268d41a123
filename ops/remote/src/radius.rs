//! A RADIUS client (RFC 2865). It checks passwords by PAP, and carries the requests of other programs.
//!
//! Requests have a Message-Authenticator (RFC 3579 §3.2). An answer needs one unless it is too short to be forged.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use config::valid::Radius;
use hmac::{Hmac, KeyInit as _, Mac as _};
use md5::{Digest as _, Md5};
use tokio::net::UdpSocket;

use crate::Network;
use crate::network::best_path;

const ACCESS_REQUEST: u8 = 1;
const ACCESS_ACCEPT: u8 = 2;
const USER_NAME: u8 = 1;
const USER_PASSWORD: u8 = 2;
const NAS_IDENTIFIER: u8 = 32;
const MESSAGE_AUTHENTICATOR: u8 = 80;

const HEADER_BYTES: usize = 20;
const AUTHENTICATOR: core::ops::Range<usize> = 4..HEADER_BYTES;
const DIGEST_BYTES: usize = 16;
/// The forgery of an answer (CVE-2024-3596) needs a chosen-prefix MD5 collision, which takes at least two blocks.
const MIN_FORGEABLE_BYTES: usize = 128;
const MAX_PASSWORD_BYTES: usize = 128;
/// The size limit of a packet.
pub const MAX_PACKET_BYTES: usize = 4_096;

const RETRANSMIT_INTERVAL: Duration = Duration::from_secs(2);
/// The head start of each server over the next one.
const NEXT_SERVER_DELAY: Duration = Duration::from_secs(3);

fn message_authenticator(secret: &[u8], packet: &[u8]) -> Option<Hmac<Md5>> {
    Some(Hmac::new_from_slice(secret).ok()?.chain_update(packet))
}

/// Builds an Access-Request; `None` if a value is too long.
fn access_request(secret: &[u8], nas: &str, user: &str, password: &str) -> Option<Vec<u8>> {
    let authenticator: [u8; DIGEST_BYTES] = rand::random();
    let mut hidden = Some(password)
        .filter(|it| it.len() <= MAX_PASSWORD_BYTES)?
        .as_bytes()
        .to_vec();
    hidden.resize(hidden.len().max(1).next_multiple_of(DIGEST_BYTES), 0);
    let mut previous = authenticator;
    for block in hidden.as_chunks_mut::<DIGEST_BYTES>().0 {
        let pad = Md5::new()
            .chain_update(secret)
            .chain_update(previous)
            .finalize();
        block
            .iter_mut()
            .zip(pad)
            .for_each(|(byte, pad)| *byte ^= pad);
        previous = *block;
    }
    let mut attributes = Vec::new();
    let zeros = [0; DIGEST_BYTES];
    for (kind, value) in [
        (MESSAGE_AUTHENTICATOR, &zeros[..]),
        (USER_NAME, user.as_bytes()),
        (USER_PASSWORD, &hidden),
        (NAS_IDENTIFIER, nas.as_bytes()),
    ] {
        attributes.extend([kind, u8::try_from(value.len() + 2).ok()?]);
        attributes.extend(value);
    }
    let length = u16::try_from(HEADER_BYTES + attributes.len())
        .ok()?
        .to_be_bytes();
    let mut packet = [
        &[ACCESS_REQUEST, rand::random()],
        &length[..],
        &authenticator,
        &attributes,
    ]
    .concat();
    let signature = message_authenticator(secret, &packet)?
        .finalize()
        .into_bytes();
    packet
        .get_mut(HEADER_BYTES + 2..HEADER_BYTES + 2 + DIGEST_BYTES)?
        .copy_from_slice(&signature);
    Some(packet)
}

/// Whether `answer` belongs to `request` and is signed with `secret`; `Some(false)` if it lacks a
/// Message-Authenticator that it needs.
pub fn verify_answer(secret: &[u8], request: &[u8], answer: &[u8]) -> Option<bool> {
    let &[_, id, high, low, ..] = answer else {
        return None;
    };
    let mut signed = answer
        .get(..usize::from(u16::from_be_bytes([high, low])))?
        .to_vec();
    signed
        .get_mut(AUTHENTICATOR)?
        .copy_from_slice(request.get(AUTHENTICATOR)?);
    let expected = Md5::new()
        .chain_update(&signed)
        .chain_update(secret)
        .finalize();
    if request.get(1) != Some(&id) || answer.get(AUTHENTICATOR)? != expected.as_slice() {
        return None;
    }
    let mut at = HEADER_BYTES;
    while let Some(&[kind, length @ 2..=u8::MAX]) = signed.get(at..at + 2) {
        let value = signed.get_mut(at + 2..at + usize::from(length))?;
        if kind == MESSAGE_AUTHENTICATOR {
            let signature = value.to_vec();
            value.fill(0);
            return message_authenticator(secret, &signed)?
                .verify_slice(&signature)
                .ok()
                .map(|()| true);
        }
        at += usize::from(length);
    }
    Some(signed.len() < MIN_FORGEABLE_BYTES)
}

/// Sends `request` to `server` until it answers.
pub async fn exchange(
    network: &dyn Network,
    settings: &Radius,
    server: &str,
    request: &[u8],
) -> Result<Vec<u8>> {
    let path = best_path(network, server).await?;
    let socket = UdpSocket::bind((path.source, 0)).await?;
    socket.connect((path.destination, settings.port)).await?;
    let (mut answer, mut retransmit) = (
        Vec::with_capacity(MAX_PACKET_BYTES),
        tokio::time::interval(RETRANSMIT_INTERVAL),
    );
    loop {
        answer.clear();
        tokio::select! {
            _ = retransmit.tick() => drop(socket.send(request).await?),
            received = socket.recv_buf(&mut answer) => {
                received?;
                match verify_answer(settings.secret.0.as_bytes(), request, &answer) {
                    Some(true) => return Ok(answer),
                    Some(false) => bail!("its answers have no Message-Authenticator; update or configure it to send one"),
                    None => {}
                }
            }
        }
    }
}

/// Whether the first server that answers accepts `password`. The router calls itself `nas`.
pub async fn check_password(
    network: &dyn Network,
    settings: &Radius,
    nas: &str,
    (user, password): (&str, &str),
) -> Result<bool> {
    let Some(request) = access_request(settings.secret.0.as_bytes(), nas, user, password)
        .filter(|_| !user.is_empty())
    else {
        return Ok(false);
    };
    let request = &request;
    let attempts: Vec<_> = (0..)
        .zip(&settings.servers)
        .map(|(position, server)| {
            Box::pin(async move {
                tokio::time::sleep(NEXT_SERVER_DELAY * position).await;
                exchange(network, settings, server, request)
                    .await
                    .with_context(|| server.clone())
            })
        })
        .collect();
    let first = Some(attempts)
        .filter(|it| !it.is_empty())
        .ok_or_else(|| anyhow!("no server is configured"))?;
    Ok(futures::future::select_ok(first).await?.0.first() == Some(&ACCESS_ACCEPT))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &[u8] = b"a secret";

    fn answer_to(request: &[u8], is_signed: bool) -> Vec<u8> {
        let attribute = if is_signed {
            [&[MESSAGE_AUTHENTICATOR, 18][..], &[0; 16]].concat()
        } else {
            [&[18, 108][..], &[b'x'; 106]].concat()
        };
        let mut answer = [
            &[
                ACCESS_ACCEPT,
                request[1],
                0,
                if is_signed { 38 } else { 128 },
            ],
            &request[AUTHENTICATOR],
            &attribute,
        ]
        .concat();
        if is_signed {
            let signature = message_authenticator(SECRET, &answer)
                .unwrap()
                .finalize()
                .into_bytes();
            answer[22..].copy_from_slice(&signature);
        }
        let authenticator = Md5::new()
            .chain_update(&answer)
            .chain_update(SECRET)
            .finalize();
        answer[AUTHENTICATOR].copy_from_slice(&authenticator);
        answer
    }

    #[test]
    fn only_an_unchanged_answer_with_both_signatures_is_accepted() {
        let request =
            access_request(SECRET, "vpn", "alice", "a password of more than one block").unwrap();
        let answer = answer_to(&request, true);
        assert_eq!(verify_answer(SECRET, &request, &answer), Some(true));
        assert_eq!(
            verify_answer(SECRET, &request, &answer_to(&request, false)),
            Some(false)
        );
        assert_eq!(verify_answer(b"another", &request, &answer), None);
        for position in 0..answer.len() {
            assert_eq!(verify_answer(SECRET, &request, &answer[..position]), None);
            for bit in 0..8 {
                let mut changed = answer.clone();
                changed[position] ^= 1 << bit;
                assert_eq!(
                    verify_answer(SECRET, &request, &changed),
                    None,
                    "byte {position}"
                );
            }
        }
    }

    #[test]
    fn values_that_do_not_fit_an_attribute_make_no_request() {
        assert_eq!(access_request(SECRET, "vpn", &"u".repeat(254), "p"), None);
        assert_eq!(access_request(SECRET, "vpn", "u", &"p".repeat(129)), None);
    }
}
