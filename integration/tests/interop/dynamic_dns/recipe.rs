//! Installs two address hooks that update a name, and runs their servers. BIND has the zone of the manual.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use integration::{Pair, packages, wait};
use lab::host::Host;
use lab::process::Process;
use lab::topology::pair_witness::SERVER_V6;

use crate::dhcp::programs::wait_for_dns_answer;
use crate::gateway::run_on_host;

const MANUAL: &str = include_str!("../../../../docs/operate/dynamic-dns.md");
/// The address of the resolver, the zone's server and the HTTP service, behind the provider's gateway.
pub(crate) const NAME_SERVER: Ipv4Addr = Ipv4Addr::new(198, 19, 0, 1);

/// The hook that runs `update-dns`.
pub(super) fn update_hook(home: &Path) -> String {
    format!(
        "[[hook]]\nevent = 'address'\ncommand = ['{}/update-dns']\n",
        home.display()
    )
}

fn with_files_in(home: &Path, text: &str) -> String {
    let directories = ["/etc/tandem", "/etc/bind", "/var/lib/bind"].iter();
    directories.fold(text.to_owned(), |text, it| {
        text.replace(it, &home.to_string_lossy())
    })
}

/// Writes the scripts `update-dns` and `update-http` and the files of the name server to `home`.
pub(crate) fn install_recipe(server: &Host, home: &Path) -> Result<()> {
    run_on_host(server, &format!("ip address add {NAME_SERVER}/32 dev lo"))?;
    for (name, script) in [
        ("update-dns", include_str!("update-dns.sh")),
        ("update-http", include_str!("update-http.sh")),
    ] {
        fs::write(home.join(name), with_files_in(home, script))?;
        fs::set_permissions(home.join(name), fs::Permissions::from_mode(0o755))?;
    }
    fs::write(
        home.join("dyndns.netrc"),
        "machine dyn.example.net login a password b\n",
    )?;
    fs::write(
        home.join("office.key"),
        run_on_host(server, "tsig-keygen office")?,
    )?;
    let zone = format!(
        "$TTL 60\n@ SOA ns root 1 60 60 60 60\n@ NS ns\nns A {NAME_SERVER}\ndyn AAAA {SERVER_V6}\nservers A {NAME_SERVER}\n"
    );
    fs::write(home.join("example.net.zone"), zone)?;
    let options = format!(
        "options {{ directory \"{}\"; pid-file none; session-keyfile none; recursion no; notify no; dnssec-validation no;
            listen-on {{ {NAME_SERVER}; }}; listen-on-v6 {{ none; }}; }};\ncontrols {{ }};\n",
        home.display()
    );
    let zone = MANUAL
        .split("```named\n")
        .nth(1)
        .and_then(|it| it.split("```").next());
    Ok(fs::write(
        home.join("named.conf"),
        options + &with_files_in(home, zone.context("the manual has no zone")?),
    )?)
}

pub(crate) fn start_named(server: &Host, home: &Path) -> Result<Process> {
    let mut command = Command::new(packages::find_program("named")?);
    command
        .args(["-g", "-n", "1", "-c"])
        .arg(home.join("named.conf"));
    let named = Process::start(server, "named", command, &home.join("named.log"))?;
    wait_for_dns_answer(
        server,
        NAME_SERVER,
        "ns.example.net",
        &NAME_SERVER.to_string(),
    )
    .with_context(|| named.log_tail(20))?;
    Ok(named)
}

/// Waits until `address` is the site's only record of its family.
pub(crate) fn wait_for_record(pair: &Pair, address: &str) -> Result<()> {
    let kind = if address.contains(':') { "AAAA" } else { "A" };
    wait_for_dns_answer(
        &pair.network.server,
        NAME_SERVER,
        &format!("office.example.net {kind}"),
        address,
    )
}

/// Gives the site a wrong address, as the hook of another active node could.
pub(crate) fn overwrite_record(pair: &Pair, home: &Path) -> Result<()> {
    let commands = format!(
        "server {NAME_SERVER}\nzone example.net\nupdate delete office.example.net A\nupdate add office.example.net 60 A 192.0.2.99\nsend\n"
    );
    fs::write(home.join("commands"), commands)?;
    run_on_host(
        &pair.network.server,
        &format!("nsupdate -k {0}/office.key {0}/commands", home.display()),
    )
    .map(drop)
}

/// Waits for an HTTP request, answers it with `body`, and returns its head.
pub(super) fn answer_http_request(listener: &TcpListener, body: &str) -> Result<String> {
    listener.set_nonblocking(true)?;
    let (mut stream, _) = wait::until("an HTTP request", || Ok(Some(listener.accept()?)))?;
    stream.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
    let lines = BufReader::new(&stream).lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|it| !it.is_empty()).collect();
    write!(stream, "HTTP/1.0 200 OK\r\n\r\n{body}")?;
    Ok(head.join("\n"))
}
