//! `\e`: edits a statement or a file in the program that `VISUAL` or `EDITOR` names.

use std::path::Path;
use std::process::Command;

use crate::verb::Failure;

/// Returns the edited text.
pub fn edit_text(text: &str) -> Result<String, Failure> {
    let file = tempfile::Builder::new().prefix("cairn-").suffix(".sql").tempfile()?;
    std::fs::write(&file, format!("{}\n", text.trim()))?;
    edit_file(file.path())
}

/// Returns the file's text, or an empty one if the user left the editor without saving. So a statement is not run again
/// by accident.
pub fn edit_file(path: &Path) -> Result<String, Failure> {
    let named = ["VISUAL", "EDITOR"].iter().find_map(|name| std::env::var(name).ok().filter(|it| !it.is_empty()));
    let editor = named.as_deref().unwrap_or("vi");
    let version = || (std::fs::metadata(path).and_then(|it| it.modified()).ok(), std::fs::read(path).ok());
    let before = version();
    // The variable may hold arguments too. The path is passed as data.
    let status = Command::new("sh").arg("-c").arg(format!("{editor} \"$0\"")).arg(path).status()?;
    if !status.success() {
        return Err(Failure::new(format!("the editor `{editor}` failed ({status}); set EDITOR to choose another")));
    }
    let after = version();
    let bytes = if after == before { Vec::new() } else { after.1.unwrap_or_default() };
    Ok(String::from_utf8(bytes)?)
}
