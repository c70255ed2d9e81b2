//! What a migration finds before it changes anything.

use super::difference::Difference;
use super::locale;
use crate::transfer::counted;
use crate::verb::Failure;

#[derive(Default)]
pub struct Report {
    /// Each makes the migration impossible.
    pub obstacles: Vec<String>,
    /// Objects that `--skip-unsupported` leaves out, each with the reason.
    pub unsupported: Vec<(String, String)>,
    /// The properties that cannot be copied. Each must be named by `--accept`.
    pub differences: Vec<Difference>,
    /// What the migration changes.
    pub notes: Vec<String>,
}

impl Report {
    /// Lists an object as unsupported if there is a reason.
    pub fn leave_out(&mut self, subject: &str, reason: Option<String>) {
        self.unsupported.extend(reason.map(|reason| (subject.to_owned(), reason)));
    }

    /// Prints the report, and fails unless the migration may begin.
    pub fn conclude(&self, skips_unsupported: bool, accepted: &[String]) -> Result<(), Failure> {
        let differences: Vec<_> = self.differences.iter().filter(|it| !accepted.contains(&it.subject)).collect();
        let unsupported =
            self.unsupported.iter().filter(|(it, _)| !skips_unsupported && !accepted.contains(it)).count();
        self.notes.iter().for_each(|note| println!("note: {note}"));
        self.unsupported.iter().for_each(|(subject, reason)| println!("unsupported: {subject}: {reason}"));
        differences.iter().for_each(|difference| println!("differs: {difference}"));
        self.obstacles.iter().for_each(|obstacle| println!("error: {obstacle}"));
        let problem = match (self.obstacles.first(), unsupported, differences.first()) {
            (Some(obstacle), ..) => obstacle.clone(),
            (None, 1.., _) => {
                format!(
                    "{} would not work; --skip-unsupported migrates the rest",
                    counted(unsupported as u64, "object")
                )
            }
            (None, 0, Some(Difference { subject, .. })) => {
                let remedy = match subject.as_str() {
                    locale::COLLATION => "Name a database that does not exist yet",
                    _ => "Remove the cause",
                };
                format!("{subject} would differ in Cairn. {remedy}, or name each difference with --accept")
            }
            (None, 0, None) => return Ok(()),
        };
        Err(Failure::new(format!("{problem}. Nothing was changed.")))
    }
}
