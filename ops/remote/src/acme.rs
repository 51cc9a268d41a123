//! Orders a certificate by ACME (RFC 8555).

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use bytes::Bytes;
use config::valid::{Acme, Der};
use futures::future::BoxFuture;
use http_body_util::BodyExt as _;
use hyper::Request;
use instant_acme::{
    Account, AccountBuilder, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, Error,
    HttpClient, Identifier, NewAccount, NewOrder, Order, OrderStatus, RetryPolicy,
};

use crate::{Network, RetryAfter, dns_update, http};

/// Let's Encrypt allows five failed validations of a name per hour.
const PAUSE_AFTER_REFUSAL: RetryAfter = RetryAfter(Duration::from_mins(15));
const POLLING: RetryPolicy = RetryPolicy::new()
    .backoff(1.5)
    .timeout(Duration::from_secs(90));
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The time in which a zone's secondary servers get an update.
const DNS_PROPAGATION_DELAY: Duration = Duration::from_secs(10);

/// The authority does not know the account, so the next attempt needs a new one.
#[derive(Debug, thiserror::Error)]
#[error("the authority does not know the account")]
pub struct AccountRefused;

struct Client(Arc<dyn Network>, Vec<Der>);

impl HttpClient for Client {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let (network, authorities) = (Arc::clone(&self.0), self.1.clone());
        let exchange = async move {
            let (head, body) = request.into_parts();
            let request = Request::from_parts(head, body.collect().await?.to_bytes());
            let response = tokio::time::timeout(
                REQUEST_TIMEOUT,
                http::send(&*network, &authorities, request),
            )
            .await;
            let (parts, body) = response
                .ok()
                .context("the authority does not answer")??
                .into_parts();
            anyhow::Ok(BytesResponse {
                parts,
                body: Box::new(body),
            })
        };
        Box::pin(async {
            exchange
                .await
                .map_err(|it| Error::Other(format!("{it:#}").into()))
        })
    }
}

fn client(network: &Arc<dyn Network>, settings: &Acme) -> AccountBuilder {
    Account::builder_with_http(Box::new(Client(
        Arc::clone(network),
        settings.authorities.clone(),
    )))
}

fn explain(error: Error) -> anyhow::Error {
    let Error::Api(problem) = &error else {
        return error.into();
    };
    match problem
        .r#type
        .as_deref()
        .and_then(|it| it.strip_prefix("urn:ietf:params:acme:error:"))
    {
        Some("accountDoesNotExist") => AccountRefused.into(),
        Some("badNonce" | "serverInternal") => anyhow!("{error}"),
        Some(_) | None => anyhow!("{error}").context(PAUSE_AFTER_REFUSAL),
    }
}

/// Registers an account, and returns its credentials as JSON.
pub async fn create_account(network: &Arc<dyn Network>, settings: &Acme) -> Result<String> {
    let contact = settings.contact.as_ref().map(|it| format!("mailto:{it}"));
    let contact = Vec::from_iter(contact.as_deref());
    let account = NewAccount {
        contact: &contact,
        terms_of_service_agreed: settings.accepts_terms,
        only_return_existing: false,
    };
    let created = client(network, settings)
        .create(&account, settings.url.clone(), None)
        .await;
    Ok(serde_json::to_string(&created.map_err(explain)?.1)?)
}

/// Orders a certificate, and returns its new key and its chain in PEM. `serve` gets the token and the response of each
/// http-01 challenge.
pub async fn order(
    network: &Arc<dyn Network>,
    settings: &Acme,
    (credentials, unix_s): (&str, u64),
    serve: impl Fn(&str, String),
) -> Result<String> {
    let account = client(network, settings)
        .from_credentials(serde_json::from_str(credentials)?)
        .await;
    let names: Vec<_> = settings
        .host_names
        .iter()
        .cloned()
        .map(Identifier::Dns)
        .collect();
    let mut order = account
        .map_err(explain)?
        .new_order(&NewOrder::new(&names))
        .await
        .map_err(explain)?;
    let kind = if settings.nsupdate.is_some() {
        ChallengeType::Dns01
    } else {
        ChallengeType::Http01
    };
    let mut records = Vec::new();
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization.map_err(explain)?;
        if authorization.status != AuthorizationStatus::Pending {
            continue;
        }
        let challenge = authorization
            .challenge(kind.clone())
            .context("the authority does not offer the challenge")?;
        let response = challenge.key_authorization();
        if let Some(server) = &settings.nsupdate {
            let name = records.push_mut(format!("_acme-challenge.{}", challenge.identifier()));
            dns_update::set_text(
                &**network,
                server,
                (name, unix_s),
                Some(response.dns_value()),
            )
            .await?;
        } else {
            serve(&challenge.token, response.as_str().to_owned());
        }
    }
    if !records.is_empty() {
        tokio::time::sleep(DNS_PROPAGATION_DELAY).await;
    }
    let issued = validate_and_issue(&mut order, kind).await;
    if let Some(server) = &settings.nsupdate {
        for name in records {
            let deletion = dns_update::set_text(&**network, server, (&name, unix_s), None);
            let _replaced_by_the_next_order = tokio::time::timeout(REQUEST_TIMEOUT, deletion).await;
        }
    }
    issued
}

async fn validate_and_issue(order: &mut Order, kind: ChallengeType) -> Result<String> {
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization.map_err(explain)?;
        if authorization.status == AuthorizationStatus::Pending
            && let Some(mut challenge) = authorization.challenge(kind.clone())
            && challenge.status == instant_acme::ChallengeStatus::Pending
        {
            challenge.set_ready().await.map_err(explain)?;
        }
    }
    if order.poll_ready(&POLLING).await.map_err(explain)? != OrderStatus::Ready {
        let mut reason = String::new();
        let mut authorizations = order.authorizations();
        while let Some(Ok(mut authorization)) = authorizations.next().await {
            let challenges = authorization
                .refresh()
                .await
                .into_iter()
                .flat_map(|it| &it.challenges);
            reason.extend(
                challenges
                    .filter_map(|it| Some(format!(": {}", it.error.as_ref()?.detail.as_ref()?))),
            );
        }
        return Err(
            anyhow!("the authority cannot validate a name{reason}").context(PAUSE_AFTER_REFUSAL)
        );
    }
    let key = order.finalize().await.map_err(explain)?;
    Ok(key + &order.poll_certificate(&POLLING).await.map_err(explain)?)
}
