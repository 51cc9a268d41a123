//! Creates and maintains the files that a member needs to start.
//!
//! `tandem cluster init` and `join` write `node.toml` and the `identity` directory beside it. A running member keeps
//! the member list in `node.toml` equal to the committed membership.

pub mod backup;
pub mod heartbeat_key;
mod init;
mod inspect;
mod join;
pub mod node_toml;
pub mod ports;
pub mod removed;
pub mod restore;
mod seeds;

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail};
use cli::{ClusterCommand, MemberAddressAndDirArgs, MembersAction};
use identity::MemberKey;
pub use inspect::{find_identity_problems, world_readable_keys};
use runtime::files;
pub use seeds::MemberListWriter;
use serde_json::{Value, json};

use crate::client_command::{block_on_client, run_client_command};

/// Name of the directory beside node.toml that holds the member's certificates and keys.
const IDENTITY_DIR: &str = "identity";
/// The names of the key and certificate files in the identity directory. They are never overwritten, because losing the
/// CA key affects the whole cluster.
const IDENTITY_FILES: [&str; 4] = ["member.pem", "ca-key.pem", "ca.pem", "heartbeat.key"];
/// The file in the identity directory that holds a joining member's private key until the join completes.
const JOIN_KEY_FILE: &str = "newcomer.pem";

const EXIT_FAILED: u8 = 1;

/// The free disk space required before a join, which exceeds the total size of a member's files.
const REQUIRED_FREE_BYTES: usize = 64 << 10;

pub fn run_cluster_command(command: ClusterCommand) -> ExitCode {
    let asked = match command {
        ClusterCommand::Init(args) => {
            return print_command_result(init::run(&args), args.machine.json);
        }
        ClusterCommand::Join(args) => {
            return print_command_result(block_on_client(join::run(&args)), args.machine.json);
        }
        ClusterCommand::Token(args) => MembersAction::Token(args),
        ClusterCommand::Revoke(args) => MembersAction::Revoke(args),
        ClusterCommand::Remove(args) => MembersAction::Remove(args),
        ClusterCommand::Replace(args) => MembersAction::Replace(args),
        ClusterCommand::Rotate(options) => MembersAction::Rotate(options),
        ClusterCommand::Status(options) => MembersAction::Status(options),
        ClusterCommand::SetAddress(args) => MembersAction::SetAddress(args),
        ClusterCommand::Reboot(args) => MembersAction::Reboot(args),
        ClusterCommand::Upgrade(command) => MembersAction::Upgrade(command),
    };
    run_client_command(cli::run_members(asked))
}

struct CommandOutput {
    text: String,
    json: Value,
}

fn print_command_result(made: anyhow::Result<CommandOutput>, json: bool) -> ExitCode {
    match made {
        Ok(made) if json => println!("{}", made.json),
        Ok(made) => print!("{}", made.text),
        Err(error) => {
            let what = format!("{error:#}");
            eprintln!("tandem: {what}");
            if json {
                let object = json!({ "error": { "what": what, "exit": EXIT_FAILED } });
                println!("{object}");
            }
            return ExitCode::from(EXIT_FAILED);
        }
    }
    ExitCode::SUCCESS
}

struct MemberPaths {
    directory: PathBuf,
    node_toml: PathBuf,
    identity_dir: PathBuf,
    /// The member's data directory, as an absolute path, because node.toml resolves relative paths against its own
    /// directory.
    data_directory: PathBuf,
}

impl MemberPaths {
    /// Builds the member's paths for `cluster init`. Unlike `new`, it also fails on identity files left by an
    /// interrupted join.
    fn for_init(machine: &MemberAddressAndDirArgs) -> anyhow::Result<Self> {
        let directory = machine.directory.join(IDENTITY_DIR);
        let mut files = IDENTITY_FILES.iter().map(|name| directory.join(name));
        match files.find(|file| file.exists()) {
            Some(file) => bail!(already_member_message(&file)),
            None => Self::new(machine),
        }
    }

    /// Builds the paths from `machine` and creates the identity directory. Fails if member files already exist, because
    /// they may belong to another cluster.
    fn new(machine: &MemberAddressAndDirArgs) -> anyhow::Result<Self> {
        let given = &machine.data_directory;
        let directory = machine.directory.clone();
        let paths = Self {
            node_toml: directory.join("node.toml"),
            identity_dir: directory.join(IDENTITY_DIR),
            data_directory: std::path::absolute(given)
                .with_context(|| format!("{} is not a valid path", given.display()))?,
            directory,
        };
        // If the join key exists, the identity files are from an interrupted join and may be overwritten.
        let identity = IDENTITY_FILES.iter().map(|name| paths.identity_file(name));
        let identity = identity.filter(|_| !paths.identity_file(JOIN_KEY_FILE).exists());
        let mut taken = identity.chain([paths.node_toml.clone()]);
        if let Some(path) = taken.find(|path| path.exists()) {
            bail!(already_member_message(&path));
        }
        let data = paths.data_directory.display();
        if paths.data_directory.is_file() {
            bail!("{data} is a file: name another --data-directory");
        }
        let mut states = ["control", "removed"].into_iter();
        if let Some(state) = states.find(|state| paths.data_directory.join(state).exists()) {
            bail!(
                "{data}/{state} belongs to an earlier membership: name another --data-directory, or move that away"
            );
        }
        files::create_private_directory(&paths.identity_dir)?;
        Ok(paths)
    }

    /// Loads or generates the joining member's key. The key is kept until the join completes, because a retry must use
    /// the same one.
    fn load_or_create_join_key(&self) -> anyhow::Result<MemberKey> {
        let path = self.identity_file(JOIN_KEY_FILE);
        if path.exists() {
            let kept = MemberKey::from_pem(&files::read(&path)?);
            let path = path.display();
            return kept.with_context(|| {
                format!("{path} is not a valid key: move it away, and ask for a new token")
            });
        }
        let key = MemberKey::generate()?;
        self.write_owner_only_file(JOIN_KEY_FILE, &key.to_pem())?;
        Ok(key)
    }

    /// Checks for free disk space by writing and deleting a file of `REQUIRED_FREE_BYTES` bytes in both directories.
    fn check_free_space(&self) -> anyhow::Result<()> {
        for directory in [&self.directory, &self.identity_dir] {
            let written = files::check_writable(&directory.join("room"), REQUIRED_FREE_BYTES);
            let kib = REQUIRED_FREE_BYTES >> 10;
            written.with_context(|| format!("{kib} kB are needed in {}", directory.display()))?;
        }
        Ok(())
    }

    /// Deletes the join key after a successful join. The key is then stored with the member's certificate.
    fn remove_join_key(&self) -> anyhow::Result<()> {
        let path = self.identity_file(JOIN_KEY_FILE);
        std::fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))
    }

    fn identity_file(&self, name: &str) -> PathBuf {
        self.identity_dir.join(name)
    }

    fn write_owner_only_file(&self, name: &str, content: &str) -> anyhow::Result<()> {
        self.write_file(name, content, files::ReadAccess::Owner)
    }

    fn write_world_readable_file(&self, name: &str, content: &str) -> anyhow::Result<()> {
        self.write_file(name, content, files::ReadAccess::Everybody)
    }

    fn write_file(&self, name: &str, text: &str, access: files::ReadAccess) -> anyhow::Result<()> {
        let path = self.identity_file(name);
        files::replace(&path, text, access)
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

fn already_member_message(path: &Path) -> String {
    format!(
        "{} exists: this machine is or was a member already; name another --directory, or move it away",
        path.display()
    )
}

/// Validates `--address` and `--ha-link` locally, before any member is contacted.
fn check_addresses(machine: &MemberAddressAndDirArgs) -> anyhow::Result<()> {
    for address in &machine.addresses {
        if let Err(why) = raft::check_address(*address) {
            bail!("--address {address} {why}: give the address that the other members connect to");
        }
    }
    for link in &machine.ha_links {
        if is_address_unassigned(&link.local) && !is_address_unassigned(&link.remote) {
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

fn is_address_unassigned(address: &SocketAddr) -> bool {
    let bound = UdpSocket::bind((address.ip(), 0));
    bound.is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}

fn setup_warnings(machine: &MemberAddressAndDirArgs) -> String {
    unassigned_address_warning(machine) + &links_without_raft_warning(machine)
}

/// A warning about local addresses that are not assigned to this machine, or an empty string.
fn unassigned_address_warning(machine: &MemberAddressAndDirArgs) -> String {
    let links = machine.ha_links.iter().map(|link| link.local);
    let own = machine.addresses.iter().copied().chain(links);
    let absent = own.filter(is_address_unassigned);
    let absent: BTreeSet<_> = absent.map(|own| own.ip().to_string()).collect();
    if absent.is_empty() {
        return String::new();
    }
    let list = Vec::from_iter(absent).join(", ");
    format!(
        "Note: this machine does not have {list} now, and needs it when the node starts: see 'ip address'\n"
    )
}

/// A warning if there are more HA links than `--address` options, or an empty string. Raft uses only those addresses,
/// so the extra links carry only heartbeats.
fn links_without_raft_warning(machine: &MemberAddressAndDirArgs) -> String {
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

    fn machine_args(directory: &std::path::Path) -> MemberAddressAndDirArgs {
        MemberAddressAndDirArgs {
            addresses: Vec::new(),
            ha_links: Vec::new(),
            directory: directory.to_owned(),
            data_directory: directory.join("data"),
            json: false,
        }
    }

    #[test]
    fn interrupted_join_resumes_with_the_same_key() {
        let directory = std::env::temp_dir().join(format!("tandem-places-{}", std::process::id()));
        let machine = machine_args(&directory);
        let refused = |machine: &MemberAddressAndDirArgs| {
            MemberPaths::new(machine).err().unwrap().to_string()
        };
        let paths = MemberPaths::new(&machine).unwrap();
        let key = paths.load_or_create_join_key().unwrap().to_pem();
        paths.check_free_space().unwrap();
        paths
            .write_owner_only_file("member.pem", "as far as it came")
            .unwrap();
        let again = MemberPaths::new(&machine).unwrap();
        assert_eq!(again.load_or_create_join_key().unwrap().to_pem(), key);

        again.remove_join_key().unwrap();
        assert!(refused(&machine).contains("a member already"));
        std::fs::remove_dir_all(&directory).unwrap();
        for state in ["control", "removed"] {
            files::create_private_directory(&machine.data_directory.join(state)).unwrap();
            assert!(refused(&machine).contains("an earlier membership"));
            std::fs::remove_dir_all(&directory).unwrap();
        }
    }

    #[test]
    fn relative_data_directory_is_made_absolute() {
        let directory = std::env::temp_dir().join(format!("tandem-root-{}", std::process::id()));
        let machine = MemberAddressAndDirArgs {
            data_directory: "a/var".into(),
            ..machine_args(&directory)
        };
        let paths = MemberPaths::new(&machine).unwrap();
        let here = std::env::current_dir().unwrap();
        assert_eq!(paths.data_directory, here.join("a/var"));
        std::fs::remove_dir_all(&directory).unwrap();
    }

    #[test]
    fn existing_ca_key_is_not_overwritten() {
        let directory =
            std::env::temp_dir().join(format!("tandem-authority-{}", std::process::id()));
        let machine = machine_args(&directory);
        let paths = MemberPaths::new(&machine).unwrap();
        paths
            .write_owner_only_file("ca-key.pem", "of the whole cluster")
            .unwrap();
        for refused in [MemberPaths::new(&machine), MemberPaths::for_init(&machine)] {
            let refused = refused.err().unwrap().to_string();
            assert!(refused.contains("ca-key.pem exists"), "{refused}");
        }
        // Simulate the key file left by a refused join.
        paths.load_or_create_join_key().unwrap();
        assert!(MemberPaths::new(&machine).is_ok());
        assert!(MemberPaths::for_init(&machine).is_err());
        std::fs::remove_dir_all(&directory).unwrap();
    }

    #[test]
    fn unassigned_local_addresses_and_swapped_link_ends_are_reported() {
        let mut machine = machine_args(std::path::Path::new("/nowhere"));
        machine.addresses = vec!["127.0.0.1:7400".parse().unwrap()];
        assert_eq!(setup_warnings(&machine), "");
        machine.ha_links = vec!["ha0=192.0.2.77:7401,192.0.2.78:7401".parse().unwrap()];
        assert!(setup_warnings(&machine).contains("does not have 192.0.2.77 now"));
        assert!(check_addresses(&machine).is_ok());
        machine.ha_links = vec!["ha0=192.0.2.77:7401,127.0.0.1:7401".parse().unwrap()];
        let swapped = check_addresses(&machine).unwrap_err().to_string();
        assert!(swapped.contains("wrong way round"), "{swapped}");
    }

    #[test]
    fn ha_links_without_a_raft_address_cause_a_warning() {
        let mut machine = machine_args(std::path::Path::new("/nowhere"));
        let link = |name| format!("{name}=198.18.0.1:7401,198.18.0.2:7401").parse();
        machine.ha_links = vec![link("ha0").unwrap(), link("ha1").unwrap()];
        machine.addresses = vec!["198.18.0.1:7400".parse().unwrap()];
        assert!(
            links_without_raft_warning(&machine).starts_with("Note: 2 HA links and 1 --address")
        );
        machine.addresses.push("198.18.1.1:7400".parse().unwrap());
        assert_eq!(links_without_raft_warning(&machine), "");
    }
}
