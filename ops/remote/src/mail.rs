//! Sends a text message through an SMTP server.

use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};
use std::{fmt, io};

use anyhow::{Result, anyhow};
use config::valid::{MailReceiver, MailTls};
use lettre::Message;
use lettre::message::header::{ContentType, HeaderName, HeaderValue};
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::{
    AsyncSmtpConnection, AsyncTokioStream, Certificate, CertificateStore, TlsParameters,
};
use lettre::transport::smtp::extension::ClientId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use crate::{Network, connect, start_tls};

const QUIT_TIMEOUT: Duration = Duration::from_millis(100);

/// The contents of a message.
pub struct Mail<'a> {
    /// The part of the `Message-ID` before the sender's domain.
    pub id: &'a str,
    /// When the message was written.
    pub unix_ms: u64,
    /// The subject.
    pub subject: &'a str,
    /// The body, as plain text.
    pub text: &'a str,
}

/// Sends `mail`, and returns once the server has accepted it.
pub async fn send(network: &dyn Network, settings: &MailReceiver, mail: &Mail<'_>) -> Result<()> {
    let message = compose(settings, mail)?;
    let (host, hello) = (
        &settings.server,
        ClientId::Domain(sender_domain(settings).to_owned()),
    );
    let port = match settings.tls {
        MailTls::StartTls => 587,
        MailTls::Smtps => 465,
        MailTls::None => 25,
    };
    let stream = connect(network, host, settings.port.unwrap_or(port)).await?;
    let stream: Box<dyn AsyncTokioStream> = if settings.tls == MailTls::Smtps {
        Box::new(Encrypted(
            start_tls(stream, host, &settings.authorities).await?,
        ))
    } else {
        Box::new(stream)
    };
    let mut smtp = AsyncSmtpConnection::connect_with_transport(stream, &hello).await?;
    if settings.tls == MailTls::StartTls {
        smtp.starttls(tls_parameters(settings).await?, &hello)
            .await?;
    }
    if let (Some(user), Some(password)) = (&settings.user, &settings.password) {
        let credentials = Credentials::new(user.clone(), password.0.clone());
        let login = smtp
            .auth(&[Mechanism::Plain, Mechanism::Login], &credentials)
            .await;
        // A server may quote the credentials in its reply.
        login.map_err(|error| match error.status() {
            Some(code) => anyhow!("the server refuses the login with status {code}"),
            None => error.into(),
        })?;
    }
    smtp.send(message.envelope(), &message.formatted()).await?;
    let _already_accepted = tokio::time::timeout(QUIT_TIMEOUT, smtp.quit()).await;
    Ok(())
}

fn sender_domain(settings: &MailReceiver) -> &str {
    settings.from.rsplit('@').next().unwrap_or_default()
}

fn compose(settings: &MailReceiver, mail: &Mail<'_>) -> Result<Message> {
    let automatic = HeaderName::new_from_ascii_str("Auto-Submitted");
    let mut message = Message::builder()
        .from(settings.from.parse()?)
        .subject(mail.subject)
        .date(SystemTime::UNIX_EPOCH + Duration::from_millis(mail.unix_ms))
        .message_id(Some(format!("<{}@{}>", mail.id, sender_domain(settings))))
        .raw_header(HeaderValue::new(automatic, "auto-generated".to_owned()))
        .header(ContentType::TEXT_PLAIN);
    for recipient in &settings.to {
        message = message.to(recipient.parse()?);
    }
    Ok(message.body(mail.text.to_owned())?)
}

async fn tls_parameters(settings: &MailReceiver) -> Result<TlsParameters> {
    let mut builder = TlsParameters::builder(settings.server.clone());
    for authority in &settings.authorities {
        builder = builder
            .certificate_store(CertificateStore::None)
            .add_root_certificate(Certificate::from_der(authority.0.clone())?);
    }
    // It reads the system's certificates.
    Ok(tokio::task::spawn_blocking(|| builder.build_rustls()).await??)
}

/// A TLS stream with the trait that lettre needs.
struct Encrypted(TlsStream<TcpStream>);

impl fmt::Debug for Encrypted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Encrypted")
    }
}

impl AsyncTokioStream for Encrypted {
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.0.get_ref().0.peer_addr()
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
