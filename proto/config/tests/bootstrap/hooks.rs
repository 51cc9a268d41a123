//! Role-change hooks.

use super::sample::{SAMPLE_NODE_TOML, assert_problems, read_valid, witness_node_toml};

#[test]
fn a_hook_needs_an_absolute_program_and_a_bounded_timeout() {
    let hook = |keys: &str| format!("{SAMPLE_NODE_TOML}\n[[hook]]\n{keys}\n");
    assert_eq!(
        read_valid(&hook("command = ['/bin/echo', '$HOME; x']")).role_change_hooks[0].arguments,
        ["$HOME; x"]
    );
    for (keys, path, reason) in [
        ("command = ['/x']\nuser = ''", "hook[1].user", "user name"),
        (
            "command = ['/x']\nuser = 'a:b'",
            "hook[1].user",
            "user name",
        ),
        ("command = []", "hook[1].command", "no program"),
        ("command = ['echo']", "hook[1].command[1]", "absolute"),
        (
            "command = ['/x']\ntimeout-ms = 0",
            "hook[1].timeout-ms",
            "outside",
        ),
        (
            "command = ['/x']\nrole = 'master'",
            "hook[1].role",
            "not a valid choice",
        ),
    ] {
        assert_problems(&hook(keys), &[(path, reason)]);
    }
    assert_problems(
        &format!("{}[[hook]]\ncommand = ['/x']", witness_node_toml()),
        &[("hook", "no effect")],
    );
}
