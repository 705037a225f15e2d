//! What documents say is held by a test is, where they say it is.

use super::*;

/// The names of tests that a page gives between backticks: sentences of several words.
fn named(page: &str) -> BTreeSet<String> {
    let text = text(&root().join(page));
    let quoted = text.split('`').skip(1).step_by(2).map(str::to_owned);
    quoted.filter(|it| it.matches('_').count() > 2 && !it.contains(['/', ' ', '.'])).collect()
}

/// Every Rust file, as the path of its module.
fn modules() -> Vec<(String, String)> {
    let folders = SOURCES.into_iter().chain(["tests", "db-engine/tests"]);
    let files = folders.flat_map(|folder| rust_files(&root().join(folder)));
    let module = |path: &PathBuf| path.with_extension("").display().to_string().replace('/', "::");
    files.map(|path| (module(&path), text(&path))).collect()
}

#[test]
fn tests_that_documents_name_are_there() {
    let modules = modules();
    for (page, least) in [("docs/tests.md", 80), ("docs/tdengine.md", 15)] {
        let named = named(page);
        assert!(named.len() > least, "{page}: {named:?}");
        let is_there = |test: &&String| {
            let (module, name) = test.rsplit_once("::").unwrap_or(("", test));
            let module = module.strip_suffix("tests").unwrap_or(module).trim_end_matches(':');
            let mut places = modules.iter().filter(|(place, _)| place.ends_with(module));
            places.any(|(_, text)| text.contains(&format!("fn {name}(")))
        };
        let missing: Vec<&String> = named.iter().filter(|test| !is_there(test)).collect();
        assert_eq!(missing, Vec::<&String>::new(), "{page}");
    }
}
