//! Tests the shell and `tandem top` against the sample node: transcript snapshots, completion and invalid
//! input.

use clap::Subcommand as _;
use cli::{Shell, TopArgs, render_one_top_screen};
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::TestRunner;

use crate::sample::SampleNode;
use crate::site::{TestNode, assert_snapshot};

#[tokio::test]
async fn alarm_event_and_history_commands_match_transcript() {
    let lines = "
        show alarms
        show alarms id 41
        show alarms shelved
        request alarms acknowledge 41 comment \"the provider knows\"
        show events
        show events alarm since 1h
        show stats process thread cpu usage since 5m
        show stats /stats/process/thread/cpu/usage since 5m function p95 | json
        show metrics retention
        show config history
        compare 2
        confirm
        rollback 1 | last 4
        clear stats
        show stats process thread queue | last 5
        show stats | first 9
        show version node all | count";
    assert_transcript("shell_past", lines).await;
}

#[tokio::test]
async fn commands_about_remote_servers_match_transcript() {
    let lines = "
        show time
        show notifications
        request notifications test
        show dynamic-dns
        show backup";
    assert_transcript("shell_servers", lines).await;
}

#[tokio::test]
async fn trace_and_session_commands_match_transcript() {
    let lines = "
        trace 192.0.2.100 203.0.113.10 port 443
        trace 192.0.2.100:5353 203.0.113.10:53 protocol udp candidate
        show drops recent
        show firewall
        show service
        show tenant
        show sessions records
        delete sessions service web";
    assert_transcript("shell_flows", lines).await;
}

#[tokio::test]
async fn diagnostic_and_multicast_commands_match_transcript() {
    let lines = "
        ping 203.0.113.10 count 1
        service-ping 203.0.113.10 tenant staff count 1
        traceroute 203.0.113.10
        capture -w FOLDER/a.pcapng
        support-bundle FOLDER/a.tar.gz
        save tech-support-info FOLDER/b.tar.gz
        request routing clear-arp
        request routing clear-bgp 203.0.113.10
        show system utilization detail | first 4
        show igmp
        show pim
        show mroute";
    assert_transcript("shell_diagnostics", lines).await;
}

#[tokio::test]
async fn candidate_navigation_edits_and_compare_match_transcript() {
    let lines = "
        config
        authority
        service web
        address 192.0.2.0/24
        transport tcp port-range 443
        where
        up
        exit
        show
        show scope
        exit
        clone service web mail
        service mail delete
        delete service mail transport tcp port-range 443
        move service mail before web
        security s key 1 secret 0123456789abcdef0123456789
        show security s
        top
        compare config running candidate
        compare config candidate running | count
        validate
        exit
        commit comment web | last 3
        override-generated
        restore config running
        show config candidate | json";
    assert_transcript("shell_edit", lines).await;
}

#[tokio::test]
async fn vyos_commands_match_transcript() {
    let lines = "
        show configuration
        show configuration commands
        show config flat
        show ip route
        show dhcp server leases
        run show nat
        show nat source rules
        show log | count
        show faults";
    assert_transcript("shell_vyos", lines).await;
}

#[tokio::test]
async fn set_takes_short_paths_and_several_settings_and_refuses_ambiguity() {
    let lines = "
        import config ../../proto/config/examples/pair.conf
        set service web transport tcp port-range 80-90 scope public address [ 192.0.2.8 192.0.2.9 ]
        set service web scope private transport sctp
        set service web scope private tenant guest
        set service web scope [ private ]
        set service web address [ ]
        set service web address [ 192.0.2.7
        set service web scope
        set service
        delete service web address 192.0.2.8
        show config candidate service web flat
        set network-interface guest vlan 30
        set static-route 198.51.100.0/24 1 blackhole true
        set static-assignment 192.0.2.20 host-name nas
        set firewal rule 1
        set security s key 1 secret 0123456789abcdef0123456789 more
        set password ann swordfish
        set network-interface wan mtu 1492
        set node b device-interface wan vrrp advertisement-interval 1 s
        show config candidate commands | grep 1492|1000
        config authority service web
        set description \"why?\"
        set tenant guest
        set authority tenant guest
        show commands | grep why
        discard";
    assert_transcript("shell_set", lines).await;
}

#[tokio::test]
async fn both_flat_forms_can_be_pasted_back() {
    let site = TestNode::open(SampleNode::default()).await;
    let mut shell = Shell::open(site.socket()).await.unwrap();
    let mut run = async |line: &str| {
        let done = shell.execute(line).await;
        assert_eq!(done.exit, 0, "{line}: {done:?}");
        done.output.out
    };
    for (file, form) in [
        ("office", "flat"),
        ("office", "commands"),
        ("peers-shared-key", "commands"),
    ] {
        run(&format!(
            "import config ../../proto/config/examples/{file}.conf"
        ))
        .await;
        for (number, text) in ["why?", "|x", "--json", "[", "a # b", "flat"]
            .iter()
            .enumerate()
        {
            run(&format!("set tenant t{number} description \"{text}\"")).await;
        }
        let expected = run("show config candidate").await;
        let flat = run(&format!("show config candidate {form}")).await;
        run("delete authority").await;
        for line in flat.lines() {
            run(line).await;
        }
        assert_eq!(run("show config candidate").await, expected);
    }
    site.close().await;
}

#[tokio::test]
async fn generated_configuration_can_be_shown_and_overridden() {
    let lines = "
        import config ../../proto/config/examples/peers-shared-key.conf
        config authority router hub node a device-interface wan network-interface wan
        neighborhood internet cost 7
        show config generated authority router hub node a device-interface wan
        adjacency 198.51.100.1 branch
        override-generated
        show
        override-generated
        top
        override-generated authority router
        override-generated authority router branch
        show config generated";
    assert_transcript("shell_generated", lines).await;
}

#[tokio::test]
async fn peer_join_names_the_fault_of_a_token() {
    let lines = "
        peer join tandem1abc
        peer join tandempeer1abc dry-run
        peer join tandempeer2abc";
    assert_transcript("shell_peer", lines).await;
}

#[tokio::test]
async fn tunnel_commands_match_transcript() {
    let lines = "
        show tunnels
        request routing clear-tunnel-routes 198.18.5.0/24
        tunnel add-user vpn";
    assert_transcript("shell_tunnel", lines).await;
}

#[tokio::test]
async fn ssr_compatible_commands_match_transcript() {
    let lines = "
        show system
        show system version
        show system connectivity
        show system connectivity internal
        show system processes
        show system utilization session-processors detail
        show device-interface summary
        show device-interface name lan
        show device-interface name dmz
        show network-interface
        show arp
        show sessions by-id 00000000-0000-0000-0000-000000000001
        show sessions by-id 00000000-0000-0000-0000-000000000077
        show sessions by-id 1
        show sessions top bandwidth
        show config version";
    assert_transcript("shell_ssr", lines).await;
}

#[tokio::test]
async fn request_and_builtin_commands_match_transcript() {
    let lines = "
        request ha switchover dry-run
        request ha maintenance for 2h why fan
        request ha drill
        request cluster force-quorum force
        request cluster unfreeze
        request cluster drop-candidate a-r4
        request routing restart
        request stats clear
        request dhcp clear-lease 192.0.2.100
        request dhcp renew wan
        request dhcp release wan
        request uplink reconnect wan
        config authority tenant guest
        where --json
        show | json
        show config candidate authority tenant | json
        show config candidate authority name | json
        export config candidate FOLDER/site.conf
        restore config running | json
        import config FOLDER/site.conf
        update
        create api-key backup | count
        help | count
        quit
        quit force";
    assert_transcript("shell_orders", lines).await;
}

#[tokio::test]
async fn object_commands_match_transcript() {
    let lines = r#"
        add port-forward web public-port 80 public-port 443 server 192.0.2.10
        add rule 20 action drop source "192.0.2.7, 192.0.2.8"
        edit network guest vlan 31
        edit network guest vlan 31 vlan 32
        edit network guest vlna 31
        edit network guest vlan
        remove netwrok guest
        remove network guest
        list networks
        list network guest
        edit network ?
        edit host tv ?"#;
    assert_transcript("shell_objects", lines).await;
}

/// Lists `command` and its subcommands recursively, each as its full name with its first example from the help.
fn command_examples(words: &str, command: &clap::Command) -> Vec<(String, Option<String>)> {
    let help = command.get_after_help().map_or_default(ToString::to_string);
    let example = help.lines().find_map(|line| {
        line.trim()
            .strip_prefix("tandem ")
            .filter(|it| it.starts_with(words))
    });
    let own = (!command.is_subcommand_required_set())
        .then(|| (words.to_owned(), example.map(str::to_owned)));
    let inner = command
        .get_subcommands()
        .flat_map(|it| command_examples(&format!("{words} {}", it.get_name()), it));
    own.into_iter().chain(inner).collect()
}

#[tokio::test]
async fn every_command_has_an_output_snapshot_and_an_example_that_gives_json() {
    let site = TestNode::open(SampleNode::default()).await;
    let mut shell = Shell::open(site.socket()).await.unwrap();
    let directory = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/pages");
    let pages = std::fs::read_dir(&directory).unwrap();
    let pages: String = pages
        .map(|it| std::fs::read_to_string(it.unwrap().path()).unwrap())
        .collect();
    let has_page = |words: &str| {
        let name = words.trim_start_matches("show ").replace([' ', '-'], "_");
        let is_typed = [" ", "\n"]
            .iter()
            .any(|end| pages.contains(&format!("# {words}{end}")));
        is_typed || directory.join(name + ".txt").exists()
    };
    for verb in &shell.complete("").await {
        assert!(has_page(verb), "{verb}");
    }
    let show =
        cli::ShowCommand::augment_subcommands(clap::Command::new("").subcommand_required(true));
    let request =
        cli::RequestCommand::augment_subcommands(clap::Command::new("").subcommand_required(true));
    for (words, example) in [
        command_examples("show", &show),
        command_examples("request", &request),
    ]
    .concat()
    {
        assert!(has_page(&words), "{words} has no page");
        let example = example.unwrap_or_else(|| panic!("{words} has no example"));
        let line = [
            "  ",
            " |",
            " >",
            " --watch",
            " --node",
            " --json",
            " --comment",
        ]
        .iter()
        .fold(example.as_str(), |line, end| {
            line.split(end).next().unwrap()
        });
        let done = shell.execute(&format!("{line} --json")).await;
        assert!(
            // The sample node rejects some requests.
            (done.exit == 0 || done.exit != 2 && words.starts_with("request"))
                && done.output.out.starts_with('{'),
            "{line}: {done:?}"
        );
        for object in done.output.out.lines() {
            let object: serde_json::Value = serde_json::from_str(object).unwrap();
            assert!(
                object.get("text").is_none() || words == "show config",
                "{line}"
            );
        }
    }
    site.close().await;
}

#[test]
fn option_is_recognized_after_every_stats_path() {
    let show = cli::ShowCommand::augment_subcommands(clap::Command::new(""));
    for family in types::stat::MetricFamily::ALL {
        let line = format!("stats {} rows 3", family.info().path.replace('/', " "));
        let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
        assert!(
            cli::add_option_dashes(&show, &words).contains(&"--rows".to_owned()),
            "{line}"
        );
    }
}

#[tokio::test]
async fn syntax_errors_show_a_caret_and_question_mark_lists_completions() {
    let lines = "
        shwo ha
        show sesions
        show sessions rows many
        show sessions servce web
        show events alrm
        request ha
        show ha | gerp x
        show ha | grep (
        commit | repeat 1
        config authority tennant x
        config authority tenant a/b
        config authority session-type t timeout 5
        config authority name
        config authority name \"open
        config authority security s key 1 secret two words
        ?
        show system ?
        show events ?
        config authority service web scope ?
        set router branch system notifications mail noc pasword swordfish
        show ha | ?";
    assert_transcript("shell_mistakes", lines).await;
}

#[tokio::test]
async fn completion_uses_commands_schema_candidate_and_node_state() {
    let site = TestNode::open(SampleNode::default()).await;
    let mut shell = Shell::open(site.socket()).await.unwrap();
    for line in [
        "config authority service-policy gold",
        "top",
        "config authority service web",
        "exit",
    ] {
        assert_eq!(shell.execute(line).await.exit, 0, "{line}");
    }
    for (text, expected) in [
        ("show pro", "processors"),
        ("set firew", "firewall"),
        ("set service web scope public service-policy ", "gold"),
        ("delete service ", "web"),
        ("sh system util sess", "session-processors"),
        ("show sessions service ", "web"),
        ("show version node ", "b a all"),
        ("show alarms id ", "a.branch:41"),
        ("show stats process thread q", "queue"),
        (
            "show stats process thread thread-name ",
            "SessionProc-00 SessionProc-01",
        ),
        ("config authority service ", "web"),
        ("config authority service web service-policy ", "gold"),
        (
            "config authority firewall rule 1 protocol ic",
            "icmp icmpv6",
        ),
        ("config authority firewall rule 1 protocol !t", "!tcp"),
        ("config authority address-set a address r", "router"),
        ("config authority address-set a address !r", ""),
        ("move authority service web f", "first"),
        ("show ha |gr", "grep"),
        ("config authority nothing ", ""),
    ] {
        assert_eq!(shell.complete(text).await.join(" "), expected, "{text}");
    }
    site.close().await;
}

/// Runs random shell lines in a child process with a temporary working directory, because a random word can become a
/// file name.
#[test]
fn random_shell_lines_never_panic_and_usage_errors_change_nothing() {
    const RUN_AS_CHILD_ENV_VAR: &str = "TANDEM_RANDOM_SHELL_LINES";
    if std::env::var_os(RUN_AS_CHILD_ENV_VAR).is_some() {
        return execute_random_lines();
    }
    let scratch = tempfile::tempdir().unwrap();
    let output = std::process::Command::new(std::env::current_exe().unwrap())
        .arg("random_shell_lines_never_panic")
        .env(RUN_AS_CHILD_ENV_VAR, "1")
        .current_dir(scratch.path())
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && report.contains(" 1 passed"),
        "{report}"
    );
}

/// Executes shell lines made of completions and random words. No word contains a slash.
fn execute_random_lines() {
    /// Keywords to skip, because their commands write files, read the terminal or block.
    const BLOCKING_OR_FILE_KEYWORDS: [&str; 6] =
        ["export", "import", "save", "set", "drill", "watch"];
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let site = runtime.block_on(TestNode::open(SampleNode::default()));
    let odd = prop_oneof![
        Just("x".to_owned()),
        Just("1".to_owned()),
        "[|?\"#\\\\ -]{1,3}",
        "[^a-z/]{0,4}"
    ];
    let word = (any::<Index>(), proptest::option::weighted(0.2, odd));
    let lines = proptest::collection::vec(proptest::collection::vec(word, 1..7), 12);
    let case = async |lines: Vec<Vec<(Index, Option<String>)>>| {
        let mut shell = Shell::open(site.socket()).await.unwrap();
        shell.execute("config authority service x").await;
        for words in lines {
            let mut line = String::new();
            for (choice, odd) in words {
                let mut offers = shell.complete(&line).await;
                offers.retain(|word| !BLOCKING_OR_FILE_KEYWORDS.contains(&word.as_str()));
                offers.push("x".to_owned());
                line.extend([odd.as_ref().unwrap_or(choice.get(&offers)), " "]);
            }
            let before = shell.execute("compare").await;
            if shell.execute(&line).await.exit == 2 {
                prop_assert_eq!(shell.execute("compare").await, before, "{}", line);
            }
        }
        Ok(())
    };
    let mut runner = TestRunner::new(ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(16)
    });
    runner
        .run(&lines, |lines| runtime.block_on(case(lines)))
        .unwrap();
    runtime.block_on(site.close());
}

#[tokio::test]
async fn top_fits_80_columns_by_24_rows_and_any_other_terminal() {
    let site = TestNode::open(SampleNode::default()).await;
    let args = TopArgs {
        socket: site.socket(),
        interval: 0,
        once: true,
        json: false,
    };
    assert_snapshot(
        "top",
        &render_one_top_screen(&args, (80, 24)).await.unwrap().out,
    );
    for (columns, rows) in [(160, 50), (20, 5), (1, 1)] {
        let screen = render_one_top_screen(&args, (columns, rows))
            .await
            .unwrap()
            .out;
        assert_eq!(screen.lines().count(), usize::from(rows));
        assert!(
            screen
                .lines()
                .all(|line| line.chars().count() <= columns.into()),
            "{screen}"
        );
    }
    site.close().await;
}

async fn assert_transcript(name: &str, lines: &str) {
    let site = TestNode::open(SampleNode::default()).await;
    let mut shell = Shell::open(site.socket()).await.unwrap();
    let directory = site.socket().parent().unwrap().display().to_string();
    let mut transcript = String::new();
    for line in lines.trim().lines().map(str::trim) {
        let prompt = shell.prompt();
        let (user, place) = prompt.split_once('@').unwrap();
        let done = shell.execute(&line.replace("FOLDER", &directory)).await;
        let pages = [done.output.out, done.output.err].concat();
        let pages = pages
            .split_inclusive('\n')
            .filter(|line| !line.starts_with("Completed in"));
        transcript.extend([
            if user.starts_with('*') { "*" } else { "" },
            "admin@",
            place,
            line,
            "\n",
        ]);
        transcript.extend(pages);
        transcript.extend((done.exit != 0).then(|| format!("[exit {}]\n", done.exit)));
    }
    assert_snapshot(
        name,
        &transcript
            .replace(site.socket().to_str().unwrap(), "SOCKET")
            .replace(&directory, "FOLDER"),
    );
    site.close().await;
}
