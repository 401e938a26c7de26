//! Reads the CPU quota of this process's control group, and how often it was exceeded, from cgroup
//! v1 or v2.

use std::fs;
use std::path::{Path, PathBuf};

use crate::member::cgroup::locate;

/// The nearest control group that limits this process's CPU time.
pub(super) struct Quota {
    pub(super) dir: PathBuf,
    /// The limit, as a number of CPUs.
    pub(super) cpus: f64,
    /// False if the limit is on an ancestor, which may contain other services.
    pub(super) is_own: bool,
}

impl Quota {
    /// `None` if there is no limit, or if the control groups are not visible.
    pub(super) fn find() -> Option<Quota> {
        let read = |path| crate::input::file::read_proc(path).ok();
        Quota::find_in(&read("/proc/self/cgroup")?, &read("/proc/self/mountinfo")?)
    }

    fn find_in(cgroups: &str, mounts: &str) -> Option<Quota> {
        let (mount, own) = locate("cpu", cgroups, mounts)?;
        let mut visible = own.ancestors().take_while(|dir| dir.starts_with(mount));
        visible.find_map(|dir| {
            Some(Quota {
                cpus: limit(dir)?,
                dir: dir.to_owned(),
                is_own: dir == own,
            })
        })
    }

    /// In how many scheduling periods the group has used up its quota so far.
    pub(super) fn throttled_periods(&self) -> Option<u64> {
        let stat = fs::read_to_string(self.dir.join("cpu.stat")).ok()?;
        let count = stat
            .lines()
            .find_map(|line| line.strip_prefix("nr_throttled "));
        count?.parse().ok()
    }
}

/// The limit of one group, in CPUs. Without a limit, the quota is `max` in version 2 and `-1` in
/// version 1.
fn limit(dir: &Path) -> Option<f64> {
    let read = |name| fs::read_to_string(dir.join(name)).ok();
    let v1 = || Some(read("cpu.cfs_quota_us")? + &read("cpu.cfs_period_us")?);
    let text = read("cpu.max").or_else(v1)?;
    let mut numbers = text.split_whitespace().map(|word| word.parse::<u64>().ok());
    let quota = numbers.next()??;
    let period = numbers.next()??;
    Some(quota as f64 / period as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Looks for a quota in a tree with these files. `$` in `mounts` stands for the root of the
    /// tree.
    fn find(
        cgroups: &str,
        mounts: &str,
        files: &[(&str, &str)],
    ) -> Option<(f64, bool, Option<u64>)> {
        let root = tempfile::tempdir().expect("a directory");
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
            fs::write(path, format!("{text}\n")).expect("a file");
        }
        let quota = Quota::find_in(
            cgroups,
            &mounts.replace('$', &root.path().to_string_lossy()),
        )?;
        Some((quota.cpus, quota.is_own, quota.throttled_periods()))
    }

    #[test]
    fn version_2_has_the_quota_in_the_own_group_or_in_an_ancestor() {
        let mounts =
            "20 1 8:1 / / rw - ext4 /dev/sda1 rw\n30 20 0:26 / $ rw shared:4 - cgroup2 cgroup2 rw";
        let files = [
            ("a/cpu.max", "150000 100000"),
            (
                "a/cpu.stat",
                "nr_periods 9\nnr_throttled 7\nthrottled_usec 5",
            ),
            ("a/b/cpu.max", "max 100000"),
            ("c/cpu.max", "max 100000"),
        ];
        assert_eq!(find("0::/a", mounts, &files), Some((1.5, true, Some(7))));
        assert_eq!(find("0::/a/b", mounts, &files), Some((1.5, false, Some(7))));
        assert_eq!(find("0::/c", mounts, &files), None);
        let container = [("cpu.max", "50000 100000")];
        assert_eq!(find("0::/", mounts, &container), Some((0.5, true, None)));
    }

    #[test]
    fn version_1_is_found_among_other_hierarchies_in_a_container() {
        let cgroups = "3:cpuset:/docker/x\n2:cpu,cpuacct:/docker/x\n0::/docker/x";
        let mounts = "31 30 0:27 /docker/x $/cpu ro - cgroup cgroup rw,cpu,cpuacct\n\
                      32 30 0:28 /docker/x $/cpuset ro - cgroup cgroup rw,cpuset\n\
                      33 30 0:29 /docker/x $/unified ro - cgroup2 cgroup2 rw";
        for (quota, found) in [("25000", Some((0.25, true, Some(3)))), ("-1", None)] {
            let files = [
                ("cpu/cpu.cfs_quota_us", quota),
                ("cpu/cpu.cfs_period_us", "100000"),
                (
                    "cpu/cpu.stat",
                    "nr_periods 4\nnr_throttled 3\nthrottled_time 1",
                ),
            ];
            assert_eq!(find(cgroups, mounts, &files), found);
        }
    }
}
