//! Validates the certificates and keys that a node.toml names, without starting the member.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use config::bootstrap::{Bootstrap, MemberAuthentication};
use config::{Problem, Severity};
use raft::StartError;

use super::heartbeat_key;

const HEARTBEAT_KEY_SETTING: &str = "heartbeat-key-file";

/// Returns the certificate and key problems that would prevent a member from starting. An unreadable file is only a
/// warning: the caller may be on another machine or lack permission to read keys.
pub fn find_identity_problems(bootstrap: &Bootstrap) -> Vec<Problem> {
    let files = configured_files(&bootstrap.member_authentication).into_iter();
    let unread = files.filter_map(|(key, path)| {
        let error = runtime::files::read_bytes(path).err()?;
        Some((key, unreadable_file_problem(key, path, &error)))
    });
    let (unread, mut problems): (Vec<_>, Vec<_>) = unread.unzip();
    let mut plan = plan::cluster::compile(bootstrap);
    let of_authority = unread.contains(&"tls.authority-key");
    if let Some(files) = plan.tls.as_mut().filter(|_| of_authority) {
        files.issuer_config = None;
    }
    let of_member = ["tls.ca", "tls.certificate", "tls.key"];
    if !of_member.iter().any(|key| unread.contains(key))
        && let Err(error) = raft::check_tls_identity(&plan)
    {
        problems.push(invalid_identity_problem(error));
    }
    if !unread.contains(&HEARTBEAT_KEY_SETTING)
        && let Err(error) = heartbeat_key::load(bootstrap)
    {
        let next = "copy it from the other node";
        let reason = format!("{error:#}");
        let invalid = new_problem(Severity::Error, HEARTBEAT_KEY_SETTING, reason, next);
        problems.push(invalid);
    }
    problems.extend(world_readable_keys(bootstrap));
    problems
}

/// Returns a warning for each world-readable key file. Group access may be intended and is not reported.
pub fn world_readable_keys(bootstrap: &Bootstrap) -> impl Iterator<Item = Problem> {
    let files = configured_files(&bootstrap.member_authentication).into_iter();
    let secrets = files.filter(|(key, _)| !["tls.ca", "tls.certificate"].contains(key));
    secrets.filter_map(|(key, path)| {
        let mode = |path: &Path| Some(std::fs::metadata(path).ok()?.permissions().mode());
        let path = path.canonicalize().ok()?;
        let mut folders = path.ancestors().skip(1);
        let lets_pass = |directory| mode(directory).is_none_or(|mode| mode & 0o001 != 0);
        let is_open = mode(&path)? & 0o007 != 0 && folders.all(lets_pass);
        let reason =
            "every user of this machine can read it and impersonate this member".to_owned();
        let next = format!("chmod o= {}", path.display());
        is_open.then(|| Problem {
            value: Some(path.display().to_string()),
            ..new_problem(Severity::Warning, key, reason, &next)
        })
    })
}

fn new_problem(severity: Severity, path: &str, reason: String, next_step: &str) -> Problem {
    Problem {
        severity,
        at: None,
        path: path.to_owned(),
        value: None,
        reason,
        suggested_fix: next_step.to_owned(),
    }
}

fn unreadable_file_problem(key: &str, path: &Path, error: &std::io::Error) -> Problem {
    let next = "check that the file exists, and run this command as the user that runs the member";
    let reason = format!("it cannot be read: {error}");
    Problem {
        value: Some(path.display().to_string()),
        ..new_problem(Severity::Warning, key, reason, next)
    }
}

fn invalid_identity_problem(error: StartError) -> Problem {
    if let StartError::TlsFileDamaged { path, reason, next } = error {
        let fault = new_problem(Severity::Error, "tls", reason, &next);
        let value = Some(path.display().to_string());
        return Problem { value, ..fault };
    }
    let reason = format!("{:#}", anyhow::Error::from(error));
    let next = "restore the file from a backup";
    new_problem(Severity::Error, "tls", reason, next)
}

/// The certificate and key files, each with the name of its setting in node.toml.
fn configured_files(security: &MemberAuthentication) -> Vec<(&'static str, &Path)> {
    let MemberAuthentication::Tls {
        ca,
        certificate,
        key,
        authority_key,
        heartbeat_key_file,
    } = security
    else {
        return Vec::new();
    };
    let files = [
        ("tls.ca", Some(ca)),
        ("tls.certificate", Some(certificate)),
        ("tls.key", Some(key)),
        ("tls.authority-key", authority_key.as_ref()),
        (HEARTBEAT_KEY_SETTING, heartbeat_key_file.as_ref()),
    ];
    files
        .into_iter()
        .filter_map(|(key, path)| Some((key, path?.as_path())))
        .collect()
}

#[cfg(test)]
mod tests {
    use cli::{InitArgs, MemberAddressAndDirArgs};

    use super::*;
    use crate::bootstrap::init;

    /// Runs `cluster init`, lets `spoil` modify the identity directory, and returns the problems that `inspect` finds.
    fn problems_after_file_change(spoil: impl FnOnce(&Path)) -> Vec<(Severity, String)> {
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path();
        let examples = concat!(env!("CARGO_MANIFEST_DIR"), "/../../proto/config/examples");
        let machine = MemberAddressAndDirArgs {
            addresses: vec!["127.0.0.1:7601".parse().unwrap()],
            ha_links: Vec::new(),
            directory: directory.to_owned(),
            data_directory: directory.join("data"),
            json: false,
        };
        init::run(&InitArgs {
            cluster: "lab".to_owned(),
            router: "pair".to_owned(),
            node: "a".to_owned(),
            configuration: Path::new(examples).join("site.conf"),
            machine,
        })
        .unwrap();
        spoil(&directory.join("identity"));
        let text = std::fs::read_to_string(directory.join("node.toml")).unwrap();
        let bootstrap = config::bootstrap::read(&text)
            .unwrap()
            .resolve_paths(directory);
        let problems = find_identity_problems(&bootstrap).into_iter();
        problems
            .map(|problem| (problem.severity, problem.to_string()))
            .collect()
    }

    fn assert_single_problem(spoil: impl FnOnce(&Path), severity: Severity, words: &[&str]) {
        let problems = problems_after_file_change(spoil);
        let [(as_bad, text)] = &*problems else {
            panic!("{problems:?}");
        };
        assert_eq!(*as_bad, severity);
        assert!(words.iter().all(|word| text.contains(word)), "{text}");
    }

    #[test]
    fn corrupt_certificate_and_key_files_are_errors() {
        assert_eq!(problems_after_file_change(|_| ()), []);
        let spoil = |name: &'static str, text: &'static str| {
            move |directory: &Path| std::fs::write(directory.join(name), text).unwrap()
        };
        let named = ["member.pem", "no certificate"];
        assert_single_problem(spoil("member.pem", "none"), Severity::Error, &named);
        let named = ["heartbeat-key-file", "64 hexadecimal digits"];
        assert_single_problem(spoil("heartbeat.key", "none"), Severity::Error, &named);
        assert_single_problem(
            spoil("ca-key.pem", "none"),
            Severity::Error,
            &["ca-key.pem"],
        );
    }

    #[test]
    fn world_readable_key_causes_a_warning_with_a_chmod_hint() {
        let set = |path: &Path, mode: u32| {
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
        };
        let in_private_directory = |directory: &Path| set(&directory.join("ca-key.pem"), 0o644);
        assert_eq!(problems_after_file_change(in_private_directory), []);
        let open = |directory: &Path| {
            in_private_directory(directory);
            set(directory, 0o755);
            set(directory.parent().unwrap(), 0o755);
        };
        assert_single_problem(
            open,
            Severity::Warning,
            &["tls.authority-key", "every user", "chmod o= "],
        );
    }

    #[test]
    fn missing_key_file_is_only_a_warning() {
        let lose = |directory: &Path| std::fs::remove_file(directory.join("ca-key.pem")).unwrap();
        assert_single_problem(
            lose,
            Severity::Warning,
            &["tls.authority-key", "ca-key.pem"],
        );
    }
}
