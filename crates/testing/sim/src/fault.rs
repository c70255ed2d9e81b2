//! The kinds of faults, which the nemesis injects and the workloads take into account.

/// One kind of fault. Each can be switched off alone, to find out which one a failure needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Power failure of one node.
    Crash,
    /// All nodes crash at once.
    CrashAll,
    Pause,
    /// Partitions one node from all others.
    Isolate,
    /// Moves all leaders to one node, and then partitions it from all others.
    IsolateLeader,
    /// Cuts one direction of one link.
    CutOneWay,
    /// Messages are lost, duplicated, replayed and delayed.
    BadNetwork,
    SlowDisk,
    /// Syncs stall for so long that requests time out.
    StalledDisk,
    /// The engine postpones writes for seconds.
    WriteStall,
    /// An fsync fails: the process must stop.
    FailedSync,
    FullDisk,
    /// One wall clock steps forward or back by minutes.
    ClockStep,
    /// All wall clocks step forward by up to days, in some cases while all nodes are off.
    AllClocksStep,
    MoveLeader,
    /// Moves a replica to a node that has none of that range. It needs more than three nodes.
    MoveReplica,
    /// Splits one or more ranges.
    Split,
    /// Merges two adjacent ranges.
    Merge,
    /// Splits off spans between which other keys remain.
    SplitOff,
    /// Moves spans to another range while clients use both.
    MoveSpans,
    /// Crashes, pauses or isolates a node just as it reaches an [`env::moment!`].
    Ambush,
    /// Nodes lose power and restart at once, one after the other, while messages are delayed and replayed.
    ElectionStorm,
    /// A leader does not learn that another one was elected, and keeps getting requests.
    DeafLeader,
    /// A node loses power, and restarts partitioned from all others.
    LonelyReboot,
    /// A voter loses power right after its vote. After its restart it first hears from another candidate.
    ForgottenVote,
    /// A process is starved of processor time.
    Starve,
    /// Some tasks of a process compute for up to seconds, while the others keep running.
    LongSteps,
    /// One node or all lose power, and come back at new addresses.
    NewAddress,
    /// A disk is nearly full for a while.
    LowDisk,
    /// A graceful stop, which transfers the leaders, followed by a start.
    Restart,
    Drain,
    /// Decommissions a node. It needs more than three nodes.
    Decommission,
    /// Starts a new node. It is not in [`Fault::ALL`], but often replaces the chosen fault while a seat is vacant.
    Join,
    /// A node loses its disk and joins as a new one, and its old id is decommissioned.
    LostDisk,
    /// A read finds a bad checksum.
    BadBlock,
    /// One replica gets a row that the others do not have.
    StrayRow,
}

impl Fault {
    /// True if the fault makes sense in a cluster of one node.
    pub(crate) fn fits_one_node(self) -> bool {
        use Fault::*;
        let is_of_the_disk = matches!(self, SlowDisk | StalledDisk | WriteStall | FailedSync | FullDisk | LowDisk);
        is_of_the_disk
            || matches!(
                self,
                Crash
                    | CrashAll
                    | Pause
                    | ClockStep
                    | AllClocksStep
                    | Split
                    | Merge
                    | SplitOff
                    | MoveSpans
                    | Ambush
                    | Starve
                    | LongSteps
                    | Restart
            )
    }

    /// The list from which the next fault is chosen at random. A repeated entry is more likely.
    pub const ALL: [Fault; 45] = [
        Fault::Crash,
        Fault::CrashAll,
        Fault::Pause,
        Fault::Isolate,
        Fault::IsolateLeader,
        Fault::CutOneWay,
        Fault::BadNetwork,
        Fault::SlowDisk,
        Fault::StalledDisk,
        Fault::WriteStall,
        Fault::FailedSync,
        Fault::FullDisk,
        Fault::ClockStep,
        Fault::AllClocksStep,
        Fault::AllClocksStep,
        Fault::MoveLeader,
        Fault::Split,
        Fault::Split,
        Fault::Merge,
        Fault::Merge,
        Fault::SplitOff,
        Fault::SplitOff,
        Fault::MoveSpans,
        Fault::MoveSpans,
        // Repeated, because it finds the most bugs.
        Fault::Ambush,
        Fault::Ambush,
        Fault::Ambush,
        Fault::Ambush,
        Fault::ElectionStorm,
        Fault::ElectionStorm,
        Fault::DeafLeader,
        Fault::DeafLeader,
        Fault::LonelyReboot,
        Fault::LonelyReboot,
        Fault::ForgottenVote,
        Fault::ForgottenVote,
        Fault::Starve,
        Fault::LongSteps,
        Fault::NewAddress,
        Fault::LowDisk,
        Fault::Restart,
        Fault::Drain,
        Fault::LostDisk,
        Fault::BadBlock,
        Fault::StrayRow,
    ];
}
