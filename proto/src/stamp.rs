//! The header of every operator reply: the answering node and the time.

/// The three fields that every reply has.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Stamp<'a> {
    /// The node's name.
    pub node: &'a str,
    /// The router's name.
    pub router: &'a str,
    /// When it answered, in milliseconds of Unix time.
    pub unix_ms: u64,
}

/// A reply with these fields.
pub trait Stamped {
    /// Says who answers, and when.
    fn set_stamp(&mut self, stamp: Stamp<'_>);

    /// Who answered, and when.
    fn stamp(&self) -> Stamp<'_>;
}

macro_rules! stamped {
    ($($reply:ident),* $(,)?) => {
        $(impl Stamped for crate::ops::$reply {
            fn set_stamp(&mut self, stamp: Stamp<'_>) {
                stamp.node.clone_into(&mut self.node);
                stamp.router.clone_into(&mut self.router);
                self.unix_ms = stamp.unix_ms;
            }

            fn stamp(&self) -> Stamp<'_> {
                Stamp { node: &self.node, router: &self.router, unix_ms: self.unix_ms }
            }
        })*
    };
}

// A macro, because generated structs share fields and no trait.
stamped!(
    AcknowledgeAlarmsReply,
    AlarmsReply,
    CaptureReply,
    ClearNeighborsReply,
    ClearStatsReply,
    ClusterReply,
    CommitConfigReply,
    CompareConfigReply,
    ConfigHistoryReply,
    ConfigSchemaReply,
    PreviewConfigReply,
    ConfigReply,
    ConfirmConfigReply,
    DrillReply,
    DropCandidatesReply,
    DropsReply,
    DeleteSessionsReply,
    RecentDropsReply,
    ServicesReply,
    SessionRecordsReply,
    TenantsReply,
    TraceReply,
    EventsReply,
    FibReply,
    FirewallReply,
    HaDriftReply,
    HaExplainReply,
    HaHistoryReply,
    HaLinksReply,
    HaReply,
    InterfacesReply,
    InvitationReply,
    LineageReply,
    MaintenanceReply,
    MembersReply,
    DhcpReply,
    MulticastReply,
    NeighborsReply,
    PeersReply,
    ServicePathsReply,
    PingReply,
    TracerouteReply,
    SupportBundleReply,
    PlatformReply,
    ProcessorsReply,
    RedundancyGroupsReply,
    RemovedReply,
    RestartRoutingReply,
    ClearBgpReply,
    RetentionReply,
    CatalogReply,
    RevokedReply,
    RibReply,
    RotatedReply,
    UpgradeReply,
    RoutingReply,
    SessionsReply,
    StatsHistoryReply,
    StatsReply,
    SwitchoverReply,
    VersionReply,
    VrrpReply,
);
