//! The README's first screen shows a stack, the real plan of its scale-out, and two commands.

use super::{folder, is_matching_output, printed, read};

/// The lines of the first code block in this language.
fn block<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let lines = page.lines().skip_while(|line| line.strip_prefix("```") != Some(language));
    lines.skip(1).take_while(|line| *line != "```").collect()
}

#[test]
fn the_readme_shows_a_stack_and_the_plan_of_its_scale_out() {
    let readme = read("README.md");
    let stack = block(&readme, "toml");
    let (site, after) = (folder(), stack.join("\n"));
    let file = site.path().join("plant.toml");
    std::fs::write(&file, after.replace("4 # was 3", "3")).unwrap();
    printed(site.path(), "tsinfra apply plant.toml --sandbox --auto-approve");
    printed(site.path(), "tsinfra load plant.toml --sandbox --databases 1 --groups 6");
    std::fs::write(&file, after).unwrap();
    let plan = printed(site.path(), "tsinfra plan plant.toml --sandbox");
    for name in ["README.md", "README.zh-CN.md"] {
        let page = read(name);
        assert_eq!(block(&page, "toml"), stack, "{name}");
        let shown = block(&page, "text");
        assert!(shown.len() > 5, "{name}");
        assert!(
            is_matching_output(&shown, &plan.trim_end().lines().collect::<Vec<&str>>()),
            "{name}:\n{plan}"
        );
        let commands = ["cargo run -- apply stacks/quickstart.toml --auto-approve", "cargo test"];
        assert_eq!(block(&page, "sh"), commands, "{name}");
    }
}
