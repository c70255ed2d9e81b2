//! Cairn's own statements for backups, restores, change feeds and jobs.

use super::{Expr, Name, ObjectName, RoleName, Setting, SourceExpr, Target};

/// Any string literal in these statements may be a secret.
#[derive(Clone, Debug)]
pub enum JobStatement {
    /// `BACKUP TO 'url' [AS OF SYSTEM TIME …] [WITH (…)]`
    Backup {
        url: String,
        system_time: Option<SourceExpr>,
        options: Vec<Setting>,
    },
    /// `RESTORE [scope] FROM 'url' [AS OF SYSTEM TIME …] [WITH (…)]`
    Restore {
        scope: RestoreScope,
        url: String,
        system_time: Option<SourceExpr>,
        options: Vec<Setting>,
    },
    /// `LIST BACKUPS IN 'url' [WITH (…)]`, or the same with VERIFY.
    ListBackups {
        url: String,
        verify: bool,
        options: Vec<Setting>,
    },
    /// `BACKUP PROTOCOL $1 [AS OF SYSTEM TIME …]`: one step of a client that keeps the files on its own machine.
    BackupProtocol {
        system_time: Option<SourceExpr>,
    },
    CreateChangefeed(Box<CreateChangefeed>),
    AlterChangefeed(Box<AlterChangefeed>),
    /// `PAUSE JOB id`, `RESUME JOB id` or `CANCEL JOB id`
    Control {
        action: JobAction,
        job: i64,
    },
}

/// `CREATE CHANGEFEED [FOR TABLE name, …] INTO 'url' [AS OF SYSTEM TIME …] [WITH (…)] [AS SELECT … FROM name [WHERE …]]`
#[derive(Clone, Debug)]
pub struct CreateChangefeed {
    pub sources: Vec<ChangefeedSource>,
    pub url: String,
    pub system_time: Option<SourceExpr>,
    pub options: Vec<Setting>,
}

/// `ALTER CHANGEFEED job [OWNER TO role] [INTO 'url'] [SET (…)] [RESET (…)] [AS SELECT … FROM name [WHERE …]]`
#[derive(Clone, Debug)]
pub struct AlterChangefeed {
    pub job: i64,
    pub owner: Option<RoleName>,
    pub url: Option<String>,
    pub set: Vec<Setting>,
    pub reset: Vec<Setting>,
    pub query: Option<ChangefeedSource>,
}

#[derive(Clone, Debug)]
pub struct ChangefeedSource {
    pub table: ObjectName,
    /// The select list, which is empty after FOR TABLE.
    pub targets: Vec<Target>,
    pub filter: Option<Expr>,
}

#[derive(Clone, Debug)]
pub enum RestoreScope {
    Cluster,
    /// `DATABASE name [AS new_name]`
    Database {
        name: Name,
        new_name: Option<Name>,
    },
    /// `TABLE name [AS new_name]`
    Table {
        name: ObjectName,
        new_name: Option<ObjectName>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobAction {
    Pause,
    Resume,
    Cancel,
}
