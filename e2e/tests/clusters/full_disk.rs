//! The volume of the controller's leader fills up during a release.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crds::{Phase, Verdict};
use e2e::harness::TestDir;
use e2e::playground::{ALL_MEMBERS, Options, Playground};

use crate::common::{
    EAST, HIGH_TRAFFIC, V1, apply, controllers, copy_dir, eventually, members_with, rollout, start_fleet, stop_fleet,
    wait_for_phase, wait_for_status,
};

/// The room that is left in the first WAL segment. It is more than a restart writes, and less than a few releases do.
const SEGMENT_ROOM: usize = 48 * 1024;
const MAX_RELEASES: usize = 100;

/// A controller's volume that can be filled.
struct Volume {
    dir: PathBuf,
    /// False without root. A directory in the place of the next WAL segment then has the effect of a full disk.
    is_tmpfs: bool,
}

impl Volume {
    /// Moves the data of a stopped controller to a small file system, and shortens its first WAL segment, which would
    /// otherwise take hundreds of releases to fill.
    fn prepare(playground: &Playground, controller: &str, scratch: &Path) -> Self {
        let dir = playground.slot(controller).unwrap().dir.join("data").canonicalize().unwrap();
        let segment = dir.join(format!("store/log/{:020}.wal", 1));
        let used = fs::read(&segment).unwrap().iter().rposition(|byte| *byte != 0).unwrap();
        let length = (used + SEGMENT_ROOM).next_multiple_of(4096);
        File::options().write(true).open(segment).unwrap().set_len(length as u64).unwrap();
        let copy = scratch.join(controller);
        copy_dir(&dir, &copy);
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", "size=48m", "tmpfs"]).arg(&dir).output();
        let volume = Self { dir, is_tmpfs: mounted.is_ok_and(|output| output.status.success()) };
        copy_dir(&copy, &volume.dir);
        volume
    }

    fn obstacle(&self) -> PathBuf {
        if self.is_tmpfs { self.dir.join("filler") } else { self.dir.join(format!("store/log/{:020}.tmp", 3)) }
    }

    fn fill(&self) {
        if !self.is_tmpfs {
            return fs::create_dir(self.obstacle()).unwrap();
        }
        let mut filler = File::create(self.obstacle()).unwrap();
        while filler.write_all(&[1; 4096]).is_ok() {}
    }

    fn free(&self) {
        if self.is_tmpfs { fs::remove_file(self.obstacle()) } else { fs::remove_dir(self.obstacle()) }.unwrap();
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        if self.is_tmpfs {
            let _ = Command::new("umount").arg("-l").arg(&self.dir).status();
        }
    }
}

async fn release(playground: &Playground, tag: &str) {
    let image = format!("registry.example.com/checkout:{tag}");
    let strategy = "{canary: {steps: [{setWeight: 100, pause: 600}]}}";
    apply(playground, &rollout("checkout", &format!("targetClusters: [{EAST}]"), &image, strategy)).await;
    wait_for_status(playground, "checkout", "to be observed", |_| true).await;
}

/// Waits until the metric of `controller` and `check` agree on whether it can write.
async fn wait_until_reported(playground: &Playground, controller: &str, is_unwritable: bool) {
    let sample = format!("clusterrollout_controller_store_unwritable {}", u8::from(is_unwritable));
    eventually(&format!("{controller} to report {sample}"), || async {
        let has_sample = playground.metrics(controller).await?.lines().any(|line| line == sample);
        let check = playground.plugin().run(&["check"]).await?;
        let is_named = check.stdout.contains(&format!("{controller} cannot write"));
        let agrees = is_named == is_unwritable && check.success != is_unwritable;
        Ok(if has_sample && agrees { Ok(()) } else { Err(format!("metric matches: {has_sample}; {check:?}")) })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn follower_rolls_back_a_bad_release_while_the_leaders_volume_is_full() {
    let dir = TestDir::new("full-disk").unwrap();
    let fleet = start_fleet(Options::new(dir.path().join("playground"), 1, 3).named(&[EAST]).with_prometheus()).await;
    fleet.set_traffic_rule(ALL_MEMBERS, HIGH_TRAFFIC).unwrap();
    let ids = controllers::ids(&fleet);
    controllers::stop_all(&fleet).await;
    let volumes: Vec<_> = ids.iter().map(|id| Volume::prepare(&fleet, id, dir.path())).collect();
    controllers::start_all(&fleet).await;
    let full = controllers::leader(&fleet).await;
    let volume = &volumes[ids.iter().position(|id| *id == full).unwrap()];

    volume.fill();
    let mut tags = (2..MAX_RELEASES).map(|number| format!("v{number}"));
    while controllers::leader(&fleet).await == full {
        release(&fleet, &tags.next().expect("the leader never stepped down")).await;
    }

    // The pods of this image are ready, but fail 30% of their requests.
    release(&fleet, "v100-e300").await;
    let status = wait_for_phase(&fleet, "checkout", Phase::RolledBack).await;
    assert_eq!(status.gate.unwrap().verdict, Some(Verdict::Fail));
    assert_eq!(members_with(&fleet, V1).await, [EAST]);
    assert_ne!(controllers::leader(&fleet).await, full);
    wait_until_reported(&fleet, &full, true).await;

    volume.free();
    wait_until_reported(&fleet, &full, false).await;
    stop_fleet(fleet).await;
}
