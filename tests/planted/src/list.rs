//! The planted bugs, one row each.

/// The tests that must find a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Finders {
    /// The simulator, `tests/sim`, in worlds over a model of Raft.
    pub model: bool,
    /// The simulator, in worlds over raft/node as it ships.
    pub real: bool,
    /// The simulator, in real worlds with this script.
    pub script: Option<&'static str>,
    /// The simulator, in model worlds that run this workload alone, with the managers and nodes
    /// that it needs.
    pub managers: Option<&'static str>,
    /// The black-box test, `jepsen`.
    pub jepsen: bool,
    /// A crate's own test, which `README.md` names.
    pub crate_test: bool,
}

const NONE: Finders = Finders {
    model: false,
    real: false,
    script: None,
    managers: None,
    jepsen: false,
    crate_test: false,
};
const MODEL: Finders = Finders { model: true, ..NONE };
const REAL: Finders = Finders { real: true, ..NONE };
const SIM: Finders = Finders { model: true, real: true, ..NONE };
const INSTALL: Finders = Finders { script: Some("kill-in-install"), ..NONE };
const LATE_ANSWERS: Finders = Finders { script: Some("late-answers"), ..NONE };
const OUTAGES: Finders = Finders { script: Some("failover"), ..NONE };
const DAMAGE: Finders = Finders { script: Some("damage"), ..NONE };
const MEMBER_CHANGES: Finders = Finders { script: Some("member-changes"), ..JEPSEN };
const LOST_ID: Finders = Finders { jepsen: true, ..DAMAGE };
const DEPLOYMENTS: Finders = Finders { managers: Some("deployments"), ..NONE };
const STATEFUL_SETS: Finders = Finders { managers: Some("stateful_sets"), ..NONE };
const DEAD_NODE: Finders = Finders { managers: Some("dead_node"), ..NONE };
const FAILOVER: Finders = Finders { managers: Some("failover"), ..NONE };
const JOBS: Finders = Finders { managers: Some("jobs"), ..NONE };
const EVICTIONS: Finders = Finders { managers: Some("evictions"), ..NONE };
const QUOTAS: Finders = Finders { managers: Some("quotas"), ..NONE };
const RIGHTS: Finders = Finders { managers: Some("rights"), ..NONE };
const JEPSEN: Finders = Finders { jepsen: true, ..NONE };
const CRATE_TEST: Finders = Finders { crate_test: true, ..NONE };
const LEDGER: Finders = Finders { managers: Some("ledger"), jepsen: true, ..CRATE_TEST };
const RESTORES: Finders = Finders { jepsen: true, ..CRATE_TEST };
const HISTORY: Finders = Finders { jepsen: true, ..MODEL };
const UNDO: Finders = Finders { managers: Some("undo"), ..JEPSEN };
const ALL_STORES: Finders = Finders { jepsen: true, ..SIM };

macro_rules! bugs {
    ($($name:ident, $finders:ident, $text:literal;)*) => {
        /// A bug that can be planted.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Bug {
            $(#[doc = $text] $name,)*
        }

        /// All bugs.
        pub const ALL: &[Bug] = &[$(Bug::$name,)*];

        impl Bug {
            /// As `TRIREME_PLANTED_BUG` names it.
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }

            /// What it does.
            pub fn text(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            /// The tests that must find it.
            pub fn finders(self) -> Finders {
                match self { $(Self::$name => $finders,)* }
            }

            /// The bug of a name.
            pub fn named(name: &str) -> Option<Self> {
                ALL.iter().copied().find(|bug| bug.name() == name)
            }
        }
    };
}

bugs! {
    NoFsync, ALL_STORES, "a log append is acknowledged before it is synced";
    VoteNotPersisted, SIM, "a vote is forgotten at a restart";
    AckBeforeQuorum, MODEL, "the leader commits what only it holds";
    LogTruncatedTooFar, SIM, "a follower that resolves a conflict cuts entries that were committed";
    StaleFollowerRead, ALL_STORES, "a linearizable read is answered from the member's current state, however stale";
    StaleReadIndex, ALL_STORES, "a read takes the index of a round that began before it";
    OldAnswerConfirms, LATE_ANSWERS, "a read is confirmed by the answer to an earlier heartbeat";
    PartnerVoteIgnored, LATE_ANSWERS, "a read is confirmed by a second voter, whichever leader that one follows";
    IndexKeptBeforeCommit, REAL, "a leader keeps its read index while entries are still to be committed";
    SnapshotIndexFromMemory, SIM, "a snapshot claims an index newer than what it holds";
    OutdatedSnapshotOffered, INSTALL, "a snapshot from before the log begins counts as the current one";
    StateDamageFences, LOST_ID, "damage to the state costs a member its id and its vote";
    RepairSkipsLog, DAMAGE, "repaired files are used without the log's later entries";
    WindowNotInSnapshot, SIM, "outcomes of retried commands are not loaded with a snapshot";
    RetryAppliedTwice, SIM, "a retried command is applied again";
    NoEpochFence, SIM, "commands of a deposed manager are applied";
    PoliciesNotCompared, RIGHTS, "a write is applied though the rights that it was admitted by have ended";
    PreconditionIgnored, ALL_STORES, "a write that expects an older revision is applied now and then";
    CompactionAtDifferentPoints, SIM, "replicas compact at different revisions";
    RevisionResetAfterRestore, SIM, "after a load the revision is that of the newest live entry";
    ResourceVersionSplicedWrong, ALL_STORES, "an object carries the revision before its own";
    EventLostAtResume, ALL_STORES, "a watch that resumes skips the first event";
    EventRepeatedAtResume, ALL_STORES, "a watch that resumes repeats the last event";
    EventsKeptAcrossSnapshot, MODEL, "the ring of events is kept when a snapshot is installed";
    DeletionLostInHistory, SIM, "events read from history leave deletions out";
    BookmarkAheadOfEvents, SIM, "progress is reported beyond events that were not sent yet";
    ExactReadOffByOne, SIM, "a read at an older revision undoes one event too few";
    NoChangeAsSeen, JEPSEN, "a patch that changes nothing is answered from the member's current state, however stale";
    RenewalForgotten, JEPSEN, "a lease that is renewed ends when it would have ended anyway";
    RequestIdForgotten, JEPSEN, "a write that a client retries with its request id is applied again";
    SecondAttemptHasNewId, JEPSEN, "the Rust library asks a second master with a new request id";
    FenceIgnored, JEPSEN, "a transaction whose comparison fails is done now and then";
    TransactionEndsEarly, LEDGER, "a watch reports progress within a transaction";
    TransactionAppliedTwice, LEDGER, "a transaction over objects and keys is committed without its request id";
    TransactionGuardIgnored, LEDGER, "a transaction over objects and keys is done although its lock is lost";
    MarkedObjectsPanic, JEPSEN, "a handler, a controller, a scheduler plugin, a view and a pod's worker panic on marked objects";
    LeaseEndedByNewLeader, REAL, "a new leader takes the time of leases that it did not count for over";
    UncommittedChangeAcknowledged, MEMBER_CHANGES, "a repeated change of a member is acknowledged by the uncommitted entry of its first attempt";
    DeadMemberCountsAsAlive, DAMAGE, "a new leader counts a member that has not answered it as alive";
    HistoryMissesWrite, HISTORY, "the history leaves out a creation now and then";
    HistoryKeepsNewVersion, HISTORY, "a change in the history keeps the version that it wrote, not the one that it replaced";
    UndoForgetsDependents, UNDO, "an undo restores a deleted owner without what the garbage collector took with it";
    BindingTwice, DEPLOYMENTS, "a pod that is bound is placed and bound again now and then";
    AssumedPodForgotten, DEPLOYMENTS, "the scheduler forgets what it has placed until it sees it bound";
    AdoptedPodCountedTwice, DEPLOYMENTS, "a pod that a ReplicaSet adopts counts as two";
    SurgeForgotten, DEPLOYMENTS, "pods of old versions leave no less room for new ones";
    LivingOwnerForgotten, DEPLOYMENTS, "what is owned is collected though an owner of it lives";
    OrdinalTwice, STATEFUL_SETS, "a StatefulSet's pod gets a name that does not hold its ordinal, now and then";
    VolumeBoundTwice, STATEFUL_SETS, "the scheduler forgets the volumes that it has chosen, and overwrites their claims";
    DeletedNodeReachable, DEAD_NODE, "a pod whose Node is deleted serves";
    FailoverBeforeFence, FAILOVER, "the leader replaces a pod when its agent should have stopped it, before the watchdog has";
    JobPodUncounted, JOBS, "a Job's pod loses its finalizer before it is counted, now and then";
    EvictionNotCharged, EVICTIONS, "an eviction checks its budget and takes nothing from it";
    QuotaChargedBlindly, QUOTAS, "a charge is added whether or not its quota still has room";
    SilentPeerAwaited, OUTAGES, "a starting member waits without a limit for a peer that is off";
    OutageCountsAgainstNodes, CRATE_TEST, "a node's grace period runs on while the masters have no quorum";
    BusyConnectionEvicted, CRATE_TEST, "a connection that is in use is closed with leaked ones";
    RestoreHidesGap, RESTORES, "a restore gives the nearest earlier state where it must refuse";
    RestoreOvershoots, RESTORES, "a restore to a time includes the later changes of its segment";
    DamagedBackupTrusted, CRATE_TEST, "pruning takes the newest backup for sound, although its check has failed";
    NewestBackupsPruned, CRATE_TEST, "pruning without a new backup keeps the oldest ones";
}
