//! What a migration finds before it changes anything.

use crate::transfer::counted;
use crate::verb::Failure;

#[derive(Default)]
pub struct Report {
    /// Each makes the migration impossible.
    pub obstacles: Vec<String>,
    /// Objects that `--skip-unsupported` leaves out, each with the reason.
    pub unsupported: Vec<(String, String)>,
    /// What the migration changes or cannot keep.
    pub notes: Vec<String>,
}

impl Report {
    /// Lists an object as unsupported if there is a reason.
    pub fn leave_out(&mut self, subject: &str, reason: Option<String>) {
        self.unsupported.extend(reason.map(|reason| (subject.to_owned(), reason)));
    }

    /// Prints the report, and fails unless the migration may begin.
    pub fn conclude(&self, skips_unsupported: bool) -> Result<(), Failure> {
        self.notes.iter().for_each(|note| println!("note: {note}"));
        self.unsupported.iter().for_each(|(subject, reason)| println!("unsupported: {subject}: {reason}"));
        self.obstacles.iter().for_each(|obstacle| println!("error: {obstacle}"));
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
