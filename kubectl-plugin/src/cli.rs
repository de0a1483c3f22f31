//! The list of commands. The arguments and the help text of each are in its module in [`crate::commands`].

use clap::{Parser, Subcommand};

use crate::arguments::Connection;
use crate::commands::{
    action, adopt, bulk, can_i, changes, check, complete, cordon, dashboard, diff, enroll, explain, freeze, get,
    hand_over, history, permissions, plan, rebind, render, report, set_image, version, wait, watch,
};
use crate::namespaces::Namespaces;

/// Manage progressive rollouts across a fleet of Kubernetes clusters
#[derive(Debug, Parser)]
#[command(name = "kubectl-clusterrollout", bin_name = "kubectl clusterrollout", version)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub connection: Connection,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Adopt(Box<adopt::AdoptArguments>),
    Get(get::GetArguments),
    Watch(watch::WatchArguments),
    Wait(wait::WaitArguments),
    Render(Box<render::RenderArguments>),
    Replay(Box<crate::commands::replay::ReplayArguments>),
    Plan(plan::PlanArguments),
    Diff(diff::DiffArguments),
    /// Set the images of a rollout (set image)
    #[command(subcommand)]
    Set(set_image::SetCommand),
    Check(check::CheckArguments),
    Version(version::VersionArguments),
    Explain(explain::ExplainArguments),
    History(history::HistoryArguments),
    Changes(changes::ChangesArguments),
    Report(report::ReportArguments),
    Undo(history::UndoArguments),
    CanI(can_i::CanIArguments),
    Cordon(cordon::CordonArguments),
    Uncordon(cordon::UncordonArguments),
    Rebind(rebind::RebindArguments),
    HandOver(hand_over::HandOverArguments),
    Permissions(permissions::PermissionsArguments),
    Enroll(enroll::EnrollArguments),
    Dashboard(dashboard::DashboardArguments),
    Approve(bulk::ApproveArguments),
    Abort(bulk::AbortArguments),
    Rollback(bulk::RollbackArguments),
    Expedite(bulk::ExpediteArguments),
    Retry(bulk::RetryArguments),
    Freeze(freeze::FreezeArguments),
    Unfreeze(freeze::UnfreezeArguments),
    Pause(bulk::PauseArguments),
    AcceptHub(action::AcceptHubArguments),
    /// Output the shell completion script for kubectl.
    ///
    /// To complete the kubectl-clusterrollout binary itself, run: source <(COMPLETE=bash kubectl-clusterrollout). Also
    /// supported: zsh, fish, elvish, powershell.
    Completion,
    Complete(complete::CompleteArguments),
    Resume(bulk::ResumeArguments),
}

impl Command {
    /// Returns the name that a command about one rollout has been given, with its `--namespace`.
    pub(crate) fn named_rollout(&self) -> Option<(&str, &Namespaces)> {
        match self {
            Self::Explain(explain) => Some((&explain.name, &explain.namespaces)),
            Self::History(history) => Some((&history.name, &history.namespaces)),
            Self::Undo(undo) => Some((&undo.name, &undo.namespaces)),
            Self::Set(set_image::SetCommand::Image(image)) => Some((&image.name, &image.namespaces)),
            Self::Wait(wait) => Some((wait.name.as_ref()?, &wait.namespaces)),
            Self::Plan(plan) => Some((plan.name.as_ref()?, &plan.namespaces)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::get::{GetArguments, ListFormat};

    fn parse(line: &str) -> Result<Arguments, clap::Error> {
        Arguments::try_parse_from(line.split_whitespace())
    }

    #[test]
    fn command_definition_is_valid() {
        <Arguments as clap::CommandFactory>::command().debug_assert();
    }

    #[test]
    fn selection_is_never_all_rollouts_by_accident() {
        let is_valid = |line: &str| parse(&format!("kubectl-clusterrollout {line}")).is_ok();
        for line in ["pause a b", "pause --all", "resume -l a=b", "abort a b -y --reason r"] {
            assert!(is_valid(line), "{line}");
        }
        for line in ["pause", "pause -y", "pause --selector=", "pause a --all", "pause a -l b", "resume --all"] {
            assert!(!is_valid(line), "{line}");
        }
    }

    #[test]
    fn actions_share_one_selection_and_get_follows_kubectl() {
        let is_valid = |line: &str| parse(&format!("cr {line}")).is_ok();
        for verb in ["approve", "expedite", "resume", "retry", "abort", "rollback"] {
            let accepts = |selection: &str| is_valid(&format!("{verb} --reason r {selection}"));
            assert!(accepts("a b") && accepts("-l a=b -n shop,pay -y"), "{verb}");
            assert!(!accepts("-y") && !accepts("a -l a=b") && !accepts("-n shop"), "{verb}");
        }
        for line in ["rollback --image a --reason r", "rollback --image a -l b --reason r", "list -A", "get a --watch"]
        {
            assert!(is_valid(line), "{line}");
        }
        assert!(!is_valid("pause --all -l a"));
    }

    #[test]
    fn namespace_is_accepted_only_where_it_filters() {
        let parse_with_namespace = |line: &str| parse(&format!("cr {line} -n shop"));
        for line in ["explain a", "history a", "undo a", "set image a b=c", "wait a", "plan a"] {
            assert_eq!(parse_with_namespace(line).unwrap().command.named_rollout().unwrap().0, "a");
        }
        for line in ["get", "get -w", "watch", "pause --all", "rollback --image a --reason r"] {
            assert!(parse_with_namespace(line).is_ok(), "{line}");
        }
        for line in ["unfreeze --all", "wait -f a", "plan -k a", "diff -f a", "changes --cluster a", "check", "get -A"]
        {
            assert!(parse(&format!("cr {line}")).is_ok() && parse_with_namespace(line).is_err(), "{line}");
        }
    }

    #[test]
    fn rule_44_disruptive_actions_require_a_reason() {
        for verb in ["abort", "retry", "rollback", "expedite --revision ccaf0e5"] {
            let error = parse(&format!("kubectl-clusterrollout {verb} checkout")).unwrap_err().to_string();
            assert!(error.contains("--reason"), "{error}");
            assert!(parse(&format!("kubectl-clusterrollout {verb} checkout --reason bad")).is_ok());
        }
        assert!(parse("kubectl-clusterrollout retry checkout --revision v1 --reason repaired --catch-up").is_ok());
        assert!(parse("kubectl-clusterrollout approve checkout --step 1").is_ok());
    }

    #[test]
    fn enroll_accepts_a_valid_name_and_labels() {
        let parsed = parse("kubectl-clusterrollout enroll prod-eu --member-context eu -l env=prod -l tier=").unwrap();
        let labels = [("env", "prod"), ("tier", "")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        assert!(matches!(parsed.command, Command::Enroll(arguments) if arguments.labels == labels));
    }

    #[test]
    fn enroll_rejects_invalid_names_and_labels() {
        for line in [
            "enroll",
            "enroll a --contexts b",
            "enroll a --no-agent --permissions images",
            "enroll Prod_EU",
            "enroll prod-eu -l env",
            "enroll prod-eu -l =prod",
        ] {
            assert!(parse(&format!("kubectl-clusterrollout {line}")).is_err(), "{line}");
        }
    }

    #[test]
    fn render_needs_a_target_or_an_existing_file() {
        let is_valid = |flags: &str| parse(&format!("kubectl-clusterrollout render {flags}")).is_ok();
        for flags in ["--update a", "web --check a --version 1 --set a=b", "web -k a -l env --output-file a"] {
            assert!(is_valid(flags), "{flags}");
        }
        for flags in ["web -k a", "-k a -l env", "--update a --check a", "--check a -l env", "web -k a -l env -f a"] {
            assert!(!is_valid(flags), "{flags}");
        }
    }

    #[test]
    fn plan_requires_either_a_name_or_files() {
        assert!(parse("kubectl-clusterrollout plan checkout --controller http://127.0.0.1:1").is_ok());
        for files in ["-f rollout.yaml", "-f a.yaml -f b.yaml", "-R -f dir", "-k dir", "-f - --server-side"] {
            assert!(parse(&format!("kubectl-clusterrollout plan {files}")).is_ok(), "{files}");
        }
        assert!(parse("kubectl-clusterrollout plan -k dir -f rollout.yaml").is_err());
        assert!(parse("kubectl-clusterrollout plan").is_err());
        assert!(parse("kubectl-clusterrollout plan checkout -f rollout.yaml").is_err());
    }

    #[test]
    fn global_flags_are_accepted_after_the_subcommand() {
        let arguments = parse("kubectl-clusterrollout get -o json --context prod --as alice --as-group sre").unwrap();
        assert_eq!(arguments.connection.context.as_deref(), Some("prod"));
        assert_eq!(arguments.connection.as_groups, ["sre"]);
        assert!(matches!(arguments.command, Command::Get(GetArguments { output: ListFormat::Json, .. })));
    }

    #[test]
    fn quarantined_flag_requires_an_explicit_revision() {
        assert!(parse("kubectl-clusterrollout undo checkout --to-revision 7a --quarantined").is_ok());
        assert!(parse("kubectl-clusterrollout undo checkout --quarantined").is_err());
    }

    #[test]
    fn wait_and_step_are_range_checked() {
        assert!(parse("kubectl-clusterrollout approve checkout --wait 3600").is_ok());
        assert!(parse("kubectl-clusterrollout approve checkout --wait 3601").is_err());
        assert!(parse("kubectl-clusterrollout approve checkout --step 34").is_err());
        assert!(parse("kubectl-clusterrollout approve checkout --stage prod --step 0").is_ok());
    }
}
