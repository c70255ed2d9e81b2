//! The kinds of faults, which the nemesis injects and the workloads take into account.

/// One kind of fault. Each can be switched off alone, to find out which one a failure needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Power failure of one node.
    Crash,
    /// All nodes crash at once.
    CrashAll,
    Pause,
    /// One node against the others.
    Isolate,
    /// One node that leads everything against the others.
    IsolateLeader,
    /// One direction of one link.
    CutOneWay,
    /// Loss, duplication, replay and long delays.
    BadNetwork,
    SlowDisk,
    /// Syncs that take longer than anybody waits.
    StalledDisk,
    /// An fsync fails: the process must stop.
    FailedSync,
    FullDisk,
    ClockStep,
    MoveLeader,
    /// To a node that has none of the range; only where there are more than three.
    MoveReplica,
    /// One range or several.
    Split,
    /// A range subsumes its right neighbour.
    Merge,
    /// Power failure, pause or isolation of a node at the instant at which it is in the middle of something.
    Ambush,
    /// Nodes lose power and come back at once, one after the other, while messages are late and old ones arrive.
    ElectionStorm,
    /// A leader does not hear that others have elected another one, and is asked all the same.
    DeafLeader,
    /// Power failure of a node that comes back cut off from the others.
    LonelyReboot,
    /// A voter loses power right after its vote, and the first it hears of then is another candidate.
    ForgottenVote,
    /// A process gets a processor now and then only.
    Starve,
    /// Some tasks of a process compute for up to seconds, while the others go on.
    LongSteps,
    /// One node or all lose power, and come back at new addresses.
    NewAddress,
    /// A disk is nearly full for a while.
    LowDisk,
    /// SIGTERM, which hands leaders over, and a start.
    Restart,
    Drain,
    /// Only where there are more than three.
    Decommission,
    /// A node more; not drawn, but due as long as a seat is vacant.
    Join,
    /// A node comes back empty, as a new one, and the old one is decommissioned.
    LostDisk,
    /// A read meets a bad checksum.
    BadBlock,
    /// One replica gets a row that the others do not have.
    StrayRow,
}

impl Fault {
    /// True if the fault makes sense in a cluster of one node.
    pub(crate) fn fits_one_node(self) -> bool {
        use Fault::*;
        let is_of_the_disk = matches!(self, SlowDisk | StalledDisk | FailedSync | FullDisk | LowDisk);
        is_of_the_disk
            || matches!(
                self,
                Crash | CrashAll | Pause | ClockStep | Split | Merge | Ambush | Starve | LongSteps | Restart
            )
    }

    /// From which the next one is drawn.
    pub const ALL: [Fault; 38] = [
        Fault::Crash,
        Fault::CrashAll,
        Fault::Pause,
        Fault::Isolate,
        Fault::IsolateLeader,
        Fault::CutOneWay,
        Fault::BadNetwork,
        Fault::SlowDisk,
        Fault::StalledDisk,
        Fault::FailedSync,
        Fault::FullDisk,
        Fault::ClockStep,
        Fault::MoveLeader,
        Fault::Split,
        Fault::Split,
        Fault::Merge,
        Fault::Merge,
        // More than once: it is what finds most.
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
