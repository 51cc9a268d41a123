//! Backups to OpenSSH's server and to an HTTPS server, and a restore from the download.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use integration::reply::string_field;
use integration::{Pair, wait};
use lab::cluster::Member;
use lab::process::Process;
use lab::sandbox::Sandbox;
use lab::topology::{QuorumMode, Side};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::servers::{HOST, Servers, check_no_secret_is_shown};
use super::{commit_system, site, start, wait_for_state};
use crate::gateway::local_services::mount_private_run_dir;
use crate::gateway::run_on_host;

/// A name that a batch file or a pattern would misread.
const DIRECTORY: &str = "new \"site\" [1]*";

/// Starts OpenSSH's server for the key in `notes`, the output of `show backup`. It needs a private `/run`.
pub(crate) fn start_sftp_server(servers: &Servers, notes: &str) -> Result<Process> {
    fs::create_dir("/run/sshd")?;
    fs::create_dir(servers.home.join(DIRECTORY))?;
    let keygen = ["-q", "-t", "ed25519", "-N", "", "-f", "/run/key"];
    ensure!(
        std::process::Command::new("ssh-keygen")
            .args(keygen)
            .status()?
            .success()
    );
    let client_key = notes
        .lines()
        .find_map(|it| it.split_once("SFTP server: "))
        .context("no key is shown")?
        .1;
    let config = "HostKey /run/key\nAuthorizedKeysFile HOME/keys\nStrictModes no\nPidFile none\nSubsystem sftp internal-sftp\n";
    servers.spawn(
        "sshd -D -e -f HOME/sshd.conf",
        &[("sshd.conf", config), ("keys", client_key)],
    )
}

/// Creates the key that decrypts the backups, and returns the setting of its recipient.
pub(crate) fn create_recipient(servers: &Servers) -> Result<String> {
    let home = servers.home.display();
    run_on_host(&servers.host, &format!("age-keygen -o {home}/key.txt"))?;
    let recipient = run_on_host(&servers.host, &format!("age-keygen -y {home}/key.txt"))?;
    Ok(format!(
        "access-management backup-recipient {}",
        recipient.trim()
    ))
}

/// The settings below `system` for both servers.
pub(crate) fn destination_settings(servers: &Servers) -> Result<String> {
    let sftp = format!(
        "backup sftp nas server {HOST}
        backup sftp nas user root
        backup sftp nas directory {}
        backup sftp nas host-key \"{}\"\n",
        config::quote(&servers.home.join(DIRECTORY).to_string_lossy()),
        fs::read_to_string("/run/key.pub")?.trim()
    );
    Ok(sftp + &servers.https("backup https dav"))
}

/// Starts both servers, and commits them with a new recipient.
fn add_destinations(pair: &Pair, servers: &Servers) -> Result<[Process; 2]> {
    mount_private_run_dir()?;
    let notes = pair.run_cli(Side::B, &["show", "backup"])?.text;
    let processes = [
        start_sftp_server(servers, &notes)?,
        servers.start_receivers()?,
    ];
    pair.commit_settings(Side::A, &[&create_recipient(servers)?])?;
    commit_system(pair, Side::A, &destination_settings(servers)?)?;
    Ok(processes)
}

fn wait_for_backups(servers: &Servers, text: &str) -> Result<()> {
    wait::until_true(&format!("backups with {text}"), || {
        has_backups(servers, text)
    })
}

/// Whether both servers have an encrypted backup that contains `text`.
pub(crate) fn has_backups(servers: &Servers, text: &str) -> Result<bool> {
    let decrypt = |file: &PathBuf| {
        let mut age = std::process::Command::new("age");
        let output = age
            .args(["-d", "-i"])
            .arg(servers.home.join("key.txt"))
            .arg(file)
            .output()?;
        anyhow::Ok(String::from_utf8(output.stdout)?.contains(text))
    };
    let (upload, copy) = (
        servers.received("upload")?.pop().context("no upload")?,
        servers.home.join("upload"),
    );
    fs::write(&copy, string_field(&upload, "text"))?;
    let path = string_field(&upload, "path");
    let stored = servers
        .home
        .join(DIRECTORY)
        .join(path.rsplit('/').next().unwrap_or_default());
    Ok(decrypt(&copy)? && decrypt(&stored)?)
}

pub(super) fn backups_follow_commits_and_a_download_restores_a_new_pair(
    sandbox: &Sandbox,
) -> Result<()> {
    let (mut pair, servers) = start(sandbox, site())?;
    let _servers = add_destinations(&pair, &servers)?;
    wait_for_backups(&servers, "PRIVATE KEY")?;
    commit_system(&pair, Side::B, "snmp location second-floor")?;
    wait_for_backups(&servers, "second-floor")?;
    wait_for_state(&pair, Side::B, "backup", (2, "ok"))?;
    check_no_secret_is_shown(&pair, Side::A)?;

    let mut command = pair.cli_command(&["backup", "-", "--config"]);
    let piped = command
        .arg(pair.member_dir(Member::Node(Side::B)).join("node.toml"))
        .output()?;
    ensure!(
        piped.status.success() && piped.stdout.starts_with(b"-----BEGIN AGE"),
        "{piped:?}"
    );
    let file = download(&pair, &servers)?;

    let other_key =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
    let entry = "config authority router pair system backup sftp nas host-key";
    pair.commit_lines(Side::A, &format!("delete {entry}\n{entry} \"{other_key}\""))?;
    let alarms = pair.wait_for_alarm(Side::B, "backup-failed")?;
    ensure!(
        alarms.concat().contains("Host key verification failed"),
        "{alarms:?}"
    );

    Side::BOTH
        .into_iter()
        .try_for_each(|it| pair.kill(Member::Node(it)))?;
    restore_new_pair(sandbox, &file, &servers.home.join("key.txt"))
}

/// Saves the backup that the page's button gets.
fn download(pair: &Pair, servers: &Servers) -> Result<PathBuf> {
    let created = pair
        .run_cli(Side::A, &["create-admin", "--interface", "lan"])?
        .text;
    let password = created
        .lines()
        .find_map(|it| it.strip_prefix("Password: "))
        .context("no password")?;
    let post = |path: &str, options: &str| {
        let line =
            format!("curl -qskf -m 20 --noproxy * {options} https://192.0.2.1/api/v1/{path}");
        wait::until(path, || {
            Ok(Some(serde_json::from_str::<Value>(&run_on_host(
                &pair.network.client,
                &line,
            )?)?))
        })
    };
    let login = post(
        "login",
        &format!("-d {}", json!({ "user": "admin", "password": password })),
    )?;
    let reply = post(
        "system/backup/download",
        &format!("-d {{}} --oauth2-bearer {}", string_field(&login, "token")),
    )?;
    let file = servers.home.join(string_field(&reply, "file_name"));
    fs::write(&file, string_field(&reply, "text"))?;
    Ok(file)
}

fn restore_new_pair(sandbox: &Sandbox, file: &Path, key: &Path) -> Result<()> {
    let mut pair = Pair::build(sandbox, site().quorum(QuorumMode::Freeze))?;
    for side in Side::BOTH {
        let home = pair.member_dir(Member::Node(side));
        fs::remove_file(home.join("node.toml"))?;
        let mut restore = pair.cli_command(&["restore", "--node", side.name(), "--directory"]);
        restore
            .arg(&home)
            .arg("--data-directory")
            .arg(home.join("data"))
            .arg(file);
        let host = pair.host(Member::Node(side));
        lab::site::CliOutput::from(host.run(|| restore.output())??)
            .expect_exit(1, &["--identity"])?;
        lab::site::CliOutput::from(host.run(|| restore.arg("--identity").arg(key).output())??)
            .expect_exit(0, &[])?;
        pair.node(side).edit_file("node.toml", |text| {
            let others = text
                .lines()
                .filter(|it| !it.starts_with("api-socket"))
                .flat_map(|it| [it, "\n"]);
            format!("api-socket = 'tandem.sock'\n{}", others.collect::<String>())
        })?;
    }
    let active = pair.start_and_wait()?;
    pair.wait_until_protected()?;
    pair.wait_for_show_text(active.other(), "config", "second-floor")
}

pub(super) fn an_upload_outlasts_hung_servers_and_its_node(sandbox: &Sandbox) -> Result<()> {
    let (mut pair, servers) = start(sandbox, site())?;
    let [sshd, _receivers] = add_destinations(&pair, &servers)?;
    wait_for_backups(&servers, "PRIVATE KEY")?;
    sshd.suspend()?;
    servers.set_hanging(true)?;
    commit_system(&pair, Side::A, "snmp location second-floor")?;
    servers.wait_for("held upload", 1)?;
    pair.wait_for_alarm(Side::B, "backup-failed")?;
    pair.power_off(Side::A)?;
    servers.set_hanging(false)?;
    sshd.signal(Signal::SIGCONT)?;
    wait_for_backups(&servers, "second-floor")?;
    wait_for_state(&pair, Side::B, "backup", (2, "ok"))
}
