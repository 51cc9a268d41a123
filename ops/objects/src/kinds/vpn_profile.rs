//! The files that set up a user's device for an IKEv2 or OpenVPN server.

use config::valid::{Der, OpenVpnServer, OpenVpnTransport, RemoteAccess, Tunnel, TunnelProtocol};
use data_encoding::{BASE64, HEXLOWER};
use ipnet::IpNet;
use plist::{Dictionary, Value};

use crate::Secret;

/// The devices that an IKEv2 server has profiles for. OpenVPN has one profile for all.
pub(super) const DEVICES: [&str; 3] = ["apple", "windows", "other"];

/// One user of `tunnel`, which devices reach at `host`.
pub(super) struct Profile<'a> {
    pub(super) tunnel: &'a Tunnel,
    pub(super) host: &'a str,
    pub(super) user: &'a str,
    /// A password that the router has just made.
    pub(super) password: Option<&'a str>,
}

impl Profile<'_> {
    /// The file for one of [`DEVICES`].
    pub(super) fn for_device(&self, device: &str) -> Option<Secret> {
        let access = self.tunnel.remote_access()?;
        let (text, extension) = match (&self.tunnel.protocol, device) {
            (TunnelProtocol::OpenVpnServer(server), _) => (self.openvpn(server), "ovpn"),
            (_, "apple") => (self.apple(access)?, "mobileconfig"),
            (_, "windows") => (self.windows(access), "ps1"),
            _ => (self.settings(access) + &pem(&access.issuers), "crt"),
        };
        Some(Secret {
            text,
            qr_rows: Vec::new(),
            extension,
        })
    }

    fn has_password(&self, access: &RemoteAccess) -> bool {
        access.radius.is_some()
            || access
                .user(self.user)
                .is_some_and(|it| it.password.is_some())
    }

    /// Comments with what a person has to type.
    fn settings(&self, access: &RemoteAccess) -> String {
        let method = if self.has_password(access) {
            "EAP-MSCHAPv2"
        } else {
            "the user's certificate"
        };
        let password = self
            .password
            .map_or_default(|it| format!("# Password: {it}\n"));
        let user = self.user.escape_default();
        format!(
            "# IKEv2 with {method}\n# Server and remote ID: {}\n# User: {user}\n{password}",
            self.host
        )
    }

    fn openvpn(&self, server: &OpenVpnServer) -> String {
        let access = &server.access;
        let protocol = match server.common.transport {
            OpenVpnTransport::Udp => "udp\nexplicit-exit-notify",
            OpenVpnTransport::Tcp => "tcp-client",
        };
        let login = match self.password.filter(|_| !self.user.contains('<')) {
            Some(password) => format!(
                "<auth-user-pass>\n{}\n{password}\n</auth-user-pass>\n",
                self.user
            ),
            None if self.has_password(access) => "auth-user-pass\n".to_owned(),
            None => String::new(),
        };
        // OpenVPN Connect asks for a certificate unless it is told otherwise.
        let certificate = if access.authorities.is_empty() {
            "setenv CLIENT_CERT 0"
        } else {
            "# Add the user's <cert> and <key>."
        };
        let issuers = if access.issuers.is_empty() {
            &access.authorities
        } else {
            &access.issuers
        };
        format!(
            "client\ndev tun\nnobind\npersist-tun\nremote {} {}\nproto {protocol}\nconnect-retry 1 5\nconnect-timeout 5\n\
             remote-cert-tls server\n{certificate}\n{login}{}<ca>\n{}</ca>\n",
            self.host,
            server.common.listen_port,
            server.common.cipher_options(false),
            pem(issuers)
        )
    }

    /// A script for an administrator's PowerShell. Windows takes no routes from an IKEv2 server.
    fn windows(&self, access: &RemoteAccess) -> String {
        let (name, routes) = (&self.tunnel.name, access.routes_for(access.user(self.user)));
        let is_split = routes.iter().all(|it| it.prefix_len() > 0);
        let mut lines = vec![
            self.settings(access),
            "$ErrorActionPreference = 'Stop'".to_owned(),
        ];
        lines.extend(access.issuers.iter().map(|it| {
            format!(
                "$store = [Security.Cryptography.X509Certificates.X509Store]::new('Root', 'LocalMachine'); $store.Open('ReadWrite'); \
                 $store.Add([Security.Cryptography.X509Certificates.X509Certificate2]::new([Convert]::FromBase64String('{}')))",
                BASE64.encode(&it.0)
            )
        }));
        lines.push(format!(
            "Add-VpnConnection -Name '{name}' -ServerAddress '{}' -TunnelType Ikev2 -AuthenticationMethod {} -EncryptionLevel Required \
             -RememberCredential -SplitTunneling:${is_split} -Force",
            self.host,
            if self.has_password(access) { "Eap" } else { "MachineCertificate" }
        ));
        lines.push(format!(
            "Set-VpnConnectionIPsecConfiguration -ConnectionName '{name}' -EncryptionMethod AES256 -IntegrityCheckMethod SHA256 \
             -DHGroup Group14 -CipherTransformConstants GCMAES256 -AuthenticationTransformConstants GCMAES256 -PfsGroup None -Force"
        ));
        let route = |it: &IpNet| {
            format!("Add-VpnConnectionRoute -ConnectionName '{name}' -DestinationPrefix '{it}'")
        };
        lines.extend(routes.iter().filter(|_| is_split).map(route));
        lines.join("\n") + "\n"
    }

    /// A configuration profile for iOS and macOS. They take routes and resolvers from the server.
    fn apple(&self, access: &RemoteAccess) -> Option<String> {
        let payload = |kind: &str, id: String, mut entries: Vec<(&str, Value)>| {
            let uuid = [4, 2, 2, 2, 6].map(|bytes| {
                HEXLOWER.encode(&rand::random_iter().take(bytes).collect::<Vec<u8>>())
            });
            entries.extend([
                ("PayloadType", kind.into()),
                (
                    "PayloadIdentifier",
                    format!("tandem.{}.{}.{id}", self.host, self.tunnel.name).into(),
                ),
                ("PayloadUUID", uuid.join("-").into()),
                ("PayloadVersion", 1.into()),
                ("PayloadDisplayName", self.tunnel.name.as_str().into()),
            ]);
            dictionary(entries)
        };
        let algorithms = dictionary(vec![
            ("EncryptionAlgorithm", "AES-256-GCM".into()),
            ("IntegrityAlgorithm", "SHA2-256".into()),
            ("DiffieHellmanGroup", 19.into()),
        ]);
        let mut ikev2 = vec![
            ("RemoteAddress", self.host.into()),
            ("RemoteIdentifier", self.host.into()),
            ("LocalIdentifier", self.user.into()),
            ("AuthenticationMethod", "Certificate".into()),
            (
                "ExtendedAuthEnabled",
                u8::from(self.has_password(access)).into(),
            ),
            ("AuthName", self.user.into()),
            ("DeadPeerDetectionRate", "High".into()),
            ("IKESecurityAssociationParameters", algorithms.clone()),
            ("ChildSecurityAssociationParameters", algorithms),
        ];
        ikev2.extend(self.password.map(|it| ("AuthPassword", it.into())));
        let vpn = vec![
            ("UserDefinedName", self.tunnel.name.as_str().into()),
            ("VPNType", "IKEv2".into()),
            ("IKEv2", dictionary(ikev2)),
        ];
        let issuers = access.issuers.iter().enumerate().map(|(number, it)| {
            payload(
                "com.apple.security.root",
                format!("issuer{number}"),
                vec![("PayloadContent", Value::Data(it.0.clone()))],
            )
        });
        let content: Vec<_> = issuers
            .chain([payload("com.apple.vpn.managed", "vpn".to_owned(), vpn)])
            .collect();
        let mut xml = Vec::new();
        payload(
            "Configuration",
            "profile".to_owned(),
            vec![("PayloadContent", content.into())],
        )
        .to_writer_xml(&mut xml)
        .ok()?;
        String::from_utf8(xml).ok()
    }
}

fn pem(certificates: &[Der]) -> String {
    certificates
        .iter()
        .map(|it| it.to_pem("CERTIFICATE"))
        .collect()
}

fn dictionary(entries: Vec<(&str, Value)>) -> Value {
    entries.into_iter().collect::<Dictionary>().into()
}
