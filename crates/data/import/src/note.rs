//! What an import tells its user. A note either informs, or reports a loss. A loss is an error unless `--accept` names it.

use crate::Error;

/// A way in which the table would differ from the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    /// A number or a time has more digits than are kept.
    Rounding,
    /// A column drops a part of a value, such as its time or its zone.
    Truncation,
    /// The stored result of a formula may be a placeholder.
    StaleFormulas,
    /// The formats of a sheet give the numbers of one column different units.
    MixedUnits,
    /// Parquet files with different columns become one table.
    MixedFiles,
    /// The folders of Parquet files are named after values, but not after their column.
    FolderNames,
    /// A generated column gets other values, or none.
    GeneratedColumns,
    /// A constraint, default, trigger or event of a dump is left out, which no later statement would reveal.
    MissingRules,
}

impl Loss {
    pub const ALL: [Loss; 8] = [
        Loss::Rounding,
        Loss::Truncation,
        Loss::StaleFormulas,
        Loss::MixedUnits,
        Loss::MixedFiles,
        Loss::FolderNames,
        Loss::GeneratedColumns,
        Loss::MissingRules,
    ];

    /// The value of `--accept`.
    pub fn name(self) -> &'static str {
        match self {
            Loss::Rounding => "rounding",
            Loss::Truncation => "truncation",
            Loss::StaleFormulas => "stale-formulas",
            Loss::MixedUnits => "mixed-units",
            Loss::MixedFiles => "mixed-files",
            Loss::FolderNames => "folder-names",
            Loss::GeneratedColumns => "generated-columns",
            Loss::MissingRules => "missing-rules",
        }
    }

    /// The problem of a bad row, unless the loss is accepted.
    pub(crate) fn problem(self, accepted: &[Loss], what: impl FnOnce() -> String) -> Option<String> {
        (!accepted.contains(&self)).then(|| format!("{} (allow that with --accept {})", what(), self.name()))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    pub text: String,
    /// `None` if the note only informs.
    pub loss: Option<Loss>,
}

impl Note {
    pub fn info(text: String) -> Note {
        Note { text, loss: None }
    }

    pub fn loss(loss: Loss, text: String) -> Note {
        Note { text, loss: Some(loss) }
    }

    /// The texts of the notes. Fails with all losses that are not `accepted`, so that one more run can accept them all.
    pub fn review(notes: &[Note], accepted: &[Loss]) -> Result<Vec<String>, Error> {
        let refused = notes.iter().filter_map(|note| Some((note.loss?, note.text.as_str())));
        let (mut losses, texts): (Vec<Loss>, Vec<&str>) = refused.filter(|(it, _)| !accepted.contains(it)).unzip();
        if losses.is_empty() {
            return Ok(notes.iter().map(|note| note.text.clone()).collect());
        }
        losses.sort();
        losses.dedup();
        let names: Vec<&str> = losses.into_iter().map(Loss::name).collect();
        Err(Error::Unreadable(format!("{}; allow that with --accept {}", texts.join("; "), names.join(","))))
    }
}
