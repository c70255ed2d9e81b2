//! What a migration finds before it changes anything.

use crate::transfer::counted;
use crate::verb::Failure;

#[derive(Default)]
pub struct Report {
    /// Each makes the migration impossible.
    pub obstacles: Vec<String>,
    /// Objects that `--skip-unsupported` leaves out.
    pub unsupported: Vec<String>,
    /// What the migration changes or cannot keep.
    pub notes: Vec<String>,
}

impl Report {
    /// Prints the report, and fails unless the migration may begin.
    pub fn conclude(&self, skips_unsupported: bool) -> Result<(), Failure> {
        for (label, lines) in [("note", &self.notes), ("unsupported", &self.unsupported), ("error", &self.obstacles)] {
            lines.iter().for_each(|line| println!("{label}: {line}"));
        }
        let problem = match (self.obstacles.first(), self.unsupported.len()) {
            (Some(obstacle), _) => obstacle.clone(),
            (None, count @ 1..) if !skips_unsupported => {
                format!("{} would not work; --skip-unsupported migrates the rest", counted(count as u64, "object"))
            }
            (None, _) => return Ok(()),
        };
        Err(Failure::new(format!("{problem}. Nothing was changed.")))
    }
}
