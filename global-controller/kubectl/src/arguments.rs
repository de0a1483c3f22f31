//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, Parser, Subcommand, ValueEnum};
use clap_complete::engine::ArgValueCandidates;

use crate::complete::rollouts;

/// Longest wait for the outcome of an action: an hour, after which nobody looks any more.
const MAX_WAIT_SECONDS: u64 = 3600;

/// Looks at rollouts over a fleet of clusters, and approves, aborts and retries their runs.
#[derive(Debug, Parser)]
#[command(name = "kubectl-clusterrollout", bin_name = "kubectl clusterrollout", version)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub connection: Connection,
    #[command(subcommand)]
    pub command: Command,
}

/// The address of the hub, and the user to ask as.
#[derive(Debug, Args)]
pub(crate) struct Connection {
    /// Kubeconfig file; default as kubectl has it
    #[arg(long, global = true, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// Context of the kubeconfig; default its current one
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// User to impersonate
    #[arg(long = "as", global = true, value_name = "USER")]
    pub as_user: Option<String>,
    /// Group to impersonate; may be repeated
    #[arg(long = "as-group", global = true, value_name = "GROUP", requires = "as_user")]
    pub as_groups: Vec<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Lists rollouts, or one
    Get {
        /// Name of the rollout
        #[arg(add = ArgValueCandidates::new(rollouts))]
        name: Option<String>,
        #[arg(short, long, value_enum, default_value_t)]
        output: Listing,
    },
    /// Follows rollouts, or one, until it is interrupted: as a tree on a terminal, else by a line for each change of status
    Watch {
        /// Name of the rollout
        #[arg(add = ArgValueCandidates::new(rollouts))]
        name: Option<String>,
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Waits until a rollout has succeeded. The exit code is 1 when it was taken back or is invalid, and 3 when it has not ended in time
    Wait {
        /// Name of the rollout
        #[arg(add = ArgValueCandidates::new(rollouts))]
        name: String,
        /// Longest wait, such as 90s, 30m or 2h
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = crate::plan::parse_time)]
        timeout: Duration,
    },
    /// Says what a rollout would do, before it is applied, and how its gates would have done in the past
    Plan(PlanArguments),
    /// Says what a rollout waits for and what can be done
    Explain {
        /// Name of the rollout
        #[arg(add = ArgValueCandidates::new(rollouts))]
        name: String,
    },
    /// Lists the runs of a rollout, the latest first: what each brought, how it ended and why
    History {
        /// Name of the rollout, which may be gone for --all and --run
        #[arg(add = ArgValueCandidates::new(rollouts))]
        name: String,
        /// Tells all that happened in the run of this number
        #[arg(long, value_name = "NUMBER", conflicts_with = "all")]
        run: Option<i64>,
        /// Lists every run that is still known, not only those that `undo` can bring back
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        controller: Controller,
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Writes the images of an earlier revision into spec.workload
    Undo {
        /// Name of the rollout
        #[arg(add = ArgValueCandidates::new(rollouts))]
        name: String,
        #[command(flatten)]
        controller: Controller,
        #[command(flatten)]
        undo: UndoTo,
    },
    /// Says whether you may do something in a namespace of the members: yes, or no with exit code 1
    CanI(RightArguments),
    /// Lets a cluster join the fleet, or join again: brings the agent there, with a certificate
    Enroll(Newcomer),
    /// Opens a way to the dashboard, until it is interrupted
    Dashboard {
        /// Port on this machine; default is 8780, so that links work for colleagues too, or else any that is free
        #[arg(long)]
        port: Option<u16>,
        #[command(flatten)]
        controller: Controller,
    },
    /// Lets the step go on that waits for approval
    Approve {
        /// Name of the rollout
        #[arg(add = ArgValueCandidates::new(rollouts))]
        name: String,
        /// Step that is meant, from 1: if the rollout is at another one by now, nothing is approved
        #[arg(long, value_parser = clap::value_parser!(i32).range(1..=33))]
        step: Option<i32>,
        #[command(flatten)]
        act: Act,
    },
    /// Ends the run: every touched member goes back to what it ran before
    Abort {
        /// Name of the rollout
        #[arg(add = ArgValueCandidates::new(rollouts))]
        name: String,
        #[command(flatten)]
        act: ActionWithReason,
    },
    /// Tries again what failed: a payload that was rolled back, or the members that failed
    Retry {
        /// Name of the rollout
        #[arg(add = ArgValueCandidates::new(rollouts))]
        name: String,
        /// Tries the members again that failed to catch up with what was accepted before what spec.workload has now
        #[arg(long)]
        catch_up: bool,
        #[command(flatten)]
        act: ActionWithReason,
    },
    /// Stops new work and the clock of a pause (spec.paused: true)
    Pause {
        /// Name of the rollout
        #[arg(add = ArgValueCandidates::new(rollouts))]
        name: String,
    },
    /// Takes the hub as it is after it was restored from an older backup, for all rollouts that hold because of it
    AcceptHub {
        /// Name of any rollout on the hub
        name: String,
        #[command(flatten)]
        act: ActionWithReason,
    },
    /// Prints the script with which kubectl completes these commands. For the program itself: source <(COMPLETE=bash
    /// kubectl-clusterrollout), or zsh, fish, elvish, powershell
    Completion,
    /// Completes a command for kubectl
    #[command(hide = true)]
    Complete {
        /// Words of the command so far
        #[arg(last = true)]
        words: Vec<String>,
    },
    /// Takes a pause by hand back (spec.paused: false); with a reason, lets a run go on that holds as its records were
    /// lost
    Resume {
        /// Name of the rollout
        #[arg(add = ArgValueCandidates::new(rollouts))]
        name: String,
        /// Reason for letting a run go on whose records were lost; 1 to 1024 characters
        #[arg(long)]
        why: Option<String>,
        #[command(flatten)]
        waiting: Waiting,
    },
}

/// The rollout or the files to be planned.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("what").required(true).args(["name", "filename", "kustomize"])))]
pub(crate) struct PlanArguments {
    /// Name of a rollout on the hub, for example one that was created paused
    #[arg(add = ArgValueCandidates::new(rollouts))]
    pub name: Option<String>,
    #[command(flatten)]
    pub files: Files,
    /// Tries the gates over so much of the past: at least 1m, at most 30d
    #[arg(long, value_name = "TIME", value_parser = crate::plan::parse_time)]
    pub back_test: Option<Duration>,
    #[command(flatten)]
    pub controller: Controller,
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
}

/// Files, and how they are to be applied: flags of kubectl apply, which are handed on to it.
#[derive(Debug, Args)]
pub(crate) struct Files {
    /// File, folder or URL with a rollout, as for kubectl apply; - for the standard input; may be repeated
    #[arg(short, long, value_name = "FILE")]
    pub filename: Vec<String>,
    /// Folder with a kustomization, as for kubectl apply
    #[arg(short, long, value_name = "FOLDER")]
    pub kustomize: Option<String>,
    /// Reads the folders within a folder too
    #[arg(short = 'R', long, requires = "filename")]
    pub recursive: bool,
    /// Plans what kubectl apply --server-side would write
    #[arg(long, conflicts_with = "name")]
    pub server_side: bool,
    /// Takes over fields that others own; only with --server-side
    #[arg(long, requires = "server_side")]
    pub force_conflicts: bool,
    /// Name of whoever applies the files, if not kubectl; for example kustomize-controller or argocd-controller
    #[arg(long, value_name = "NAME", conflicts_with = "name")]
    pub field_manager: Option<String>,
}

/// The way to the controller's own API.
#[derive(Debug, Args)]
pub(crate) struct Controller {
    /// URL of a controller's listener for people; default is a way of its own through the hub's API server, for which you
    /// need the right to forward ports of pods
    #[arg(long = "controller", value_name = "URL", env = "CLUSTERROLLOUT_CONTROLLER")]
    pub url: Option<String>,
    /// Namespace of the controller
    #[arg(long = "controller-namespace", value_name = "NAME", default_value = "rollout-system")]
    pub namespace: String,
    /// Port at which the controller listens for people
    #[arg(long = "controller-port", value_name = "PORT", default_value_t = 8080)]
    pub people_port: u16,
}

/// The right that is asked for.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("place").required(true).multiple(true).args(["namespaces", "kinds", "rollout"]))]
pub(crate) struct RightArguments {
    /// Verb of the right: deploy covers creating, changing, pausing and deleting rollouts
    #[arg(value_enum)]
    pub verb: Verb,
    /// Namespaces of the members in which it is to be done, or * for all of them
    #[arg(value_name = "NAMESPACE")]
    pub namespaces: Vec<String>,
    /// Kind of objects without a namespace, such as storageclass.storage.k8s.io, or * for all; may be repeated
    #[arg(long = "kind", value_name = "KIND.GROUP")]
    pub kinds: Vec<String>,
    /// Rollout whose namespaces and kinds are meant
    #[arg(long, value_name = "NAME")]
    pub rollout: Option<String>,
}

/// The verbs that people have in the places of rollouts.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Verb {
    Deploy,
    Approve,
    Abort,
    Retry,
    Resume,
}

impl Verb {
    /// The verb as roles have it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Deploy => "deploy",
            Self::Approve => "approve",
            Self::Abort => "abort",
            Self::Retry => "retry",
            Self::Resume => "resume",
        }
    }
}

/// The cluster that is to join.
#[derive(Debug, Args)]
pub(crate) struct Newcomer {
    /// Name of the cluster on the hub: a DNS label
    #[arg(value_parser = member_name)]
    pub name: String,
    /// Context of the cluster in your kubeconfig; without it, what has to be applied there is printed
    #[arg(long, value_name = "CONTEXT")]
    pub member_context: Option<String>,
    /// Kubeconfig file of the cluster, if it is another one
    #[arg(long, value_name = "FILE")]
    pub member_kubeconfig: Option<PathBuf>,
    /// Label for rollouts to select the cluster by; may be repeated
    #[arg(short, long = "label", value_name = "KEY=VALUE", value_parser = label)]
    pub labels: Vec<(String, String)>,
    /// URLs at which the cluster reaches the controllers, separated by commas; default is what the hub's installation
    /// says, or the address of its load balancer
    #[arg(long, value_name = "URL[,URL…]")]
    pub hub_url: Option<String>,
    /// Image of the agent; default is what the hub's installation says
    #[arg(long)]
    pub image: Option<String>,
    /// Runs nothing in the cluster: hosts on the hub look after it, with a kubeconfig of the agent's account that is made
    /// there
    #[arg(long, conflicts_with_all = ["hub_url", "image", "no_agent"])]
    pub hosted: bool,
    /// Leaves the agent to somebody else, such as Helm or Argo CD, and brings only its Secret
    #[arg(long)]
    pub no_agent: bool,
    /// Seconds to wait for a controller that was just installed, and until the hub hears the agent; 0 doesn't wait
    #[arg(long = "wait", value_name = "SECONDS", default_value_t = 120, value_parser = clap::value_parser!(u64).range(0..=MAX_WAIT_SECONDS))]
    pub seconds: u64,
    /// Namespace of the controller, and of the agent
    #[arg(long = "controller-namespace", value_name = "NAME", default_value = "rollout-system")]
    pub namespace: String,
}

fn member_name(text: &str) -> Result<String, String> {
    let fits = crds::is_dns_label(text);
    if fits {
        Ok(text.to_owned())
    } else {
        Err("it must have small letters, digits and inner hyphens, at most 63".to_owned())
    }
}

fn label(text: &str) -> Result<(String, String), String> {
    let parts = text.split_once('=').filter(|(key, _)| !key.is_empty());
    parts.map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or_else(|| "it must be KEY=VALUE".to_owned())
}

/// The revision to go back to.
#[derive(Debug, Args)]
pub(crate) struct UndoTo {
    /// Revision to go back to, or as much of its beginning as tells it apart; default what was accepted last, other
    /// than what spec.workload has now
    #[arg(long, value_name = "REVISION")]
    pub to_revision: Option<String>,
    /// Allows a revision that was rolled back: it goes out only after a retry
    #[arg(long, requires = "to_revision")]
    pub quarantined: bool,
}

/// An action whose reason may be left out.
#[derive(Debug, Args)]
pub(crate) struct Act {
    /// Reason, for those who look later; at most 1024 characters
    #[arg(long, default_value = "")]
    pub why: String,
    #[command(flatten)]
    pub waiting: Waiting,
}

/// An action that needs a reason.
#[derive(Debug, Args)]
pub(crate) struct ActionWithReason {
    /// Reason, for those who look later; 1 to 1024 characters
    #[arg(long)]
    pub why: String,
    #[command(flatten)]
    pub waiting: Waiting,
}

/// The time to wait for the outcome, and the format to print it in.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Waiting {
    /// Seconds to wait for the outcome; 0 doesn't wait. The exit code is 1 when it is refused, and 3 when there is none
    /// in time: the action stays and may still be taken up
    #[arg(long = "wait", value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(0..=MAX_WAIT_SECONDS))]
    pub seconds: u64,
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Format,
}

/// The format in which rollouts are listed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Listing {
    /// Table for people
    #[default]
    Table,
    /// Table that also says what each waits for
    Wide,
    /// Names, as kubectl takes them
    Name,
    Json,
    Yaml,
}

/// The format in which objects are printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Table for people
    #[default]
    Table,
    Json,
    Yaml,
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn parsed(line: &str) -> Result<Arguments, clap::Error> {
        Arguments::try_parse_from(line.split_whitespace())
    }

    #[test]
    fn the_command_line_is_sound() {
        <Arguments as clap::CommandFactory>::command().debug_assert();
    }

    #[test]
    fn semantics_44_abort_and_retry_want_a_reason() {
        for verb in ["abort", "retry"] {
            let error = parsed(&format!("kubectl-clusterrollout {verb} checkout")).unwrap_err().to_string();
            assert!(error.contains("--why"), "{error}");
            assert!(parsed(&format!("kubectl-clusterrollout {verb} checkout --why bad")).is_ok());
        }
        assert!(parsed("kubectl-clusterrollout retry checkout --catch-up --why repaired").is_ok());
        assert!(parsed("kubectl-clusterrollout approve checkout --step 1").is_ok());
    }

    /// The commands in the texts of a source file, with 1 in the place of what is filled in. Comments are left out.
    fn commands(source: &str) -> Vec<String> {
        let lines = source.lines().map(str::trim_start).filter(|line| !line.starts_with("//"));
        let text = lines.collect::<Vec<_>>().join("\n").replace("\\\n", "");
        let ends = |letter: char| "\";,)`\\\n".contains(letter);
        let written = text.split("kubectl clusterrollout ").skip(1).filter_map(|rest| rest.split(ends).next());
        let filled = |command: &str| {
            let parts = command.split('{').map(|part| part.split_once('}').map_or(part, |(_, after)| after));
            parts.collect::<Vec<_>>().join("1")
        };
        written.map(filled).filter(|command| !command.is_empty()).collect()
    }

    fn sources(folder: &Path) -> Vec<String> {
        let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        let texts = entries.flat_map(|path| match path.extension() {
            _ if path.is_dir() => sources(&path),
            Some(extension) if extension == "rs" => vec![std::fs::read_to_string(path).unwrap()],
            _ => Vec::new(),
        });
        texts.collect()
    }

    #[test]
    fn every_command_that_a_message_tells_people_to_type_is_taken_as_it_is_printed() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let folders = ["global-controller", "cluster-agent/src", "crds/src"].map(|folder| root.join(folder));
        let told: Vec<String> =
            folders.iter().flat_map(|folder| sources(folder)).flat_map(|source| commands(&source)).collect();
        assert!(told.iter().any(|command| command.starts_with("retry 1 --why")), "{told:?}");
        for command in told {
            let parsed = parsed(&format!("kubectl-clusterrollout {command}"));
            assert!(parsed.is_ok(), "\"{command}\" is told: {}", parsed.unwrap_err());
        }
    }

    #[test]
    fn a_cluster_joins_under_a_sound_name_and_with_labels() {
        let parsed = parsed("kubectl-clusterrollout enroll prod-eu --member-context eu -l env=prod -l tier=").unwrap();
        let labels = [("env", "prod"), ("tier", "")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        assert!(matches!(parsed.command, Command::Enroll(newcomer) if newcomer.labels == labels));
    }

    #[test]
    fn a_cluster_under_no_sound_name_does_not_join() {
        for line in ["enroll Prod_EU", "enroll prod-eu -l env", "enroll prod-eu -l =prod"] {
            assert!(parsed(&format!("kubectl-clusterrollout {line}")).is_err(), "{line}");
        }
    }

    #[test]
    fn a_plan_is_of_a_rollout_or_of_files() {
        assert!(parsed("kubectl-clusterrollout plan checkout --back-test 7d --controller http://127.0.0.1:1").is_ok());
        for files in ["-f rollout.yaml", "-f a.yaml -f b.yaml", "-R -f folder", "-k folder", "-f - --server-side"] {
            assert!(parsed(&format!("kubectl-clusterrollout plan {files}")).is_ok(), "{files}");
        }
        assert!(parsed("kubectl-clusterrollout plan -k folder -f rollout.yaml").is_err());
        assert!(parsed("kubectl-clusterrollout plan").is_err());
        assert!(parsed("kubectl-clusterrollout plan checkout -f rollout.yaml").is_err());
    }

    #[test]
    fn the_hub_can_be_named_after_the_command() {
        let arguments = parsed("kubectl-clusterrollout get -o json --context prod --as alice --as-group sre").unwrap();
        assert_eq!(arguments.connection.context.as_deref(), Some("prod"));
        assert_eq!(arguments.connection.as_groups, ["sre"]);
        assert!(matches!(arguments.command, Command::Get { name: None, output: Listing::Json }));
    }

    #[test]
    fn what_was_rolled_back_is_never_gone_back_to_by_chance() {
        assert!(parsed("kubectl-clusterrollout undo checkout --to-revision 7a --quarantined").is_ok());
        assert!(parsed("kubectl-clusterrollout undo checkout --quarantined").is_err());
    }

    #[test]
    fn a_wait_is_bounded() {
        assert!(parsed("kubectl-clusterrollout approve checkout --wait 3600").is_ok());
        assert!(parsed("kubectl-clusterrollout approve checkout --wait 3601").is_err());
        assert!(parsed("kubectl-clusterrollout approve checkout --step 0").is_err());
    }
}
