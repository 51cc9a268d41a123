//! Tests of how the XDP program depends on its owning process.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use nix::sched::{CloneFlags, unshare};
use xdp::{Mode, Program};

use crate::rig::DEVICE;

/// A process of this test; it does not outlive it.
struct Other(Child);

impl Drop for Other {
    fn drop(&mut self) {
        // It may have ended.
        let _ended = self.0.kill();
        let _status = self.0.wait();
    }
}

/// Nobody takes the program off the devices of a node that was killed: else frames would go on being sent by what a dead
/// process has decided.
#[test]
fn the_program_leaves_its_devices_with_its_process() {
    const IS_OTHER: &str = "TANDEM_TEST_ATTACHES";
    const NAME: &str = "owner::the_program_leaves_its_devices_with_its_process";
    let load = || Program::load(64).expect("root may load programs").0;
    if std::env::var_os(IS_OTHER).is_some() {
        let mut program = load();
        program.attach(DEVICE, Mode::Generic).unwrap();
        println!("attached");
        // Until it is killed, or this test is.
        let _end = std::io::stdin().read_line(&mut String::new());
        return;
    }
    unshare(CloneFlags::CLONE_NEWNET).expect("root may have a network namespace of its own");
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", NAME, "--nocapture"]);
    let mut other = Other(
        command
            .env(IS_OTHER, "1")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap(),
    );
    let said = BufReader::new(other.0.stdout.take().unwrap());
    let mut lines = said.lines().map_while(Result::ok);
    assert!(lines.any(|line| line.ends_with("attached")));
    let mut program = load();
    assert!(
        program.attach(DEVICE, Mode::Generic).is_err(),
        "it is taken"
    );
    drop(other);
    // The kernel may need a moment for what a dead process had open.
    let is_free = (0..100).any(|_| {
        std::thread::sleep(Duration::from_millis(10));
        program.attach(DEVICE, Mode::Generic).is_ok()
    });
    assert!(is_free, "a dead process keeps the device");
}
