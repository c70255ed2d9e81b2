//! The version of PostgreSQL that a session sees.

/// The setting `server_version`. It is fixed at login.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServerVersion {
    #[default]
    V15,
    V18,
}

impl ServerVersion {
    pub const ALL: [ServerVersion; 2] = [ServerVersion::V15, ServerVersion::V18];

    pub fn major(self) -> i64 {
        match self {
            ServerVersion::V15 => 15,
            ServerVersion::V18 => 18,
        }
    }

    /// The value of `server_version_num`.
    pub fn number(self) -> i64 {
        self.major() * 10_000
    }
}
