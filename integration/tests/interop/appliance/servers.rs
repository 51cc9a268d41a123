//! The servers on the provider's side, which all have the name [`HOST`].

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use integration::{Pair, packages, wait};
use lab::host::Host;
use lab::process::Process;
use serde_json::Value;

use crate::dynamic_dns::recipe::{NAME_SERVER, install_recipe, start_named};
use crate::gateway::run_on_host;

pub(super) const HOST: &str = "servers.example.net";
/// The secret of every account.
pub(super) const PASSWORD: &str = "swordfish-9f2";

pub(crate) struct Servers {
    pub(super) home: PathBuf,
    pub(crate) host: Host,
    pub(super) named: Process,
    /// The value of `ca-certificate` for all servers.
    pub(super) authority: String,
}

impl Servers {
    /// Starts BIND, and issues the certificate of the other servers.
    pub(crate) fn start(host: &Host, home: &Path) -> Result<Self> {
        install_recipe(host, home)?;
        let mut servers = Self {
            home: home.to_owned(),
            host: host.clone(),
            named: start_named(host, home)?,
            authority: String::new(),
        };
        servers.issue("ca", "-subj /CN=ca")?;
        servers.issue_for("server", &format!("DNS:{HOST}"))?;
        servers.authority = servers.base64("ca.crt")?;
        Ok(servers)
    }

    fn issue(&self, name: &str, options: &str) -> Result<()> {
        let file = self.home.join(name).display().to_string();
        let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
        run_on_host(
            &self.host,
            &format!(
                "openssl req -x509 {key} -days 90 -keyout {file}.key -out {file}.crt {options}"
            ),
        )
        .map(drop)
    }

    /// Writes `NAME.key` and `NAME.crt`.
    pub(super) fn issue_for(&self, name: &str, alternative_name: &str) -> Result<()> {
        let home = self.home.display();
        let extensions =
            format!("-addext subjectAltName={alternative_name} -addext basicConstraints=CA:FALSE");
        self.issue(
            name,
            &format!("-subj /CN={name} -CA {home}/ca.crt -CAkey {home}/ca.key {extensions}"),
        )
    }

    pub(super) fn base64(&self, file: &str) -> Result<String> {
        run_on_host(
            &self.host,
            &format!("base64 -w0 {}", self.home.join(file).display()),
        )
    }

    /// Starts a program with `files`. In their text and in `line`, `HOME` stands for the directory.
    pub(super) fn spawn(&self, line: &str, files: &[(&str, &str)]) -> Result<Process> {
        let place = |text: &str| text.replace("HOME", &self.home.to_string_lossy());
        for (name, text) in files {
            fs::write(self.home.join(name), place(text))?;
        }
        let (line, mut words) = (place(line), line.split(' '));
        let name = words
            .find(|it| *it != "env" && !it.contains('='))
            .context("no program")?;
        let name = name.rsplit('/').next().unwrap_or_default();
        let mut words = line.split(' ');
        let mut command = Command::new(packages::find_program(words.next().unwrap_or_default())?);
        command.args(words);
        Ok(Process::start(
            &self.host,
            name,
            command,
            &self.home.join(format!("{name}.log")),
        )?)
    }

    /// Starts the SMTP and the HTTPS server.
    pub(crate) fn start_receivers(&self) -> Result<Process> {
        let script = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../integration/tests/interop/appliance/receivers.py"
        );
        let process = self.spawn(
            &format!("/usr/bin/python3 {script} HOME {NAME_SERVER}"),
            &[],
        )?;
        self.wait_for("ready", 1)
            .with_context(|| process.log_tail(20))?;
        Ok(process)
    }

    /// Makes the receivers leave new requests unanswered, or answer them again.
    pub(super) fn set_hanging(&self, hangs: bool) -> Result<()> {
        let file = self.home.join("hang");
        Ok(if hangs {
            fs::write(file, "")
        } else {
            fs::remove_file(file)
        }?)
    }

    pub(crate) fn received(&self, kind: &str) -> Result<Vec<Value>> {
        let text = fs::read_to_string(self.home.join("received.jsonl"))?;
        let all = text
            .lines()
            .map(serde_json::from_str)
            .collect::<Result<Vec<Value>, _>>()?;
        Ok(all.into_iter().filter(|it| it["kind"] == kind).collect())
    }

    /// Waits for the request of `kind` with this `number`, counted from 1.
    pub(super) fn wait_for(&self, kind: &str, number: usize) -> Result<Value> {
        wait::until(&format!("{kind} {number}"), || {
            Ok(self.received(kind)?.into_iter().nth(number - 1))
        })
    }

    /// The settings below `parent` for updates of BIND.
    pub(crate) fn nsupdate(&self, parent: &str) -> Result<String> {
        let key = fs::read_to_string(self.home.join("office.key"))?;
        let secret = key.split('"').nth(3).context("the key has no secret")?;
        let lines = [
            &format!("server {HOST}"),
            "zone example.net",
            "key-name office",
            &format!("secret {secret}"),
        ];
        Ok(lines.map(|it| format!("{parent} nsupdate {it}\n")).concat())
    }

    /// The settings of the `entry` for the HTTPS server.
    pub(super) fn https(&self, entry: &str) -> String {
        let authority = &self.authority;
        format!(
            "{entry} url https://{HOST}/in/{PASSWORD}
            {entry} ca-certificate {authority}
            {entry} header authorization secret \"Bearer {PASSWORD}\"\n"
        )
    }
}

/// Fails if [`PASSWORD`] is in a node's log or in its support bundle.
pub(super) fn check_no_secret_is_shown(pair: &Pair, side: lab::topology::Side) -> Result<()> {
    let (node, bundle) = (pair.node(side), pair.directory().join("bundle.tar.gz"));
    node.run_cli(&["support-bundle", &bundle.to_string_lossy()])?
        .expect_exit(0, &[])?;
    let files = run_on_host(
        &pair.network.server,
        &format!("tar -xzOf {}", bundle.display()),
    )?;
    ensure!(
        files.contains("(hidden)"),
        "the bundle lacks the configuration"
    );
    for text in [files, fs::read_to_string(node.log_path())?] {
        let line = text.lines().find(|it| it.contains(PASSWORD));
        ensure!(line.is_none(), "a secret is shown: {line:?}");
    }
    Ok(())
}
