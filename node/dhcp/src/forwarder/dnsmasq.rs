//! dnsmasq's configuration files, command line and log.

use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use config::valid::{DnsDomain, DnsOverrides, DnsRecord};
use runtime::daemon::DaemonPolicy;
use tokio::process::Command;

use super::link::{HOSTS_DIRECTORY, LEASES_PATH, query_source_address};
use crate::plan::Plan;
use crate::traffic::MAX_PENDING_QUERIES;

// dnsmasq's AppArmor profile permits only one directory in /run. A leading dot marks a file that is no hosts file there.
const CONFIGURATION_PATH: &str = "/run/dnsmasq/.options";
const SERVERS_PATH: &str = "/run/dnsmasq/.servers";
const ADDRESS_RECORDS_PATH: &str = "/run/dnsmasq/.records";
/// dnsmasq's own limit on concurrent queries. It is higher than `MAX_PENDING_QUERIES`, so that the forwarder's limits
/// apply first. The margin is for queries that may only use the cache, and for duplicate queries, which dnsmasq keeps
/// four times as long.
const MAX_CONCURRENT_QUERIES: usize = MAX_PENDING_QUERIES * 3 / 2;
/// The number of TCP connections that dnsmasq serves at a time, each with a process.
const MAX_CONNECTIONS: usize = 150;
/// The number of concurrent TCP connections of dnsmasq before 2.90, which has no option to change it.
const DNSMASQ_DEFAULT_MAX_CONNECTIONS: usize = 20;
const OPTION_SUPPORT_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// The DS records of the root's keys of 2017 and 2024. Debian 12's file lacks the second one.
const ROOT_TRUST_ANCHORS: [&str; 2] = [
    ".,20326,8,2,E06D44B80B8F1D39A95C0B0D7C65D08458E880409BBC683457104237C7F8EC8D",
    ".,38696,8,2,683D2D0ACB8C9B712A1948B27F741219298D0A450D612C483AF444A4C0FB2B16",
];

/// The beginnings of the messages of normal operation. dnsmasq writes no severity to its standard error.
const NON_WARNING_LOG_PREFIXES: [&str; 10] = [
    "DNSSEC validation enabled",
    "configured with trust anchor",
    "started, ",
    "compile time options",
    "using ",
    "more servers are defined",
    "read ",
    "inotify",
    "cleared cache",
    "exiting on receipt",
];

pub(super) const SUPERVISOR_POLICY: DaemonPolicy = DaemonPolicy {
    max_restart_delay: Duration::from_millis(900),
    // dnsmasq logs each change of the hosts file, and warns that it has no server before it reads the servers file.
    log_filter: |line| {
        let message = line.split_once(": ").map_or(line, |(_, message)| message);
        let is_hosts_change = message.contains(LEASES_PATH) && !is_warning(message);
        let is_hidden = is_hosts_change || message == "warning: no upstream servers configured";
        Some(if is_hidden { "" } else { message })
    },
    is_warning,
    log_failure: |message, again_in| tracing::warn!(?again_in, "{message}"),
};

fn is_warning(message: &str) -> bool {
    !NON_WARNING_LOG_PREFIXES
        .iter()
        .any(|it| message.starts_with(it))
}

/// The text of dnsmasq's configuration files.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Configuration {
    /// The main file, which dnsmasq reads only when it starts.
    pub(super) startup_options: String,
    /// The upstream resolvers and the domains. dnsmasq reads them again on SIGHUP.
    servers: String,
    /// The A and AAAA records, in the format of hosts(5). dnsmasq reads them again on SIGHUP.
    address_records: String,
}

impl Configuration {
    /// Writes the files. Call it only in dnsmasq's namespace.
    pub(super) fn write_files(&self) -> io::Result<()> {
        std::fs::write(CONFIGURATION_PATH, &self.startup_options)?;
        std::fs::write(SERVERS_PATH, &self.servers)?;
        std::fs::write(ADDRESS_RECORDS_PATH, &self.address_records)
    }
}

/// Renders dnsmasq's configuration files; `None` if `plan` has no DNS forwarder.
pub(super) fn configuration(plan: &Plan) -> Option<Configuration> {
    if plan.dns_listen_addresses.is_empty() {
        return None;
    }
    let mut options = vec![
        "cache-size=10000".to_owned(),
        format!("dns-forward-max={MAX_CONCURRENT_QUERIES}"),
        "edns-packet-max=1232".to_owned(),
        "domain-needed".to_owned(),
        "fast-dns-retry".to_owned(),
        format!("hostsdir={HOSTS_DIRECTORY}"),
        format!("servers-file={SERVERS_PATH}"),
        format!("addn-hosts={ADDRESS_RECORDS_PATH}"),
    ];
    let (mut servers, mut address_records) = (Vec::new(), Vec::new());
    servers.extend(plan.resolvers.iter().map(|it| server_line("", *it)));
    let (names, implied) = (
        &plan.dns_zones.names,
        plan.dns_zones.implied_local_domains.iter(),
    );
    let local = implied.map(|it| (it, &DnsDomain::Local));
    for (name, domain) in names.domains.iter().chain(local) {
        servers.extend(domain_lines(name, domain));
    }
    if names.validates_dnssec {
        let has_own_root = names.trust_anchors.iter().any(|it| it.starts_with(".,"));
        let root = ROOT_TRUST_ANCHORS.into_iter().filter(|_| !has_own_root);
        options.push("dnssec".to_owned());
        options.extend(
            root.chain(names.trust_anchors.iter().map(String::as_str))
                .map(|it| format!("trust-anchor={it}")),
        );
        // dnsmasq does not validate the answers for a domain that has its own servers.
        let is_upstream = |it: &&String| {
            names.longest_matching_domain(it).is_none()
                && !names.records.contains_key(*it)
                && !plan.is_in_implied_local_domain(it)
        };
        for domain in plan.time_server_domains.iter().filter(is_upstream) {
            servers.extend(domain_lines(
                domain,
                &DnsDomain::Servers(plan.resolvers.clone()),
            ));
        }
    }
    for (name, records) in &names.records {
        let is_address = |it: &&DnsRecord| matches!(it, DnsRecord::Address(_));
        let (addresses, others): (Vec<_>, Vec<_>) = records.iter().partition(is_address);
        // The name of a host in a delegated subnet stays local while there is no prefix.
        if !addresses.is_empty() || names.subnet_hosts.iter().any(|(it, _)| it == name) {
            servers.extend(local_name_lines(names, name));
        }
        address_records.extend(addresses.into_iter().map(|it| record_line(name, it)));
        options.extend(others.into_iter().map(|it| record_line(name, it)));
    }
    Some(Configuration {
        startup_options: options.join("\n") + "\n",
        servers: servers.join("\n") + "\n",
        address_records: address_records.join("\n") + "\n",
    })
}

fn server_line(scope: &str, server: IpAddr) -> String {
    format!("server={scope}{server}@{}", query_source_address(server))
}

fn domain_lines(pattern: &str, domain: &DnsDomain) -> Vec<String> {
    let scope = format!("/{pattern}/");
    match domain {
        // A servers file cannot use the synonym `local`.
        DnsDomain::Local => vec![format!("server={scope}")],
        DnsDomain::Servers(servers) => servers.iter().map(|it| server_line(&scope, *it)).collect(),
        DnsDomain::Upstream => vec![format!("server={scope}#")],
    }
}

/// The lines that keep every query for `name` local, while those for the names below it are forwarded as before.
fn local_name_lines(names: &DnsOverrides, name: &str) -> Vec<String> {
    let domain = names
        .longest_matching_domain(name)
        .unwrap_or(&DnsDomain::Upstream);
    if *domain == DnsDomain::Local || names.domains.contains_key(name) {
        return Vec::new();
    }
    let below = domain_lines(&format!("*.{name}"), domain);
    [domain_lines(name, &DnsDomain::Local), below].concat()
}

/// The line of a hosts file for an address record, and the option for any other.
fn record_line(name: &str, record: &DnsRecord) -> String {
    match record {
        DnsRecord::Address(address) => format!("{address} {name}"),
        DnsRecord::AliasOf(target) => format!("cname={name},{target}"),
        DnsRecord::Text(text) => {
            let escaped = text.replace('\\', "\\\\").replace('"', "\\\"");
            format!("txt-record={name},\"{escaped}\"")
        }
        DnsRecord::MailExchanger { host, priority } => format!("mx-host={name},{host},{priority}"),
        DnsRecord::Service {
            host,
            port,
            priority,
            weight,
        } => format!("srv-host={name},{host},{port},{priority},{weight}"),
    }
}

/// Finds out how many TCP connections `program` can serve at a time.
pub(super) async fn connection_limit(program: &Path) -> usize {
    let mut command = Command::new(program);
    command.env_clear().kill_on_drop(true);
    command.args(["--test", "--conf-file=/dev/null", "--max-tcp-connections=1"]);
    command.stdin(Stdio::null());
    command.stdout(Stdio::null()).stderr(Stdio::null());
    match tokio::time::timeout(OPTION_SUPPORT_CHECK_TIMEOUT, command.status()).await {
        Ok(Ok(status)) if !status.success() => DNSMASQ_DEFAULT_MAX_CONNECTIONS,
        // The start reports a program that does not run.
        Ok(_) | Err(_) => MAX_CONNECTIONS,
    }
}

/// Writes dnsmasq's configuration in the namespace, and returns its command line.
pub(super) fn command(
    program: &Path,
    configuration: &Configuration,
    connection_limit: usize,
) -> io::Result<Command> {
    configuration.write_files()?;
    let mut command = Command::new(program);
    command.env_clear();
    command.arg(format!("--conf-file={CONFIGURATION_PATH}"));
    command.args([
        "--keep-in-foreground",
        "--log-facility=-",
        "--pid-file=",
        "--no-resolv",
        "--no-hosts",
    ]);
    if connection_limit != DNSMASQ_DEFAULT_MAX_CONNECTIONS {
        command.arg(format!("--max-tcp-connections={connection_limit}"));
    }
    // dnsmasq changes to the user `nobody`, which an unprivileged user namespace does not have.
    if std::fs::read("/proc/self/setgroups").is_ok_and(|it| it.starts_with(b"deny")) {
        command.args(["--user=root", "--group="]);
    }
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zones::tests::plan_with;

    #[test]
    fn address_record_hides_neither_its_subdomains_nor_a_configured_domain() {
        let plan = plan_with(
            "domain corp.example server 192.0.2.53; record corp.example address 192.0.2.8; \
             record a.corp.example address 192.0.2.9; record b.example address 192.0.2.10",
        );
        let text = configuration(&plan).unwrap().servers;
        let scopes: Vec<_> = text.lines().filter(|it| it.contains("example/")).collect();
        let expected = [
            "server=/corp.example/192.0.2.53@198.19.239.253",
            "server=/a.corp.example/",
            "server=/*.a.corp.example/192.0.2.53@198.19.239.253",
            "server=/b.example/",
            "server=/*.b.example/#",
        ];
        assert_eq!(scopes, expected);
    }

    #[test]
    fn only_records_other_than_addresses_need_a_restart() {
        let options = |lines| configuration(&plan_with(lines)).unwrap().startup_options;
        let before = options("server 203.0.113.10");
        for lines in [
            "server 203.0.113.11",
            "domain corp.example server 192.0.2.53; domain home.example local true",
            "record nas.example address 192.0.2.20",
        ] {
            assert_eq!(options(lines), before, "{lines}");
        }
        assert_ne!(options("record nas.example text a"), before);
    }

    #[test]
    fn text_record_is_quoted() {
        let line = record_line("a", &DnsRecord::Text(r#"x",\n #"#.into()));
        assert_eq!(line, r#"txt-record=a,"x\",\\n #""#);
    }

    #[test]
    fn unexpected_messages_are_warnings_even_about_the_hosts_file() {
        let logged = |message: &str| {
            let line = format!("dnsmasq[2]: {message}");
            let shown = (SUPERVISOR_POLICY.log_filter)(&line).filter(|it| !it.is_empty());
            shown.map(is_warning)
        };
        assert_eq!(logged("read /run/dnsmasq/leases - 3 names"), None);
        assert_eq!(logged("using nameserver 192.0.2.53#53"), Some(false));
        assert_eq!(logged("bad name at /run/dnsmasq/leases line 1"), Some(true));
        let full = "Maximum number of concurrent DNS queries reached (max: 150)";
        assert_eq!(logged(full), Some(true));
    }

    #[tokio::test]
    async fn dnsmasq_that_rejects_the_connection_option_keeps_its_default() {
        let limit = connection_limit(Path::new("/bin/false")).await;
        assert_eq!(limit, DNSMASQ_DEFAULT_MAX_CONNECTIONS);
        let limit = connection_limit(Path::new("/bin/true")).await;
        assert_eq!(limit, MAX_CONNECTIONS);
    }
}
