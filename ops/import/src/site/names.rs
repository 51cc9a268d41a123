//! Valid Tandem names, and the standard names of protocols, ports and Diffie-Hellman groups.

use std::collections::BTreeSet;

/// Leaves room for a suffix within the 63 characters of a name.
const MAX_STEM_CHARS: usize = 50;

const PROTOCOLS: &str = "icmp=1 igmp=2 ipencap=4 tcp=6 udp=17 ipv6=41 rsvp=46 gre=47 esp=50 ah=51 icmpv6=58 \
    ipv6-icmp=58 eigrp=88 ospf=89 ipip=94 etherip=97 pim=103 vrrp=112 carp=112 l2tp=115 sctp=132 pfsync=240";

const PORTS: &str = "ftp-data=20 ftp=21 ssh=22 telnet=23 smtp=25 whois=43 domain=53 bootps=67 bootpc=68 tftp=69 \
    http=80 www=80 kerberos=88 pop3=110 sunrpc=111 auth=113 nntp=119 ntp=123 netbios-ns=137 netbios-dgm=138 \
    netbios-ssn=139 imap=143 imap2=143 snmp=161 snmptrap=162 snmp-trap=162 bgp=179 ldap=389 https=443 \
    microsoft-ds=445 smtps=465 submissions=465 isakmp=500 syslog=514 dhcpv6-client=546 dhcpv6-server=547 rtsp=554 \
    submission=587 ipp=631 ldaps=636 domain-s=853 rsync=873 imaps=993 pop3s=995 openvpn=1194 l2tp=1701 pptp=1723 \
    radius=1812 radius-acct=1813 nfs=2049 mysql=3306 ms-wbt-server=3389 ipsec-nat-t=4500 sip=5060 sip-tls=5061 \
    mdns=5353 postgresql=5432 http-alt=8080";

const DH_GROUPS: &str = "1=modp768 2=modp1024 5=modp1536 14=modp2048 15=modp3072 16=modp4096 17=modp6144 \
    18=modp8192 19=ecp256 20=ecp384 21=ecp521 22=modp1024s160 23=modp2048s224 24=modp2048s256 25=ecp192 26=ecp224 \
    27=ecp224bp 28=ecp256bp 29=ecp384bp 30=ecp512bp 31=curve25519 32=curve448";

/// The value of `key` in `table`, or else `key` itself.
fn translate<'a>(table: &'static str, key: &'a str) -> &'a str {
    let mut entries = table.split(' ').filter_map(|it| it.split_once('='));
    entries
        .find(|it| it.0.eq_ignore_ascii_case(key))
        .map_or(key, |it| it.1)
}

pub(super) fn protocol_number(text: &str) -> Option<u8> {
    translate(PROTOCOLS, text)
        .parse()
        .ok()
        .filter(|it| (1..255).contains(it))
}

pub(crate) fn port_number(text: &str) -> Option<u16> {
    text.parse()
        .or_else(|_| translate(PORTS, text).parse())
        .ok()
}

/// An IKE or ESP proposal in strongSwan's notation. Empty parts are omitted.
pub(crate) fn proposal(cipher: &str, hash: &str, dh_group: &str) -> String {
    let mut parts = vec![cipher, hash, translate(DH_GROUPS, dh_group)];
    parts.retain(|it| !matches!(*it, "" | "0"));
    parts.join("-")
}

/// The names that one list of the output already has.
#[derive(Default)]
pub(crate) struct UniqueNames(BTreeSet<String>);

impl UniqueNames {
    /// A valid, unused name that resembles `wanted`.
    pub(crate) fn allocate(&mut self, wanted: &str) -> String {
        let valid = |c: char| {
            if c.is_ascii_alphanumeric() || c == '-' {
                c
            } else {
                '_'
            }
        };
        let mut stem: String = wanted.chars().take(MAX_STEM_CHARS).map(valid).collect();
        // In a rule, `router` means the router's addresses and a leading digit means a literal.
        if !stem.starts_with(|c: char| c.is_ascii_alphabetic())
            || stem.eq_ignore_ascii_case("router")
        {
            stem.insert_str(0, "x-");
        }
        let (mut name, mut suffix) = (stem.clone(), self.0.len());
        while !self.0.insert(name.clone()) {
            suffix += 1;
            name = format!("{stem}-{suffix}");
        }
        name
    }
}
