//! The authorization code flow of OpenID Connect, with PKCE.
//!
//! The browser keeps the PKCE verifier, and the nonce follows from it. The nodes therefore store nothing between the two
//! steps, and either can finish a login.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow, ensure};
use bytes::Bytes;
use config::valid::OpenId;
use futures::future::BoxFuture;
use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreGenderClaim, CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm, CoreProviderMetadata,
};
use openidconnect::{
    AdditionalClaims, AsyncHttpClient, AuthType, AuthorizationCode, ClientId, ClientSecret,
    CsrfToken, EndpointMaybeSet, EndpointNotSet, EndpointSet, HttpRequest, HttpResponse, IdToken,
    IssuerUrl, Nonce, OAuth2TokenResponse as _, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl,
    RequestTokenError, Scope, TokenResponse as _, UserInfoClaims,
};
use remote::Network;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{DirectoryError, Member, within_time_limit};

/// The lengths that RFC 7636 §4.1 allows for a verifier.
const VERIFIER_LENGTHS: std::ops::RangeInclusive<usize> = 43..=128;

type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;
type TokenWithAllClaims = IdToken<
    OtherClaims,
    CoreGenderClaim,
    CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm,
>;

#[derive(Debug, Deserialize, Serialize)]
struct OtherClaims {
    #[serde(flatten)]
    all: BTreeMap<String, Value>,
}

impl AdditionalClaims for OtherClaims {}

/// Returns the URL of the provider's login page, the state that it returns, and the verifier for [`finish`].
pub async fn start(
    settings: &OpenId,
    network: &dyn Network,
    redirect_uri: &str,
) -> Result<[String; 3], DirectoryError> {
    let client = discover(&HttpClient { settings, network }, redirect_uri).await?;
    let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
    let nonce = nonce_of(verifier.secret());
    let scopes = ["profile"]
        .into_iter()
        .chain(settings.scopes.iter().map(String::as_str));
    let request = client.authorize_url(
        CoreAuthenticationFlow::AuthorizationCode,
        CsrfToken::new_random,
        || nonce,
    );
    let request = request.add_scopes(scopes.map(|it| Scope::new(it.to_owned())));
    let (url, state, _) = request.set_pkce_challenge(challenge).url();
    if url.scheme() != "https" {
        return Err(anyhow!("the provider's login page does not use TLS").into());
    }
    Ok([url.into(), state.into_secret(), verifier.into_secret()])
}

/// Redeems the provider's `code`, and verifies its ID token.
pub async fn finish(
    settings: &OpenId,
    network: &dyn Network,
    [code, verifier, redirect_uri]: [&str; 3],
) -> Result<Member, DirectoryError> {
    let refused = |why: &dyn std::fmt::Display| DirectoryError::Refused(why.to_string());
    if !VERIFIER_LENGTHS.contains(&verifier.len()) {
        return Err(refused(&"the verifier is not valid"));
    }
    let http = HttpClient { settings, network };
    let client = discover(&http, redirect_uri).await?;
    let request = client
        .exchange_code(AuthorizationCode::new(code.to_owned()))
        .context("the provider")?;
    let request = request.set_pkce_verifier(PkceCodeVerifier::new(verifier.to_owned()));
    let tokens = match request.request_async(&http).await {
        Err(RequestTokenError::ServerResponse(why)) => return Err(refused(&why)),
        tokens => tokens.context("the provider's token endpoint")?,
    };
    let token = tokens
        .id_token()
        .context("the provider has sent no ID token")?;
    let token: TokenWithAllClaims = token
        .to_string()
        .parse()
        .context("the provider's ID token")?;
    let claims = token.claims(&client.id_token_verifier(), &nonce_of(verifier));
    let claims = claims.map_err(|why| refused(&format!("the ID token is not valid: {why}")))?;
    let mut sources = vec![serde_json::to_value(claims).context("the provider's ID token")?];
    let claim = |sources: &[Value], name: &str| sources.iter().find_map(|it| it.get(name).cloned());
    // A provider may keep all but the subject for its UserInfo endpoint (OpenID Connect Core §5.4).
    if [&settings.user_claim, &settings.groups_claim]
        .iter()
        .any(|it| claim(&sources, it).is_none())
        && let Ok(request) = client.user_info(
            tokens.access_token().clone(),
            Some(claims.subject().clone()),
        )
    {
        let more: UserInfoClaims<OtherClaims, CoreGenderClaim> = request
            .request_async(&http)
            .await
            .context("the provider's UserInfo endpoint")?;
        sources.extend(serde_json::to_value(more).ok());
    }
    let groups = claim(&sources, &settings.groups_claim).unwrap_or_default();
    let groups = groups
        .as_array()
        .map_or(std::slice::from_ref(&groups), Vec::as_slice);
    let configured = settings.groups.iter().map(|it| it.name.clone());
    let name = claim(&sources, &settings.user_claim);
    Ok(Member {
        name: name
            .as_ref()
            .and_then(Value::as_str)
            .unwrap_or(claims.subject())
            .to_owned(),
        groups: configured
            .filter(|name| groups.iter().any(|it| it == name))
            .collect(),
    })
}

fn nonce_of(verifier: &str) -> Nonce {
    Nonce::new(
        data_encoding::BASE64URL_NOPAD
            .encode(&identity::fingerprint(format!("nonce {verifier}").as_bytes()).0),
    )
}

/// Reads the provider's endpoints and keys. Each login does, so that it follows a change of keys.
async fn discover(http: &HttpClient<'_>, redirect_uri: &str) -> Result<Client> {
    let settings = http.settings;
    let redirect_uri = RedirectUrl::new(redirect_uri.to_owned());
    let redirect_uri = redirect_uri
        .map_err(|_| DirectoryError::Refused("redirect_uri is not a URL".to_owned()))?;
    let metadata =
        CoreProviderMetadata::discover_async(IssuerUrl::new(settings.issuer.clone())?, http);
    let metadata = metadata.await.context("the provider's configuration")?;
    let methods = metadata.token_endpoint_auth_methods_supported();
    let takes_basic =
        methods.is_none_or(|all| all.iter().any(|it| it.as_ref() == "client_secret_basic"));
    let secret = settings
        .client_secret
        .as_ref()
        .map(|it| ClientSecret::new(it.0.clone()));
    let client = CoreClient::from_provider_metadata(
        metadata,
        ClientId::new(settings.client_id.clone()),
        secret,
    );
    let method = if takes_basic {
        AuthType::BasicAuth
    } else {
        AuthType::RequestBody
    };
    Ok(client.set_auth_type(method).set_redirect_uri(redirect_uri))
}

/// Sends each request over a TLS connection of its own, and follows no redirect.
struct HttpClient<'a> {
    settings: &'a OpenId,
    network: &'a dyn Network,
}

impl<'c> AsyncHttpClient<'c> for HttpClient<'_> {
    type Error = DirectoryError;
    type Future = BoxFuture<'c, Result<HttpResponse, DirectoryError>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async { Ok(within_time_limit(self.send(request)).await?) })
    }
}

impl HttpClient<'_> {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse> {
        ensure!(
            request.uri().scheme_str() == Some("https"),
            "an endpoint does not use TLS"
        );
        let response = remote::http::send(
            self.network,
            &self.settings.authorities,
            request.map(Bytes::from),
        );
        Ok(response.await?.map(Vec::from))
    }
}
