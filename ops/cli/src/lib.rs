//! Command-line client: the shell, `tandem top`, `tandem show …`, `tandem request …`, `tandem configure …` and
//! `tandem validate …`.
//!
//! ```text
//! args ─► client ──gRPC over a Unix socket──► node      (show, request, configure)
//!           └─► view ─► render: tables, or one JSON object
//! line ─► shell ─► the same args, or an edit of its candidate
//! args ─► validate ─► config                            (validate; needs no node)
//! ```
//!
//! All router state comes from the API; this crate only presents it.

mod admin;
mod args;
mod client;
mod configure;
mod diagnostics;
mod failure;
mod flows;
mod import;
mod members;
mod password;
mod regular_file;
mod render;
mod request;
mod setup;
mod shell;
mod show;
mod stopwatch;
mod top;
mod validate;
mod view;

pub use admin::{AdminArgs, run_create_admin};
pub use args::{
    AlarmsArgs, AlarmsRequest, CommitOptions, Detail, DeviceInterfaceArgs, EventsArgs, MetricsView,
    Since, StatsArgs, StatsRequest, SystemArgs,
};
pub use args::{
    BgpView, ClearBgpArgs, ClearCommand, FibArgs, FibView, OspfView, RibArgs, RibPart,
    RoutingRequest, RoutingView,
};
pub use args::{
    BundleArgs, CaptureArgs, ClearArpArgs, DiagnosticCommand, PingArgs, SaveCommand,
    ServicePingArgs, TracerouteArgs,
};
pub use args::{
    CandidateArgs, ClusterRequest, CommitArgs, ConfigArgs, ConfigureCommand, DropsArgs, Event,
    ExplainArgs, ForceQuorumArgs, HaArgs, HaRequest, HaView, MaintenanceArgs, RequestCommand,
    RequestOptions, Rows, SessionsArgs, ShowOptions, SwitchoverArgs, ValidateArgs, WhatIf,
};
pub use args::{
    ClusterCommand, HaLinkArg, InitArgs, JoinArgs, Kind, MachineArgs, MembersOptions, RemoveArgs,
    ReplaceArgs, RevokeArgs, TokenArgs, Ttl, UpgradeCommand,
};
pub use args::{DeleteCommand, DeleteSessionsArgs, TraceArgs};
pub use configure::{CommandResult, configure, run_configure};
pub use diagnostics::run_diagnostic;
pub use failure::{
    EXIT_COMMAND, EXIT_NEEDS_FORCE, EXIT_NOT_PERMITTED, EXIT_NOT_REACHABLE, EXIT_PARTIAL,
    EXIT_STALE, EXIT_UNKNOWN, Failure,
};
pub use flows::{run_delete, run_trace, trace};
pub use import::{ImportArgs, run_import};
pub use members::{MembersAction, members, run_members};
pub use regular_file::{configuration_text, read_regular_file};
pub use render::date_line;
pub use request::{request, run_request};
pub use setup::{SetupArgs, run_setup};
pub use shell::{SHELL_EXAMPLES, Shell, ShellArgs, run_shell, with_dashes};
pub use show::{Page, ShowCommand, run_show, show};
pub use top::{TopArgs, run_top, top_once};
pub use validate::{BootstrapCheck, PolicyReview, ValidationResult, run_validate, validate};
