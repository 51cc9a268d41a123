//! Creates and maintains the files that a member needs to start.
//!
//! `tandem cluster init` and `join` write `node.toml` and the `identity` folder beside it. A running member
//! keeps the member list in `node.toml` equal to the committed membership.

pub(crate) mod backup;
pub(crate) mod heartbeat_key;
mod init;
mod inspect;
mod join;
pub(crate) mod node_toml;
pub(crate) mod removed;
pub(crate) mod restore;
mod seeds;

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail};
use cli::{ClusterCommand, MachineArgs, MembersAction};
use identity::{MemberKey, files};
use serde_json::{Value, json};

use crate::process::client::{client, client_runtime};

pub(crate) use inspect::{exposed, inspect};
pub(crate) use seeds::keep_members;

/// What belongs to a cluster's certificates, beside node.toml.
const FOLDER: &str = "identity";
/// What is in it. An authority's key that is lost is lost for the whole cluster.
const IDENTITY: [&str; 4] = ["member.pem", "ca-key.pem", "ca.pem", "heartbeat.key"];
/// In it, the key of a machine that is about to join.
const KEY: &str = "newcomer.pem";

/// Nothing was made.
const FAILED: u8 = 1;

/// More than all files of a member need.
const ROOM: usize = 64 << 10;

/// Runs `tandem cluster …`.
pub(crate) fn run(command: ClusterCommand) -> ExitCode {
    let asked = match command {
        ClusterCommand::Init(args) => return report(init::run(&args), args.machine.json),
        ClusterCommand::Join(args) => {
            return report(client_runtime(join::run(&args)), args.machine.json);
        }
        ClusterCommand::Token(args) => MembersAction::Token(args),
        ClusterCommand::Revoke(args) => MembersAction::Revoke(args),
        ClusterCommand::Remove(args) => MembersAction::Remove(args),
        ClusterCommand::Replace(args) => MembersAction::Replace(args),
        ClusterCommand::Rotate(options) => MembersAction::Rotate(options),
        ClusterCommand::Status(options) => MembersAction::Status(options),
        ClusterCommand::Upgrade(command) => MembersAction::Upgrade(command),
    };
    client(cli::run_members(asked))
}

/// A command's result, as text and as JSON.
struct CommandOutput {
    text: String,
    object: Value,
}

fn report(made: anyhow::Result<CommandOutput>, json: bool) -> ExitCode {
    match made {
        Ok(made) if json => println!("{}", made.object),
        Ok(made) => print!("{}", made.text),
        Err(error) => {
            let what = format!("{error:#}");
            eprintln!("tandem: {what}");
            if json {
                println!("{}", json!({ "error": { "what": what, "exit": FAILED } }));
            }
            return ExitCode::from(FAILED);
        }
    }
    ExitCode::SUCCESS
}

/// The locations of a member's files.
struct MemberPaths {
    directory: PathBuf,
    node_toml: PathBuf,
    folder: PathBuf,
    /// From the root on: node.toml is read with paths that begin at its own folder.
    data_directory: PathBuf,
}

impl MemberPaths {
    /// The same where a cluster is founded: nothing may be there, not even of a join that was cut short.
    fn untouched(machine: &MachineArgs) -> anyhow::Result<Self> {
        let folder = machine.directory.join(FOLDER);
        let mut files = IDENTITY.iter().map(|name| folder.join(name));
        match files.find(|file| file.exists()) {
            Some(file) => bail!(already(&file)),
            None => Self::new(machine),
        }
    }

    /// As `machine` says; none of them may be there yet: what is there may be another cluster's.
    fn new(machine: &MachineArgs) -> anyhow::Result<Self> {
        let given = &machine.data_directory;
        let directory = machine.directory.clone();
        let places = Self {
            node_toml: directory.join("node.toml"),
            folder: directory.join(FOLDER),
            data_directory: std::path::absolute(given)
                .with_context(|| format!("{} is not a valid path", given.display()))?,
            directory,
        };
        // What lies beside the newcomer's key is of a join that was cut short.
        let identity = IDENTITY.iter().map(|name| places.file(name));
        let identity = identity.filter(|_| !places.file(KEY).exists());
        let mut taken = identity.chain([places.node_toml.clone()]);
        if let Some(path) = taken.find(|path| path.exists()) {
            bail!(already(&path));
        }
        if places.data_directory.is_file() {
            bail!(
                "{} is a file: name another --data-directory",
                places.data_directory.display()
            );
        }
        let mut states = ["control", "removed"].into_iter();
        if let Some(state) = states.find(|state| places.data_directory.join(state).exists()) {
            bail!(
                "{}/{state} belongs to an earlier membership: name another --data-directory, or move that away",
                places.data_directory.display()
            );
        }
        files::make_folder(&places.folder)?;
        Ok(places)
    }

    /// The newcomer's key, kept until it is a member: whoever asks again has to have the same one.
    fn key(&self) -> anyhow::Result<MemberKey> {
        let path = self.file(KEY);
        if path.exists() {
            let kept = MemberKey::from_pem(&files::read(&path)?);
            return kept.with_context(|| {
                format!(
                    "{} is not a valid key: move it away, and ask for a new token",
                    path.display()
                )
            });
        }
        let key = MemberKey::generate()?;
        self.secret(KEY, &key.to_pem())?;
        Ok(key)
    }

    /// Writes as much as there will be to write, and takes it away again.
    fn prove_room(&self) -> anyhow::Result<()> {
        for folder in [&self.directory, &self.folder] {
            let path = folder.join("room");
            let written = files::replace(&path, &" ".repeat(ROOM), files::Readers::Owner);
            // What a write that was cut short has left takes room, too.
            for left in [path.with_file_name("room.new"), path] {
                match std::fs::remove_file(&left) {
                    Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                        return Err(error)
                            .with_context(|| format!("cannot remove {}", left.display()));
                    }
                    Ok(()) | Err(_) => {}
                }
            }
            written
                .with_context(|| format!("{} kB are needed in {}", ROOM >> 10, folder.display()))?;
        }
        Ok(())
    }

    /// The newcomer is a member, and its key lies beside its certificate.
    fn forget_key(&self) -> anyhow::Result<()> {
        let path = self.file(KEY);
        std::fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    fn secret(&self, name: &str, content: &str) -> anyhow::Result<()> {
        let path = self.file(name);
        files::replace(&path, content, files::Readers::Owner)
            .with_context(|| format!("cannot write {}", path.display()))
    }

    fn open(&self, name: &str, content: &str) -> anyhow::Result<()> {
        let path = self.file(name);
        files::replace(&path, content, files::Readers::Everybody)
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

fn already(path: &Path) -> String {
    format!(
        "{} exists: this machine is or was a member already; name another --directory, or move it away",
        path.display()
    )
}

/// Addresses at which this machine is to be reached, before anybody is asked.
fn check_addresses(machine: &MachineArgs) -> anyhow::Result<()> {
    for address in &machine.addresses {
        if let Err(why) = raft::check_address(*address) {
            bail!("--address {address} {why}: give the address that the other members connect to");
        }
    }
    for link in &machine.ha_links {
        if is_absent(&link.local) && !is_absent(&link.remote) {
            bail!(
                "--ha-link {}={},{} has its ends the wrong way round: {} is this machine's own address, and comes first",
                link.name,
                link.local,
                link.remote,
                link.remote.ip()
            );
        }
    }
    Ok(())
}

/// Whether this machine does not have that address now.
fn is_absent(address: &SocketAddr) -> bool {
    let bound = UdpSocket::bind((address.ip(), 0));
    bound.is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}

/// What a person should know who has just made a member.
fn notes(machine: &MachineArgs) -> String {
    absent(machine) + &spare_links(machine)
}

/// What to say of addresses that this machine does not have, perhaps not yet.
fn absent(machine: &MachineArgs) -> String {
    let links = machine.ha_links.iter().map(|link| link.local);
    let own = machine.addresses.iter().copied().chain(links);
    let absent: BTreeSet<_> = own
        .filter(is_absent)
        .map(|own| own.ip().to_string())
        .collect();
    if absent.is_empty() {
        return String::new();
    }
    let list = Vec::from_iter(absent).join(", ");
    format!(
        "Note: this machine does not have {list} now, and needs it when the node starts: see 'ip address'\n"
    )
}

/// What to say of HA links that heartbeats use alone: the members' agreement takes the ways of `--address`.
fn spare_links(machine: &MachineArgs) -> String {
    let (links, addresses) = (machine.ha_links.len(), machine.addresses.len());
    if links <= addresses {
        return String::new();
    }
    format!(
        "Note: {links} HA links and {addresses} --address: if the path to that address fails, Raft cannot use \
         the other links. Give one --address for each link to 'cluster init' and 'cluster join'.\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(directory: &std::path::Path) -> MachineArgs {
        MachineArgs {
            addresses: Vec::new(),
            ha_links: Vec::new(),
            directory: directory.to_owned(),
            data_directory: directory.join("data"),
            json: false,
        }
    }

    #[test]
    fn a_join_that_was_cut_short_goes_on_with_its_key() {
        let folder = std::env::temp_dir().join(format!("tandem-places-{}", std::process::id()));
        let machine = machine(&folder);
        let refused = |machine: &MachineArgs| MemberPaths::new(machine).err().unwrap().to_string();
        let places = MemberPaths::new(&machine).unwrap();
        let key = places.key().unwrap().to_pem();
        places.prove_room().unwrap();
        places.secret("member.pem", "as far as it came").unwrap();
        let again = MemberPaths::new(&machine).unwrap();
        assert_eq!(again.key().unwrap().to_pem(), key);

        again.forget_key().unwrap();
        assert!(refused(&machine).contains("a member already"));
        std::fs::remove_dir_all(&folder).unwrap();
        for state in ["control", "removed"] {
            files::make_folder(&machine.data_directory.join(state)).unwrap();
            assert!(refused(&machine).contains("an earlier membership"));
            std::fs::remove_dir_all(&folder).unwrap();
        }
    }

    #[test]
    fn a_data_directory_is_written_down_from_the_root_on() {
        let folder = std::env::temp_dir().join(format!("tandem-root-{}", std::process::id()));
        let machine = MachineArgs {
            data_directory: "a/var".into(),
            ..machine(&folder)
        };
        let places = MemberPaths::new(&machine).unwrap();
        let here = std::env::current_dir().unwrap();
        assert_eq!(places.data_directory, here.join("a/var"));
        std::fs::remove_dir_all(&folder).unwrap();
    }

    #[test]
    fn an_authority_that_is_there_is_not_overwritten() {
        let folder = std::env::temp_dir().join(format!("tandem-authority-{}", std::process::id()));
        let machine = machine(&folder);
        let places = MemberPaths::new(&machine).unwrap();
        places.secret("ca-key.pem", "of the whole cluster").unwrap();
        for refused in [MemberPaths::new(&machine), MemberPaths::untouched(&machine)] {
            let refused = refused.err().unwrap().to_string();
            assert!(refused.contains("ca-key.pem exists"), "{refused}");
        }
        // A join that was refused has left its key.
        places.key().unwrap();
        assert!(MemberPaths::new(&machine).is_ok());
        assert!(MemberPaths::untouched(&machine).is_err());
        std::fs::remove_dir_all(&folder).unwrap();
    }

    #[test]
    fn addresses_that_the_machine_lacks_are_named() {
        let mut machine = machine(std::path::Path::new("/nowhere"));
        machine.addresses = vec!["127.0.0.1:7400".parse().unwrap()];
        assert_eq!(notes(&machine), "");
        machine.ha_links = vec!["ha0=192.0.2.77:7401,192.0.2.78:7401".parse().unwrap()];
        assert!(notes(&machine).contains("does not have 192.0.2.77 now"));
        assert!(check_addresses(&machine).is_ok());
        machine.ha_links = vec!["ha0=192.0.2.77:7401,127.0.0.1:7401".parse().unwrap()];
        let swapped = check_addresses(&machine).unwrap_err().to_string();
        assert!(swapped.contains("wrong way round"), "{swapped}");
    }

    #[test]
    fn links_without_an_address_are_named() {
        let mut machine = machine(std::path::Path::new("/nowhere"));
        let link = |name| format!("{name}=198.18.0.1:7401,198.18.0.2:7401").parse();
        machine.ha_links = vec![link("ha0").unwrap(), link("ha1").unwrap()];
        machine.addresses = vec!["198.18.0.1:7400".parse().unwrap()];
        assert!(spare_links(&machine).starts_with("Note: 2 HA links and 1 --address"));
        machine.addresses.push("198.18.1.1:7400".parse().unwrap());
        assert_eq!(spare_links(&machine), "");
    }
}
