//! The data files of a folder.

use std::path::{Path, PathBuf};

use crate::Error;

/// Also ends a cycle of symbolic links.
const DEPTH_MAX: usize = 32;

/// The logs of table formats whose folders keep files with deleted rows.
const TABLE_LOGS: [(&str, &str); 2] = [("_delta_log", "Delta Lake"), (".hoodie", "Hudi")];

/// The files below a folder, in the order of their names. Any other path is its own only file.
pub(crate) fn files(path: &Path) -> Result<Vec<PathBuf>, Error> {
    let (mut files, mut pending) = (Vec::new(), vec![(path.to_owned(), 0)]);
    while let Some((path, depth)) = pending.pop() {
        if !path.is_dir() {
            files.push(path);
            continue;
        }
        if depth == DEPTH_MAX {
            return Err(Error::Unreadable(format!("its folders have more than {DEPTH_MAX} levels")));
        }
        for entry in std::fs::read_dir(&path)? {
            let name = entry?.file_name();
            if !is_auxiliary(&name.to_string_lossy())? {
                pending.push((path.join(name), depth + 1));
            }
        }
    }
    files.sort();
    Ok(files)
}

/// True for the name of a file or folder without data, such as `_SUCCESS`, `.part-0.crc`, `__MACOSX` or `README.md`.
pub(crate) fn is_auxiliary(name: &str) -> Result<bool, Error> {
    if let Some((_, format)) = TABLE_LOGS.iter().find(|(log, _)| *log == name) {
        let advice = "whose files include deleted rows; export it as plain Parquet";
        return Err(Error::Unreadable(format!("it holds a table of {format}, {advice}")));
    }
    let lower = name.to_ascii_lowercase();
    let is_manual = matches!(lower.trim_end_matches(".md").trim_end_matches(".txt"), "readme" | "license");
    Ok(is_manual || name.starts_with('.') || name.starts_with('_') && !name.contains(['=', '.']))
}
