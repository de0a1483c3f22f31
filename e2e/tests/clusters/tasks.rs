//! The pages in `docs/tasks`: each command is run as it is printed, one page after the other.

use std::path::Path;

use e2e::harness::TestFolder;
use e2e::playground::Options;

use crate::common::pages::{Shell, blocks};
use crate::common::{assert_says, down, members_with, up};

/// The pages in the order in which they are read, and the tag that every member runs after each.
const PAGES: [(&str, &str); 4] =
    [("first-rollout", "v2"), ("first-gate", "v2"), ("when-it-holds", "v4"), ("a-bad-night", "v2")];

#[tokio::test(flavor = "multi_thread")]
async fn each_command_of_the_pages_about_tasks_works_as_it_is_printed() {
    let folder = TestFolder::new("tasks").unwrap();
    let playground = up(Options::new(folder.path(), 2, 1).with_prometheus()).await;
    let pages = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/tasks");
    assert_eq!(std::fs::read_dir(&pages).unwrap().count(), PAGES.len());
    let shell = Shell::new(folder.path(), &[playground.dir()]);
    let mut said = String::new();
    for (name, tag) in PAGES {
        let page = std::fs::read_to_string(pages.join(format!("{name}.md"))).unwrap();
        for commands in blocks(&page) {
            said.push_str(&shell.run(commands).await);
        }
        let image = format!("registry.example.com/checkout:{tag}");
        assert_eq!(members_with(&playground, &image).await.len(), 2, "after {name}: {said}");
    }
    assert_says(&said, &["success-rate", "taken back", "RolledBack", "Approval", "looked at the canary"]);
    down(playground).await;
}
