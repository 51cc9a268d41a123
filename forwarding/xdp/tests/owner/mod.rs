//! Tests of how the XDP program depends on its owning process.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use nix::sched::{CloneFlags, unshare};
use xdp::{AttachMode, Program};

use crate::rig::LOOPBACK_IFINDEX;

/// A child process of the test, which is killed on drop.
struct ChildGuard(Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        // The child may have exited already.
        let _ended = self.0.kill();
        let _status = self.0.wait();
    }
}

/// The kernel detaches the XDP program of a killed process, whose flows would otherwise keep forwarding frames.
#[test]
fn xdp_program_is_detached_when_its_process_dies() {
    const CHILD_ENV_VAR: &str = "TANDEM_TEST_ATTACHES";
    const TEST_NAME: &str = "owner::xdp_program_is_detached_when_its_process_dies";
    let load = || Program::load(64).expect("root may load programs").0;
    if std::env::var_os(CHILD_ENV_VAR).is_some() {
        let mut program = load();
        program
            .attach(LOOPBACK_IFINDEX, AttachMode::Generic)
            .unwrap();
        println!("attached");
        // Block until this process or its parent is killed.
        let _end = std::io::stdin().read_line(&mut String::new());
        return;
    }
    unshare(CloneFlags::CLONE_NEWNET).expect("root may have a network namespace of its own");
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", TEST_NAME, "--nocapture"]);
    let mut other = ChildGuard(
        command
            .env(CHILD_ENV_VAR, "1")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap(),
    );
    let text = BufReader::new(other.0.stdout.take().unwrap());
    let mut lines = text.lines().map_while(Result::ok);
    assert!(lines.any(|line| line.ends_with("attached")));
    let mut program = load();
    assert!(
        program
            .attach(LOOPBACK_IFINDEX, AttachMode::Generic)
            .is_err(),
        "it is taken"
    );
    drop(other);
    // The kernel may need a moment to close a dead process's descriptors.
    let is_free = (0..100).any(|_| {
        std::thread::sleep(Duration::from_millis(10));
        program
            .attach(LOOPBACK_IFINDEX, AttachMode::Generic)
            .is_ok()
    });
    assert!(is_free, "a dead process keeps the device");
}
