use fib::Fib;
use plan::routes::ConfiguredRouting;
use types::Giid;

use super::*;

const FAST_BFD: &str = "N bfd interval 300\nN bfd multiplier 3";
const WITHOUT_BFD: &str = "";
const FAILURE: [Output; 2] = [
    Output::EndAdjacency(Origin::Bgp),
    Output::DropStaleRoutes(Origin::Bgp),
];

/// The plan of a node with one BGP neighbour, whose settings start with `N`. Those of the routing instance start with `I`.
fn plan_with(settings: &str) -> Arc<BfdPlan> {
    let lines = format!(
        "\nI router-id 203.0.113.1\nI routing-protocol bgp local-as 64500\nN neighbor-as 64510\n{settings}\n"
    );
    let lines = lines
        .replace("\nN ", "\nI routing-protocol bgp neighbor 203.0.113.10 ")
        .replace(
            "\nI ",
            "\nconfig authority router pair routing default-instance ",
        );
    let example = include_str!("../../../../../../proto/config/examples/site.conf");
    let valid = config::check(&[example, &lines].concat()).unwrap();
    let router = &valid.routers()[0];
    Arc::new(BfdPlan::of(ConfiguredRouting::of(router, &router.nodes[0])))
}

/// A session table and its neighbour, which has timers of 3 × 300 ms.
struct Link {
    table: SessionTable,
    key: SessionKey,
    neighbor: Session,
    now: Instant,
    reaches_neighbor: bool,
    hears_neighbor: bool,
    /// How often the neighbour's session has left the Up state.
    neighbor_failures: usize,
    /// The table's outputs other than packets and log entries.
    actions: Vec<Output>,
}

impl Link {
    fn established(settings: &str) -> Self {
        let plan = plan_with(settings);
        let key = plan.bgp_neighbors_with_bfd().next().unwrap();
        let mut link = Self {
            table: SessionTable::default(),
            key,
            neighbor: neighbor_session(7, Instant::START),
            now: Instant::START,
            reaches_neighbor: true,
            hears_neighbor: true,
            neighbor_failures: 0,
            actions: Vec::new(),
        };
        link.configure(settings);
        link.run_ms(12_000);
        link.assert_undisturbed();
        link
    }

    fn configure(&mut self, settings: &str) {
        let plan = plan_with(settings);
        let wanted = plan.bgp_neighbors_with_bfd().map(|key| {
            let session = WantedSession {
                local_address: plan.source_address(key, &Fib::default()).unwrap(),
                is_ospf_neighbor: false,
            };
            (key, session)
        });
        let wanted = wanted.collect();
        self.table.reconcile(plan, &wanted, self.now);
    }

    /// Replaces the table by one that resumes `replicas`, after a pause in which no node runs BFD.
    fn take_over(&mut self, replicas: &[NeighborCheckpoint], settings: &str, pause_ms: u32) {
        self.table = SessionTable::default();
        self.run_ms(pause_ms);
        self.table = SessionTable::resume(replicas, plan_with(settings), self.now);
        self.configure(settings);
    }

    fn run_ms(&mut self, duration_ms: u32) {
        for _ in 0..duration_ms {
            self.now += Duration::from_millis(1);
            self.dispatch_at_neighbor(Event::Tick);
            for (_, output) in self.table.poll(self.now) {
                match output {
                    Output::Send(_, packet) if self.reaches_neighbor => {
                        self.dispatch_at_neighbor(Event::Received(packet));
                    }
                    Output::Send(..) | Output::Log(_) => {}
                    Output::EndAdjacency(_) | Output::DropStaleRoutes(_) => {
                        self.actions.push(output);
                    }
                }
            }
        }
    }

    fn dispatch_at_neighbor(&mut self, event: Event) {
        for action in self.neighbor.handle(event, self.now) {
            match action {
                Action::Send(packet) if self.hears_neighbor => {
                    let local = [203, 0, 113, 1].into();
                    self.table.receive(self.key, local, packet, self.now);
                }
                Action::Send(_) => {}
                Action::Report(change) => {
                    self.neighbor_failures += usize::from(change.from == State::Up);
                }
            }
        }
    }

    fn assert_undisturbed(&self) {
        assert_eq!((self.neighbor_failures, &self.actions[..]), (0, &[][..]));
        assert_eq!(self.neighbor.state(), State::Up);
        assert_eq!(self.table.replicas().len(), 1);
    }
}

fn neighbor_session(discriminator: u32, now: Instant) -> Session {
    let config = SessionConfig {
        discriminator: NonZeroU32::new(discriminator).unwrap(),
        desired_min_tx: Duration::from_millis(300),
        required_min_rx: Duration::from_millis(300),
        detect_mult: 3,
        is_multihop: false,
        seed: 1,
    };
    Session::new(config, now)
}

#[test]
fn takeovers_keep_the_discriminators_and_timers() {
    let mut link = Link::established(FAST_BFD);
    let replicas = link.table.replicas();
    for _ in 0..10 {
        link.take_over(&replicas, FAST_BFD, 590);
        link.run_ms(2_111);
        assert_eq!(link.table.replicas(), replicas);
    }
    link.assert_undisturbed();
}

#[test]
fn node_without_a_replica_adopts_the_session_from_the_neighbours_packets() {
    let mut link = Link::established(FAST_BFD);
    let discriminator = |link: &Link| link.table.replicas()[0].checkpoint.config.discriminator;
    let before = discriminator(&link);
    link.take_over(&[], FAST_BFD, 100);
    link.run_ms(5_000);
    link.assert_undisturbed();
    assert_eq!(discriminator(&link), before);
}

#[test]
fn neighbour_that_fails_during_a_takeover_loses_its_stale_routes() {
    let mut link = Link::established(FAST_BFD);
    link.hears_neighbor = false;
    link.take_over(&link.table.replicas(), FAST_BFD, 100);
    link.run_ms(1_100);
    assert_eq!(link.actions, FAILURE);
}

#[test]
fn slow_takeover_restarts_the_session_but_keeps_the_stale_routes() {
    let multihop = format!("{FAST_BFD}\nN multihop-ttl 2");
    for settings in [FAST_BFD, &multihop] {
        let mut link = Link::established(settings);
        link.take_over(&link.table.replicas(), settings, 1_000);
        link.run_ms(10_000);
        assert_eq!(link.actions, [Output::EndAdjacency(Origin::Bgp)]);
        assert_eq!(link.neighbor.state(), State::Up);
    }
}

#[test]
fn one_way_failure_ends_the_adjacency_at_once_and_then_drops_the_stale_routes() {
    let mut link = Link::established(FAST_BFD);
    link.reaches_neighbor = false;
    link.run_ms(901);
    assert_eq!(link.actions, FAILURE[..1]);
    link.run_ms(2_500);
    assert_eq!(link.actions, FAILURE);
}

#[test]
fn neighbours_admin_down_is_not_a_failure() {
    let mut link = Link::established(FAST_BFD);
    link.dispatch_at_neighbor(Event::Disable);
    link.run_ms(10_000);
    assert_eq!((link.table.replicas(), link.actions), (vec![], vec![]));
}

#[test]
fn deleted_bfd_setting_keeps_the_session_until_the_neighbour_ends_it() {
    let mut link = Link::established(FAST_BFD);
    link.configure(WITHOUT_BFD);
    link.run_ms(10_000);
    link.take_over(&link.table.replicas(), WITHOUT_BFD, 5_000);
    link.run_ms(10_000);
    link.assert_undisturbed();
    link.hears_neighbor = false;
    link.run_ms(10_000);
    link.configure(WITHOUT_BFD);
    assert_eq!((link.table.keys().count(), link.actions), (0, vec![]));
}

#[test]
fn neighbour_that_is_shut_down_receives_admin_down() {
    let mut link = Link::established(FAST_BFD);
    link.configure(&format!("{FAST_BFD}\nN shutdown true"));
    link.run_ms(1);
    assert_eq!(link.neighbor.status().remote_state, State::AdminDown);
    assert_eq!((link.table.keys().count(), link.actions), (0, vec![]));
}

#[test]
fn stall_of_this_node_extends_the_detection_time_once() {
    let mut link = Link::established(FAST_BFD);
    let poll_after_stall = |link: &mut Link| {
        link.now += Duration::from_secs(2);
        link.table.poll(link.now);
        link.table.replicas().len()
    };
    assert_eq!(poll_after_stall(&mut link), 1);
    assert_eq!(poll_after_stall(&mut link), 0);
}

#[test]
fn ospf_and_bgp_share_a_session_with_the_faster_timers() {
    let ospf = "I ospf ospfv2 area 0.0.0.0 interface a wan bfd interval 400";
    let mut link = Link::established(FAST_BFD);
    let mut replicas = link.table.replicas();
    assert_eq!(link.key.interface, Some(Giid(2)));
    replicas[0].is_ospf_neighbor = true;
    link.take_over(&replicas, &format!("N bfd interval 2000\n{ospf}"), 0);
    link.run_ms(10_000);
    link.assert_undisturbed();
    let detection_time = link.neighbor.status().detection_time;
    assert_eq!(detection_time, Some(Duration::from_millis(8 * 400)));
    assert_eq!(
        link.table.statuses()[0].protocols,
        [Origin::Bgp, Origin::Ospf]
    );
}
