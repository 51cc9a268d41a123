//! A simulated member: a persistent disk and a sequence of processes.
//!
//! Each process is a tokio runtime with paused time, on the simulator's thread. Dropping it
//! simulates power loss; not advancing it simulates a hang.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use proto::raft::{HelloReply, HelloRequest};
use raft::seam::{
    Content, Environment, Place, Probe, Server, View, free_blocks, remove_leaving, start_in,
};
use raft::{Cluster, ClusterPlan, Limits, Listen, MemberKind, StartError, Timing};
use raft_state::{ControlState, Incarnation};
use runtime::{Clock, Subsystem};
use types::{Edition, Instant, NodeId};

use crate::clock::{DAWN_UNIX_NS, Millis};
use crate::disk::Disk;
use crate::invariant::Sessions;
use crate::network::{Body, Envelope, Inflows, Outbox, Part, Question, SimTransport};
use crate::topology::Topology;

/// For everything to end that is asked to.
const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);

/// A witness that answers so soon is as good as beside the nodes.
pub(crate) const NEAR: Millis = Millis(20);

/// Between two looks of a member at who is leaving.
const HOUSEKEEPING: std::time::Duration = std::time::Duration::from_millis(200);

/// The cluster's name.
pub(crate) const CLUSTER: &str = "sim";
/// Between the numbers of two lives. The product's are the seconds of their beginnings, far above the terms of
/// every life before.
const BETWEEN_LIVES: u32 = 1_000;

/// What the other nodes say to a member before its life begins.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Heard {
    /// The newest life of its number that is in force.
    pub(crate) in_force: Option<Incarnation>,
    /// None of them says anything.
    pub(crate) silence: bool,
}

/// The settings that all members of a run share.
#[derive(Clone, Debug)]
pub(crate) struct MemberSettings {
    pub(crate) topology: Topology,
    pub(crate) timing: Timing,
    pub(crate) limits: Limits,
    /// Entries flow on streams, as they do between the product's members.
    pub(crate) streams: bool,
}

/// Who takes part, as `node.toml` says it.
#[derive(Clone, Debug)]
pub(crate) struct List {
    members: Vec<raft::Member>,
    edition: Edition,
}

impl List {
    /// The one that an operator writes for a cluster that is to begin.
    pub(crate) fn first(topology: Topology) -> Self {
        Self {
            members: topology.plan(),
            edition: Edition::default(),
        }
    }

    pub(crate) fn names(&self, id: NodeId) -> bool {
        self.members.iter().any(|member| member.id == id)
    }
}

/// One member.
pub(crate) struct Member {
    pub(crate) id: NodeId,
    pub(crate) kind: MemberKind,
    /// Kept as the cluster has agreed on it, while the member is in it.
    pub(crate) list: List,
    pub(crate) disk: Disk,
    pub(crate) life: Option<Process>,
    /// How many lives there were, this one included.
    pub(crate) lives: u32,
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Member {} in incarnation {}", self.id, self.lives)
    }
}

/// A member from its start until it stops.
pub(crate) struct Process {
    pub(crate) cluster: Cluster,
    server: Server,
    clock: Clock,
    /// The member's own time.
    now: Millis,
    /// When the world moved it last.
    moved_at: Millis,
    /// It is not moved until then.
    pub(crate) stalled_until: Option<Millis>,
    inflows: Inflows,
    notebook: Arc<Recorder>,
    // In this order: tasks go before what they use.
    runtime: tokio::runtime::Runtime,
    subsystem: Subsystem,
}

/// Something that a member has applied.
#[derive(Debug)]
pub(crate) struct Seen {
    pub(crate) place: Place,
    pub(crate) content: Content,
    pub(crate) state: State,
}

/// A group's state at some place.
#[derive(Debug)]
pub(crate) enum State {
    Control(Box<ControlState>),
    State(Sessions),
}

#[derive(Debug, Default)]
struct Recorder(Mutex<Vec<Seen>>);

impl Probe for Recorder {
    fn applied(&self, place: Place, content: Content, state: View<'_>) {
        let state = match state {
            View::Control(state) => State::Control(Box::new(state.clone())),
            View::State(state) => State::State(state.into()),
        };
        self.0.lock().push(Seen {
            place,
            content,
            state,
        });
    }
}

impl Member {
    pub(crate) const fn new(id: NodeId, kind: MemberKind, disk: Disk, list: List) -> Self {
        Self {
            id,
            kind,
            list,
            disk,
            life: None,
            lives: 0,
        }
    }

    /// Begins a new life with what is on the disk.
    pub(crate) fn start(
        &mut self,
        habits: &MemberSettings,
        heard: Heard,
        now: Millis,
        outbox: &Arc<Mutex<Outbox>>,
    ) -> Result<(), BootError> {
        self.lives += 1;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .map_err(BootError::Runtime)?;
        let notebook = Arc::<Recorder>::default();
        let incarnation = Incarnation(self.lives * BETWEEN_LIVES);
        // What two lack the other one has, since both agree: except what one agreed on with itself.
        let believed = self.list.members.len() <= 2;
        let follows = self.disk.begin(incarnation, heard.in_force, believed);
        let surroundings = Environment {
            plan: self.plan(habits),
            incarnation,
            follows,
            trails: follows.is_some() && follows < heard.in_force,
            silence: heard.silence,
            had_content: self.disk.has_moved_away() || self.list.edition.is_agreed(),
            clock: {
                let _inside = runtime.enter();
                Clock::start_at(self.wall_clock(now))
            },
            store: self.disk.clone(),
            transport: Arc::new(SimTransport {
                me: self.id,
                outbox: Arc::clone(outbox),
                streams: habits.streams,
            }),
            probe: Some(Arc::<Recorder>::clone(&notebook) as Arc<dyn Probe>),
        };
        let clock = surroundings.clock;
        let mut subsystem = Subsystem::default();
        let (cluster, server) = runtime.block_on(start_in(surroundings, &mut subsystem))?;
        self.life = Some(Process {
            cluster,
            server,
            clock,
            now: Millis(0),
            moved_at: now,
            stalled_until: None,
            inflows: Inflows::default(),
            notebook,
            runtime,
            subsystem,
        });
        if let Some(life) = self
            .life
            .as_ref()
            .filter(|_| habits.topology == Topology::Exchange)
        {
            let cluster = life.cluster.clone();
            life.spawn(async move {
                loop {
                    tokio::time::sleep(HOUSEKEEPING).await;
                    remove_leaving(&cluster.control, &cluster.state).await;
                    free_blocks(&cluster.control).await;
                }
            });
        }
        Ok(())
    }

    /// In nanoseconds of Unix time. Nobody may rely on it: each life begins with up to half an hour too much or too little,
    /// and may so begin before the last one.
    fn wall_clock(&self, now: Millis) -> u64 {
        const TEN_MINUTES: u64 = 600 * 1_000_000_000;
        let wrong = (u64::from(self.id.0) + u64::from(self.lives) * 3) % 7;
        DAWN_UNIX_NS + now.0 * 1_000_000 + wrong * TEN_MINUTES - 3 * TEN_MINUTES
    }

    fn plan(&self, habits: &MemberSettings) -> ClusterPlan {
        ClusterPlan {
            cluster_id: CLUSTER.to_owned(),
            me: self.id,
            members: self.list.members.clone(),
            edition: self.list.edition,
            listen: Listen::Addresses(Vec::new()),
            data_dir: "(simulated)".into(),
            store: raft::StoreKind::default(),
            tls: None,
            timing: habits.timing,
            limits: habits.limits,
        }
    }

    /// What the product does with `node.toml`.
    pub(crate) fn keep_list(&mut self) {
        let Some(life) = &self.life else {
            return;
        };
        let (members, edition) = life.look(|cluster| cluster.control.roster());
        let list = List { members, edition };
        if list.names(self.id) {
            self.list = list;
        }
    }

    /// Ends the life without a word. Returns how many writes the disk has lost.
    pub(crate) fn crash(&mut self) -> usize {
        self.life = None;
        self.disk.crash()
    }

    /// Ends the life in order. Returns how many writes the disk has lost: none was promised to be there.
    pub(crate) fn stop(&mut self) -> usize {
        if let Some(life) = self.life.take() {
            let Process {
                runtime, subsystem, ..
            } = life;
            // The member's own time goes on by itself until everything has ended.
            runtime.block_on(subsystem.stop(TIMEOUT));
        }
        self.disk.crash()
    }

    /// The life, if there is one that is not stalled.
    pub(crate) fn awake(&mut self) -> Option<&mut Process> {
        let life = self.life.as_mut();
        life.filter(|life| life.stalled_until.is_none())
    }
}

impl Process {
    /// Moves the member on by `step`.
    pub(crate) fn run(&mut self, step: Millis, now: Millis) {
        self.moved_at = now;
        self.now += step;
        let target = Instant::START + self.now.duration();
        self.runtime.block_on(self.clock.wait_until(Some(target)));
    }

    /// The member's clock jumps: everything that was due meanwhile is due at once.
    pub(crate) fn jump(&mut self, by: Millis) {
        self.now += by;
        self.runtime.block_on(tokio::time::advance(by.duration()));
    }

    /// Hands a question over; the answer goes back through `outbox` in the given envelope.
    pub(crate) fn deliver(
        &self,
        question: Question,
        mut envelope: Envelope,
        outbox: &Arc<Mutex<Outbox>>,
    ) {
        let (server, outbox) = (self.server.clone(), Arc::clone(outbox));
        self.spawn(async move {
            envelope.body = Body::Answer(question.put_to(&server).await);
            outbox.lock().letters.push(envelope);
        });
    }

    /// Hands a part of a stream over; replies go back through `outbox` in the given envelope.
    pub(crate) fn flow(&mut self, part: Part, envelope: Envelope, outbox: &Arc<Mutex<Outbox>>) {
        let begun = self.inflows.arrived(part, envelope, &self.server, outbox);
        if let Some(begun) = begun {
            self.spawn(begun);
        }
    }

    /// What the member answers to whoever asks how it is.
    pub(crate) fn hello(&self, question: &HelloRequest) -> Option<HelloReply> {
        let _inside = self.runtime.enter();
        self.server.hello(question).ok()
    }

    /// The member goes on after a stall, and finds that time has passed.
    pub(crate) fn wake(&mut self, now: Millis) {
        if self.stalled_until.take().is_some() {
            let missed = now - self.moved_at;
            self.jump(missed);
            self.moved_at = now;
        }
    }

    /// Runs something in this life; it ends with it.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // Whoever waits for the end of it waits for what it leaves behind.
        drop(self.runtime.spawn(task));
    }

    /// Looks at the member from inside, where its time is.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&Cluster) -> T) -> T {
        let _inside = self.runtime.enter();
        look(&self.cluster)
    }

    /// What was applied since the last look.
    pub(crate) fn seen(&self) -> Vec<Seen> {
        std::mem::take(&mut self.notebook.0.lock())
    }
}

/// The reason why a member did not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BootError {
    #[error("no runtime")]
    Runtime(#[source] std::io::Error),
    #[error(transparent)]
    Start(#[from] StartError),
}

/// Timers as they are by default, but for the patience of a proposal, and for a witness that answers after `rtt`.
pub(crate) fn timing(propose: Millis, rtt: Millis) -> Timing {
    let timing = Timing {
        propose: propose.duration(),
        ..Timing::default()
    };
    // There and back in less than three quarters of the state group's heartbeat: beyond, the consensus library gives heartbeats
    // up before their answers come, and members have to be told of the distance.
    if rtt <= NEAR {
        timing
    } else {
        timing.across(rtt.duration())
    }
}

/// Short logs, so that members that were away meet snapshots as often as entries. With a small `batch` these few
/// sessions fill batches, and a lone node's log, as a busy router's do.
pub(crate) fn limits(log: u64, batch: Option<usize>) -> Limits {
    let usual = Limits::default();
    Limits {
        log,
        batch: batch.unwrap_or(usual.batch),
        ..usual
    }
}
