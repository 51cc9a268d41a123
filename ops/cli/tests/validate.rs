//! Tests the text and JSON output of `tandem validate` for valid and invalid files.

#![expect(clippy::unwrap_used, reason = "a missing file should fail the test")]

use std::path::{Path, PathBuf};

use cli::{EXIT_FAILED, ValidateArgs, ValidationResult};
use serde_json::Value;

fn validate(file: PathBuf, json: bool) -> Result<ValidationResult, cli::Failure> {
    let args = ValidateArgs {
        file,
        against: None,
        json,
    };
    cli::validate(&args, |_| Vec::new(), |_, _| Default::default())
}

#[test]
fn validate_against_requires_a_valid_old_configuration() {
    let directory = TestDir::new();
    directory.validate("old.conf", &config_with_three_errors(), false);
    directory.validate("new.conf", &example_config(), false);
    let compare = |file, old| {
        let (file, against) = (directory.path(file), Some(directory.path(old)));
        let args = ValidateArgs {
            file,
            against,
            json: false,
        };
        cli::validate(&args, |_| Vec::new(), |_, _| Default::default())
    };
    let same = compare("new.conf", "new.conf").unwrap().report.out;
    assert!(same.ends_with("Access does not change.\n"), "{same}");
    let invalid = compare("old.conf", "new.conf").unwrap();
    assert!(!invalid.valid && !invalid.report.out.contains("Access"));
    for (file, old, reason) in [
        ("new.conf", "old.conf", "which is not valid"),
        ("new.conf", "none.conf", "none.conf"),
        ("node.toml", "new.conf", "two configurations"),
    ] {
        let failure = compare(file, old).unwrap_err().to_string();
        assert!(failure.contains(reason), "{failure}");
    }
}

#[test]
fn example_configuration_is_valid() {
    let directory = TestDir::new();
    let verdict = directory.validate("site.conf", &example_config(), false);
    assert_eq!(
        verdict.report.out,
        format!("{} is valid\n", directory.path("site.conf").display())
    );
    assert!(verdict.valid);
}

#[test]
fn every_error_is_listed_with_number_position_path_and_value() {
    let directory = TestDir::new();
    let text = config_with_three_errors();
    let verdict = directory.validate("site.conf", &text, false);
    assert!(!verdict.valid);
    let lines: Vec<_> = verdict.report.out.lines().collect();
    let path = directory.path("site.conf");
    assert_eq!(
        lines.first().copied(),
        Some(&*format!("{} is not valid: 3 errors", path.display()))
    );
    for expected in [
        &*format!(
            "1. error in line {}, column 25",
            line_number_of(&text, "sometimes")
        ),
        "   path:   authority service internet6 source-nat",
        "   value:  sometimes",
        &*format!(
            "2. error in line {}, column 35",
            line_number_of(&text, "999")
        ),
        "   path:   authority router pair node a device-interface lan vrrp priority",
        "   path:   authority router pair node a device-interface wan vrrp priority",
        "   value:  999",
    ] {
        assert!(
            lines.contains(&expected),
            "'{expected}' is not in\n{}",
            verdict.report.out
        );
    }
    let said = |word: &str| lines.iter().filter(|line| line.starts_with(word)).count();
    assert_eq!((said("   reason: "), said("   next:   ")), (3, 3));
}

/// Checks that `validate` rejects pipes, sockets, directories and devices at once, because reading some of them would
/// block.
#[test]
fn non_regular_file_is_rejected_immediately_with_its_type() {
    let directory = TestDir::new();
    let pipe = directory.path("pipe");
    nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let socket = directory.path("socket");
    let _listening = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    let others = [
        (pipe, "a pipe"),
        (socket, "a socket"),
        (directory.0.path().to_owned(), "a directory"),
        (PathBuf::from("/dev/zero"), "a device"),
    ];
    for (file, what) in others {
        let (sender, answer) = std::sync::mpsc::sync_channel(1);
        let path = file.clone();
        std::thread::spawn(move || {
            let json = false;
            sender.send(validate(path, json))
        });
        let answer = answer.recv_timeout(std::time::Duration::from_secs(10));
        let failure = answer.unwrap().unwrap_err();
        assert_eq!(failure.exit_status(), EXIT_FAILED);
        let expected = format!(
            "cannot read {}: it is {what}, not a file: name the file that holds the text, or save the text \
             to one first",
            file.display()
        );
        assert_eq!(failure.to_string(), expected);
    }
}

#[test]
fn json_report_is_one_line_and_lists_the_problems() {
    let directory = TestDir::new();
    let text = config_with_three_errors();
    let verdict = directory.validate("site.conf", &text, true);
    assert_eq!(verdict.report.out.matches('\n').count(), 1);
    let report: Value = serde_json::from_str(&verdict.report.out).unwrap();
    assert_eq!(report["valid"], false);
    assert_eq!(report["problems"].as_array().map(Vec::len), Some(3));
    let first = &report["problems"][0];
    assert_eq!(first["severity"], "error");
    assert_eq!(
        (&first["line"], &first["column"]),
        (&line_number_of(&text, "sometimes").into(), &25.into())
    );
    assert_eq!(first["path"], "authority service internet6 source-nat");
    assert_eq!(first["value"], "sometimes");
    assert!(
        first["reason"].is_string() && first["next_step"].is_string(),
        "{first}"
    );

    let verdict = directory.validate("site.conf", &example_config(), true);
    let report: Value = serde_json::from_str(&verdict.report.out).unwrap();
    assert_eq!(
        (&report["valid"], &report["problems"]),
        (&Value::from(true), &Value::Array(vec![]))
    );
}

#[test]
fn node_toml_is_validated_together_with_its_configuration_file() {
    let directory = TestDir::new();
    directory.validate("site.conf", &example_config(), false);
    let verdict = directory.validate("node.toml", &example_node_toml(), false);
    assert!(verdict.valid, "{}", verdict.report.out);

    let elsewhere = example_node_toml().replace("router = \"pair\"", "router = \"other\"");
    let verdict = directory.validate("node.toml", &elsewhere, false);
    assert!(
        !verdict.valid && verdict.report.out.contains("   value:  other\n"),
        "{}",
        verdict.report.out
    );

    directory.validate("site.conf", &config_with_three_errors(), false);
    let verdict = directory.validate("node.toml", &example_node_toml(), false);
    assert!(
        !verdict.valid && verdict.report.out.contains("not valid: 3 errors"),
        "{}",
        verdict.report.out
    );
}

#[test]
fn missing_configuration_file_in_node_toml_is_a_warning() {
    let directory = TestDir::new();
    let verdict = directory.validate("node.toml", &example_node_toml(), false);
    assert!(verdict.valid);
    assert!(
        verdict
            .report
            .out
            .contains("is valid: 1 warning\n\n1. warning\n"),
        "{}",
        verdict.report.out
    );
}

#[test]
fn invalid_node_toml_is_reported_with_path_and_value() {
    let directory = TestDir::new();
    let text = example_node_toml().replace("id = 1", "id = 0");
    let verdict = directory.validate("node.toml", &text, false);
    assert!(
        !verdict.valid
            && verdict
                .report
                .out
                .contains("   path:   member[1].id\n   value:  0\n"),
        "{}",
        verdict.report.out
    );
}

#[test]
fn missing_file_is_a_command_error_with_its_name() {
    let file = TestDir::new().path("none.conf");
    let failure = validate(file, true).unwrap_err();
    assert_eq!(failure.exit_status(), EXIT_FAILED);
    assert!(failure.to_string().contains("none.conf: "), "{failure}");
}

#[test]
fn failure_as_json_has_message_and_exit_status() {
    let file = TestDir::new().path("none.conf");
    let failure = validate(file, true).unwrap_err();
    assert_eq!(
        failure.to_json(),
        serde_json::json!({ "error": { "what": failure.to_string(), "exit": EXIT_FAILED } })
    );
}

#[test]
fn file_over_the_size_limit_is_rejected() {
    for (name, limit) in [("site.conf", 4 << 20), ("node.toml", 64 << 10)] {
        let directory = TestDir::new();
        let file = directory.path(name);
        let write = |length| std::fs::write(&file, "#".repeat(length)).unwrap();
        let validate = || {
            let file = file.clone();
            validate(file, false)
        };
        write(limit);
        assert!(!validate().unwrap().valid);
        write(limit + 1);
        let failure = validate().unwrap_err();
        assert_eq!(failure.exit_status(), EXIT_FAILED);
        let text = failure.to_string();
        assert!(
            text.contains(name) && text.contains(&format!("more than {limit} bytes")),
            "{text}"
        );
    }
}

#[test]
fn problem_list_is_capped_at_100_in_text_and_1000_in_json() {
    let directory = TestDir::new();
    let text = "banana\n".repeat(1_234);
    let page = directory.validate("site.conf", &text, false).report.out;
    assert!(page.contains(" is not valid: 1234 errors\n"), "{page}");
    assert!(
        page.contains("\n100. error") && !page.contains("\n101. error"),
        "{page}"
    );
    assert!(
        page.ends_with("\n… and 1134 more: fix these first, then validate again\n"),
        "{page}"
    );

    let page = directory.validate("site.conf", &text, true).report.out;
    let report: Value = serde_json::from_str(&page).unwrap();
    assert_eq!(report["problems"].as_array().map(Vec::len), Some(1_000));
    let counts = (&report["errors"], &report["warnings"], &report["unlisted"]);
    assert_eq!(counts, (&1_234.into(), &0.into(), &234.into()));
}

#[test]
fn byte_order_mark_is_ignored() {
    let directory = TestDir::new();
    let site = format!("\u{feff}{}", example_config());
    assert!(directory.validate("site.conf", &site, false).valid);
    let node = format!("\u{feff}{}", example_node_toml());
    assert!(directory.validate("node.toml", &node, false).valid);
}

/// The 1-based number of the first line of `text` that contains `word`.
fn line_number_of(text: &str, word: &str) -> usize {
    1 + text.lines().position(|line| line.contains(word)).unwrap()
}

fn config_with_three_errors() -> String {
    example_config()
        .replace("priority  110", "priority  999")
        .replacen("source-nat  disabled", "source-nat  sometimes", 1)
}

fn example_config() -> String {
    read_example("site.conf")
}

fn example_node_toml() -> String {
    read_example("node.toml")
}

fn read_example(name: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../proto/config/examples");
    std::fs::read_to_string(directory.join(name)).unwrap()
}

struct TestDir(tempfile::TempDir);

impl TestDir {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn validate(&self, name: &str, text: &str, json: bool) -> ValidationResult {
        let file = self.path(name);
        std::fs::write(&file, text).unwrap();
        validate(file, json).unwrap()
    }
}
