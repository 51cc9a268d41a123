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
mod peer;
mod regular_file;
mod render;
mod request;
mod setup;
mod shell;
mod show;
mod stopwatch;
mod top;
mod tunnel;
mod validate;
mod view;

pub use admin::{AdminArgs, run_create_admin};
pub use args::{
    AlarmsArgs, AlarmsRequest, BgpView, BundleArgs, CaptureArgs, CertificateArgs, ClearArpArgs,
    ClearBgpArgs, ClearCommand, ClearLeaseArgs, ClearTunnelRoutesArgs, ClientsArgs, ClusterCommand,
    ClusterRequest, CommitArgs, CommitOptions, ConfigArgs, ConfigureCommand, DeleteCommand,
    DeleteSessionsArgs, DetailKeyword, DeviceInterfaceArgs, DhcpRequest, DiagnosticCommand,
    DropCandidateArgs, DropsArgs, EventsArgs, ExplainArgs, FailureKind, FibArgs, FibView,
    ForceQuorumArgs, HaArgs, HaLinkArg, HaRequest, HaView, InitArgs, IpView, JoinArgs,
    MaintenanceArgs, MemberAddressAndDirArgs, MemberKindArg, MembersOptions, MetricsView,
    NotificationsRequest, OspfView, PingArgs, RemoveArgs, ReplaceArgs, RequestCommand,
    RequestOptions, RevokeArgs, RibArgs, RibPart, RolloutArgs, RoutingRequest, RoutingView,
    RowLimit, SaveCommand, ServicePingArgs, SessionsArgs, SetAddressArgs, ShowOptions, Since,
    StatsArgs, StatsRequest, SwitchoverArgs, SystemArgs, TokenArgs, TraceArgs, TracerouteArgs, Ttl,
    UpgradeCommand, UplinkRequest, ValidateArgs, WhatIfKeyword,
};
pub use args::{InvitePeerArgs, JoinPeerArgs, PeerCommand, RemovePeerArgs};
pub use configure::{configure, run_configure};
pub use diagnostics::run_diagnostic;
pub use failure::{
    EXIT_FAILED, EXIT_NEEDS_FORCE, EXIT_NOT_PERMITTED, EXIT_NOT_REACHABLE, EXIT_OUTCOME_UNKNOWN,
    EXIT_SOME_NODES_UNREACHABLE, EXIT_STALE_BASE_REVISION, Failure,
};
pub use flows::{run_delete, run_trace, trace};
pub use import::{ImportArgs, run_import};
pub use members::{MembersAction, call_members_api, run_members};
pub use peer::run_peer;
pub use regular_file::{configuration_text, read_regular_file};
pub use render::format_date;
pub use request::{request, run_request};
pub use setup::{SetupArgs, run_setup};
pub use shell::{SHELL_EXAMPLES, Shell, ShellArgs, add_option_dashes, run_shell, shell_commands};
pub use show::{CliOutput, CommandResult, ShowCommand, run_show, show};
pub use top::{TopArgs, render_one_top_screen, run_top};
pub use tunnel::{AddUserArgs, TunnelCommand, UserArgs, run_tunnel};
pub use validate::{NodeTomlCheckFn, PolicyReviewFn, ValidationResult, run_validate, validate};
