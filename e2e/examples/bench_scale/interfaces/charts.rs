//! The commands whose time depends on the size of a Helm chart.

use anyhow::Result;
use crds::Phase;
use serde_json::Value;

use super::commands::{self, DIFFERENT};
use super::hub::{Hub, rollout_members};
use super::timings::{Sample, Scope, Timings};

/// Command lines and their exit codes.
pub const COMMANDS: [(&str, i32); 4] = [
    ("render {chart}", 0),
    ("plan -f {rendered}", 0),
    ("plan -f {rendered} --diff", 0),
    ("diff -f {rendered} --plain-http", DIFFERENT),
];

/// `ConfigMap`s of about 1 kB, each of which changes with the version.
const TEMPLATE: &str = r#"{{- range $index := until (int .Values.objects) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $.Release.Name }}-{{ $index }}
data:
  version: {{ $.Values.version }}
  {{- range $key := until 20 }}
  setting-{{ $key }}: "{{ printf "%020d-%020d" $index $key }}"
  {{- end }}
{{- end }}
"#;

/// Rolls out a chart, and times the commands on its next version. Charts of all sizes are published as artifacts.
pub async fn time(hub: &Hub, objects: usize) -> Result<Timings> {
    let (fleet, name) = (&hub.fleet, format!("chart-{objects}"));
    let dir = fleet.playground.dir().join(&name);
    std::fs::create_dir_all(dir.join("templates"))?;
    std::fs::write(dir.join("Chart.yaml"), format!("{{apiVersion: v2, name: {name}, version: 1.0.0}}"))?;
    std::fs::write(dir.join("templates/settings.yaml"), TEMPLATE)?;
    let chart = format!(
        "{name} --chart={} -n shop --clusters={} --no-analysis --push={}/{name} --plain-http",
        dir.display(),
        rollout_members().join(","),
        fleet.playground.registry().url()
    );
    let render = async |version: &str| {
        std::fs::write(dir.join("values.yaml"), format!("{{objects: {objects}, version: {version}}}"))?;
        let text = fleet.playground.plugin().ok(&format!("render {chart}").split(' ').collect::<Vec<_>>()).await?;
        let mut rollout: Value = crds::yaml::from_str(&text)?;
        // The default strategy would take a minute for the first version.
        rollout["spec"]["rolloutStrategy"] = fleet.strategy(0);
        anyhow::Ok(rollout.to_string())
    };
    fleet.playground.kubectl().ok_with_input(&["apply", "-f", "-"], &render("v1").await?).await?;
    fleet.supervise(fleet.wait_for_phase(&name, Phase::Succeeded)).await?;
    let file = dir.with_extension("json");
    std::fs::write(&file, render("v2").await?)?;
    fleet.settle().await;

    let mut timings = Timings::default();
    for _ in 0..fleet.arguments.samples {
        for (line, code) in COMMANDS {
            let expanded = line.replace("{chart}", &chart).replace("{rendered}", &file.to_string_lossy());
            let result = commands::run(hub, &expanded, code).await;
            timings.record(line, Scope::Other, result.map(|sample| Sample { size: objects, ..sample }));
        }
    }
    Ok(timings)
}
