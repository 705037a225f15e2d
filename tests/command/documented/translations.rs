//! The Chinese pages have the same commands, sections and warnings as the English pages.

use super::links::without_blocks;
use super::{page_steps, read, section_pages};

/// The number of headings, warnings and table rows outside code blocks.
fn outline(page: &str, warning: &str) -> [usize; 3] {
    let text = without_blocks(page);
    let lines_starting = |start: char| text.lines().filter(|line| line.starts_with(start)).count();
    [lines_starting('#'), text.matches(warning).count(), lines_starting('|')]
}

#[test]
fn chinese_pages_match_the_english_pages() {
    let mut pages = section_pages(&["Get started", "How-to", "Troubleshooting"]);
    pages
        .extend(["iotdb.md", "tdengine.md", "kaiwudb.md", "backup-reference.md"].map(String::from));
    let mut pairs: Vec<(String, String)> =
        pages.iter().map(|name| (format!("docs/{name}"), format!("docs/zh/{name}"))).collect();
    pairs.push(("README.md".to_owned(), "README.zh-CN.md".to_owned()));
    let mut warnings = 0;
    for (english, name) in pairs {
        let (english, chinese) = (read(&english), read(&name));
        assert_eq!(page_steps(&chinese), page_steps(&english), "{name}: commands");
        let expected = outline(&english, "Warning:");
        assert_eq!(outline(&chinese, "警告："), expected, "{name}: headings, warnings, table rows");
        warnings += expected[1];
    }
    assert!(warnings >= 5, "{warnings} warnings");
}
