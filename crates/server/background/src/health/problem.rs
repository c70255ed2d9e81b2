//! What a health check reports.

/// Something that can fail without an error at any client. Each has a series of `cairn_health_problems`, and an alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    Disk,
    SlowNode,
    Replication,
    Backup,
    BackupAge,
    Clock,
    Feed,
    Slot,
    Subscription,
    View,
    Job,
    History,
    Prepared,
}

impl Check {
    pub const ALL: [Check; 13] = {
        use Check::*;
        [Disk, SlowNode, Replication, Backup, BackupAge, Clock, Feed, Slot, Subscription, View, Job, History, Prepared]
    };

    pub fn name(self) -> &'static str {
        match self {
            Check::Disk => "disk",
            Check::SlowNode => "slow_node",
            Check::Replication => "replication",
            Check::Backup => "backup",
            Check::BackupAge => "backup_age",
            Check::Clock => "clock",
            Check::Feed => "feed",
            Check::Slot => "slot",
            Check::Subscription => "subscription",
            Check::View => "view",
            Check::Job => "job",
            Check::History => "history",
            Check::Prepared => "prepared",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    pub check: Check,
    /// Identifies the problem within its check for as long as it lasts, while the figures in `text` change. It is not shown.
    pub subject: String,
    /// A sentence. It has no error message or URL, because roles that may not read those see it.
    pub text: String,
}
