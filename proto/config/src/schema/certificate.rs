//! The certificates of the web page and the API that the router's own CA does not sign.

use types::ClusterVersion;

use super::Kind;
use super::declare::{flag, leaf};
use super::directory::SERVER_AUTHORITY;
use super::dynamic_dns::NSUPDATE;
use crate::valid::{Der, DnsUpdateServer};

section! {
    /// A certificate that the operator supplies.
    #[non_exhaustive]
    pub struct ServerCertificate(block);

    /// A certificate of your own, which both nodes serve at all addresses.
    OWN_CERTIFICATE = container("own-certificate").since(ClusterVersion::V18) {
        /// The server's X.509 certificate.
        WEB_CERTIFICATE = leaf("certificate", Kind::Certificate).required() => certificate: Der;
        /// The unencrypted private key of the certificate.
        WEB_CERTIFICATE_KEY = leaf("private-key", Kind::CertificateKey).required() => key: Der;
        /// A certificate between the server's and the root, nearest first.
        WEB_INTERMEDIATE = leaf("intermediate", Kind::Certificate).repeatable() => intermediates: Vec<Der>;
    }
}

section! {
    /// A certificate that the active node orders and renews by ACME.
    #[non_exhaustive]
    pub struct Acme(block);

    /// Orders and renews a certificate (RFC 8555). The challenge is http-01 on the uplinks, or dns-01 with nsupdate.
    ACME = container("acme").since(ClusterVersion::V18) {
        /// A name of the router, for which both nodes serve the certificate; repeat the line for several.
        ACME_HOST_NAME = leaf("host-name", Kind::HostName).at_least_one() => host_names: Vec<String>;
        /// The authority's directory.
        ACME_URL = leaf("url", Kind::Url).default("https://acme-v02.api.letsencrypt.org/directory") => url: String;
        SERVER_AUTHORITY => authorities: Vec<Der>;
        /// Whether you accept the authority's terms of service, which most authorities require.
        ACME_ACCEPT_TERMS = flag("accept-terms").required() => accepts_terms: bool;
        /// The address at which the authority may contact you.
        ACME_CONTACT = leaf("contact", Kind::MailAddress) => contact: Option<String>;
        NSUPDATE => nsupdate: Option<DnsUpdateServer>;
    }
}
