//! The manual stays short: each of its parts has a budget of words, counted as by `wc -w`.

use std::path::{Path, PathBuf};

use architecture::workspace_root;

/// The name of each part, its budget, and its files and folders. A page belongs to the first part that names it.
const PARTS: &[(&str, usize, &[&str])] = &[
    ("the top pages", 2_000, &["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "docs/README.md"]),
    ("the guide", 13_000, &[GUIDE]),
    ("the pages on operations", 10_000, &["docs/operations", "deploy"]),
    ("the generated reference", 15_000, GENERATED),
    ("the written reference", 5_000, &["docs/reference"]),
    ("the decisions", 10_000, &["docs/internals/decisions"]),
    ("the pages on internals", 18_000, &["docs/internals"]),
];

const GENERATED: &[&str] = &[
    "docs/reference/builtins.md",
    "docs/reference/cli.md",
    "docs/reference/metrics.md",
    "docs/reference/settings.md",
    "docs/reference/system-views.md",
];

const GUIDE: &str = "docs/guide";
const GUIDE_PAGE_BUDGET: usize = 900;

const ADVICE: &str = "Keep what an ordinary user meets, and state each fact on one page only. Move a rare case to a commented \
    test, an error's hint or a module's header, and leave history to the commits. Leave things out instead of compressing \
    sentences, and shorten the help texts behind a generated page.";

/// A budget with a tenth of headroom for new features.
fn limit(budget: usize) -> usize {
    budget + budget / 10
}

fn markdown_files(path: &Path) -> Vec<PathBuf> {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| markdown_files(&entry.unwrap().path())).collect(),
        Err(_) if path.extension().is_some_and(|extension| extension == "md") => vec![path.to_owned()],
        Err(_) => Vec::new(),
    }
}

/// The words and the path of each page of the manual, the longest first.
fn pages() -> Vec<(usize, PathBuf)> {
    let root = workspace_root();
    let (_, _, top_pages) = PARTS[0];
    let files = top_pages.iter().chain(&["docs", "deploy"]).flat_map(|path| markdown_files(&root.join(path)));
    let count = |file: PathBuf| {
        let words = std::fs::read_to_string(&file).unwrap().split_whitespace().count();
        (words, file.strip_prefix(&root).unwrap().to_owned())
    };
    let mut pages: Vec<_> = files.map(count).collect();
    pages.sort_by(|left, right| right.cmp(left));
    pages.dedup();
    pages
}

#[test]
fn each_part_of_the_manual_keeps_its_budget() {
    let (mut remaining, mut findings) = (pages(), Vec::new());
    for &(name, budget, paths) in PARTS {
        let is_in_part = |(_, page): &mut (usize, PathBuf)| paths.iter().any(|path| page.starts_with(path));
        let part: Vec<_> = remaining.extract_if(.., is_in_part).collect();
        let (words, limit) = (part.iter().map(|(words, _)| words).sum::<usize>(), limit(budget));
        assert!(words > 0, "there is no page of {name} in {paths:?}");
        if words > limit {
            let longest = &part[..part.len().min(3)];
            findings.push(format!("shorten {name} from {words} words to at most {limit}; the longest are {longest:?}"));
        }
    }
    assert!(remaining.is_empty(), "move these pages into one of the parts of the manual: {remaining:?}");
    assert!(findings.is_empty(), "{}\n{ADVICE}", findings.join("\n"));
}

#[test]
fn pages_of_the_guide_stay_short() {
    let limit = limit(GUIDE_PAGE_BUDGET);
    let long: Vec<_> = pages().into_iter().filter(|(words, page)| page.starts_with(GUIDE) && *words > limit).collect();
    assert!(long.is_empty(), "shorten these pages to at most {limit} words: {long:?}\n{ADVICE}");
}
