//! The command that starts a container, kept as far apart from this machine as the system allows.

use std::path::Path;

use anyhow::{Context as _, Result};
use tokio::sync::OnceCell;

use super::files::{self, Mount, entrypoint};
use crate::process::{Launch, Process, tail};
use crate::progress::Progress;

/// The script that starts a program in its root folder.
const SCRIPT: &str = include_str!("container.sh");
/// The user and group of our images.
pub(super) const IMAGE_USER: i64 = 65_532;

/// The means by which a container is kept apart from this machine, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// A root folder of its own, and the pod's user. Needs root.
    Root,
    /// A root folder of its own in a user namespace, where the pod's user stands for whoever runs this.
    UserNamespace,
    /// None: the program is given paths and addresses of this machine.
    Machine,
}

/// A program and its root folder.
pub(super) struct Container<'a> {
    /// The unpacked image.
    pub image: &'a Path,
    pub root: &'a Path,
    /// The folders that can be written.
    pub mounts: &'a [Mount],
    /// The user and the group.
    pub user: (i64, i64),
}

impl Isolation {
    /// This one if the system allows it, or else the next best; `image` is started to find out. Says so if none is left.
    pub async fn or_next_best(self, image: &Path, progress: &Progress) -> Self {
        static TRIALS: [OnceCell<Result<(), String>>; 2] = [const { OnceCell::const_new() }; 2];
        let mut reason = "as was asked for";
        let candidates = [Self::Root, Self::UserNamespace].into_iter().zip(&TRIALS);
        for (candidate, trial) in candidates.skip_while(|(candidate, _)| *candidate != self) {
            let attempt = || async { candidate.try_out(image).await.map_err(|error| format!("{error:#}")) };
            match trial.get_or_init(attempt).await {
                Ok(()) => return candidate,
                Err(refusal) => reason = refusal,
            }
        }
        progress.line(format!(
            "pods get no root folder of their own ({reason}): they are given paths and addresses of this machine"
        ));
        Self::Machine
    }

    async fn try_out(self, image: &Path) -> Result<()> {
        let folder = tempfile::tempdir().context("failed to make a folder")?;
        let (root, log) = (folder.path().join("root"), folder.path().join("log"));
        files::make_root(image, &root)?;
        let container = Container { image, root: &root, mounts: &[], user: (IMAGE_USER, IMAGE_USER) };
        let status = Process::start(&container.launch(self).arg("--version"), &log)?.wait().await;
        anyhow::ensure!(status.is_some_and(|status| status.success()), "{}", tail(&log, 1));
        Ok(())
    }
}

impl Container<'_> {
    /// The container's program, without its arguments.
    pub fn launch(&self, isolation: Isolation) -> Launch {
        let (name, program) = entrypoint(self.image);
        let (namespaces, rights): (&[&str], _) = match isolation {
            Isolation::Root => (&["--mount"], "root"),
            Isolation::UserNamespace => (&["--map-root-user", "--mount"], "user"),
            Isolation::Machine => return Launch::new(program),
        };
        let mut launch = Launch::new("unshare").args(namespaces).args(["sh", "-c", SCRIPT, "container", rights]);
        launch = launch.arg(self.root).args([self.user.0, self.user.1].map(|id| id.to_string()));
        for Mount { from, to } in self.mounts {
            launch = launch.arg(from).arg(to);
        }
        let authorities = format!("/{}", release::image::AUTHORITIES);
        launch.arg(program).args([&name, "--", &format!("/{name}")]).env("SSL_CERT_FILE", &authorities)
    }
}
