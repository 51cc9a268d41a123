//! The servers that receive backups.

use types::{ClusterVersion, Name};

use super::authority::NAME;
use super::declare::{leaf, number};
use super::directory::SERVER_AUTHORITY;
use super::notifications::SERVER_HOST;
use super::telemetry::{HEADER, HEADER_SECRET};
use super::{DESCRIPTION, Kind};
use crate::valid::{Der, Secret};

section! {
    /// The destinations of backups.
    #[non_exhaustive]
    pub struct Backups(block);

    /// The servers that receive an encrypted backup after each commit.
    BACKUP = container("backup").since(ClusterVersion::V18) {
        BACKUP_SFTP => sftp: Vec<SftpDestination>;
        BACKUP_HTTPS => https: Vec<HttpsDestination>;
    }
}

section! {
    /// An SFTP server that stores backups.
    #[non_exhaustive]
    pub struct SftpDestination(block);

    /// Uploads backups by SFTP, with the key that 'tandem show backup' prints.
    BACKUP_SFTP = list("sftp") {
        NAME => name: Name;
        DESCRIPTION;
        SERVER_HOST => server: String;
        /// The server's TCP port.
        SFTP_PORT = number("port", 1, 65_535).default("22") => port: u16;
        /// The account on the server.
        SFTP_USER = leaf("user", Kind::DottedName).required() => user: String;
        /// A public key of the server, such as "ssh-ed25519 AAAA…"; repeat the line for several.
        SFTP_HOST_KEY = leaf("host-key", Kind::Text).at_least_one() => host_keys: Vec<String>;
        /// An existing directory; by default the account's own.
        SFTP_DIRECTORY = leaf("directory", Kind::Text) => directory: Option<String>;
    }
}

section! {
    /// An HTTPS server that stores backups.
    #[non_exhaustive]
    pub struct HttpsDestination(block);

    /// Uploads backups by HTTP PUT, as WebDAV servers accept it.
    BACKUP_HTTPS = list("https") {
        NAME => name: Name;
        DESCRIPTION;
        /// The directory, to which the file's name is appended. Its path and query are never shown.
        BACKUP_URL = leaf("url", Kind::UrlWithQuery).required() => url: String;
        SERVER_AUTHORITY => authorities: Vec<Der>;
        HEADER;
    }

    derived {
        /// The headers that are added to every request.
        headers: Vec<(String, Secret)> = block.pairs(&HEADER, &HEADER_SECRET)?;
    }
}
