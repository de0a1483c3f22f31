//! Runs every command in the tutorials verbatim, page by page.

use e2e::harness::TestDir;
use e2e::playground::Playground;

use crate::common::browser::Browser;
use crate::common::docs::{Shell, shell_blocks};
use crate::common::local_dashboard::LocalDashboard;
use crate::common::{TIMEOUT, assert_contains_all, controllers, members_with, shared};
use crate::default_gate::wait_for_baseline;

/// The pages in reading order, and the image tag that every member runs after each.
const PAGES: [(&str, &str); 3] = [
    ("getting-started/first-rollout.md", "v2"),
    ("getting-started/first-analysis.md", "v2"),
    ("troubleshooting/incident-triage.md", "v2"),
];

#[test]
#[ignore = "make test-long"]
fn tutorial_commands_work_verbatim() {
    shared::TWO_WITH_PROMETHEUS.run(async |playground| {
        let dir = TestDir::new("tutorials").unwrap();
        let pages = e2e::repository().join("docs");
        for entry in std::fs::read_dir(pages.join("getting-started")).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            let is_listed = PAGES.iter().any(|(page, _)| page.ends_with(&name));
            assert!(is_listed || !name.starts_with("first-"), "add the tutorial {name} to PAGES");
        }
        let shell = Shell::new(dir.path(), &[playground.dir()]);
        let dashboard = LocalDashboard::open(&playground.plugin()).await;
        dashboard.get("/").await.unwrap().text().await.unwrap();
        wait_for_baseline(playground).await;
        let mut output = String::new();
        for (name, tag) in PAGES {
            let page = std::fs::read_to_string(pages.join(name)).unwrap();
            for commands in shell_blocks(&page) {
                output.push_str(&shell.run(commands).await);
            }
            if page.contains("images/run.png") {
                show_first_run(playground).await;
            }
            let image = format!("registry.example.com/checkout:{tag}");
            // A page takes long enough for the controller to close an idle connection.
            let response = tokio::time::timeout(TIMEOUT, dashboard.get("/")).await.expect("the dashboard hangs");
            response.unwrap().error_for_status().unwrap().text().await.unwrap();
            assert_eq!(members_with(playground, &image).await.len(), 2, "after {name}: {output}");
        }
        assert_contains_all(
            &output,
            &["success-rate", "exit code 1", "RolledBack", "Approval", "canary logs are clean"],
        );
        plugin_works_in_terminals_and_scripts(&shell).await;
    });
}

/// Opens the run that the first tutorial has a picture of.
async fn show_first_run(playground: &Playground) {
    let uid = playground.kubectl().ok(&["get", "csro", "checkout", "-o=jsonpath={.metadata.uid}"]).await.unwrap();
    let browser = Browser::open(playground.dir()).await;
    browser.page.goto(&format!("{}/#run={uid}/1", controllers::dashboard_url(playground))).await.unwrap();
    let script = "return document.getElementById('run-heading').textContent === 'checkout v2, run 1'
        && document.querySelector('#run[data-outcome=Succeeded] canvas') !== null;";
    browser.wait_until("the first run", script).await;
    browser.save_screenshot("run").await;
    browser.page.clone().close().await.unwrap();
}

async fn plugin_works_in_terminals_and_scripts(shell: &Shell) {
    // Each command watches the rollout until its first frame is printed. `script` provides a terminal.
    let first = |command: &str, last_line: &str| {
        format!("exec 3< <({command} 2>&1); sed '/{last_line}/q' <&3; kill $! 2>/dev/null || true")
    };
    let watch = "exec kubectl clusterrollout watch checkout";
    for command in [watch, "exec kubectl clusterrollout get --watch -l '!other'"] {
        assert_contains_all(&shell.run(&first(command, ", run ")).await, &["checkout v2 (", "): Succeeded"]);
    }
    let on_terminal = format!("exec script --quiet --flush --command 'stty cols 100 rows 30; {watch}' /dev/null");
    assert_contains_all(&shell.run(&first(&on_terminal, "─ 2 healthy")).await, &["\x1b[32m✔", "├─ ", "100%"]);
    assert_contains_all(&shell.run("kubectl clusterrollout explain checkout").await.to_lowercase(), &["trace"]);
    assert_eq!(shell.run("kubectl clusterrollout get -o name").await.lines().count(), 1);
    let complete = "kubectl clusterrollout completion > kubectl_complete-clusterrollout; chmod +x kubectl_complete-*
        PATH=$PWD:$PATH kubectl __complete clusterrollout watch ch";
    assert_contains_all(&shell.run(complete).await, &["checkout\n"]);
    let wait_after = |spec: &str| {
        format!(
            "kubectl patch csro checkout --type merge --patch '{{\"spec\": {spec}}}'
            kubectl clusterrollout wait checkout --timeout ${{TIME:-2m}} || echo \"exit code $?\""
        )
    };
    let invalid = r#"{"analysis": {"successRate": {"good": "{{nonsense}}", "total": "up"}}}"#;
    assert_contains_all(&shell.run(&wait_after(invalid)).await, &["nonsense", "exit code 1"]);
    let paused = r#"{"analysis": null, "paused": true, "workload": {"images": {"app": "later"}}}"#;
    assert_contains_all(&shell.run(&wait_after(paused)).await, &["(Paused)", "exit code 5"]);
}
