//! Finds this process's control group and its memory limit, in cgroup v1 or v2.

use std::fs;
use std::path::{Path, PathBuf};

/// Version 1 has no word for "unlimited", and shows a number above this instead.
const UNLIMITED: u64 = 1 << 62;

/// The memory that this process may use, in bytes. `None` if there is no limit, or if the control
/// groups are not visible.
pub(super) fn memory_limit() -> Option<u64> {
    let read = |path| crate::input::file::read_proc(path).ok();
    memory_limit_in(&read("/proc/self/cgroup")?, &read("/proc/self/mountinfo")?)
}

fn memory_limit_in(cgroups: &str, mounts: &str) -> Option<u64> {
    let (mount, own) = locate("memory", cgroups, mounts)?;
    let visible = own.ancestors().take_while(|dir| dir.starts_with(mount));
    // Above `memory.high` the kernel does not kill the process, but stalls it for longer than any
    // election timeout.
    let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
    let paths = visible.flat_map(|dir| files.map(|name| dir.join(name)));
    let limits = paths.filter_map(|path| fs::read_to_string(path).ok()?.trim().parse().ok());
    // Version 1 also reports the limits of the ancestors that a container cannot see.
    let stat = fs::read_to_string(own.join("memory.stat")).unwrap_or_default();
    let inherited = stat.lines().find_map(|line| {
        line.strip_prefix("hierarchical_memory_limit ")?
            .parse()
            .ok()
    });
    limits
        .chain(inherited)
        .filter(|limit| *limit < UNLIMITED)
        .min()
}

/// Returns the mount point of the hierarchy that has `controller`, and the directory of this
/// process's group. `cgroups` and `mounts` are the contents of `/proc/self/cgroup` and
/// `/proc/self/mountinfo`.
pub(crate) fn locate<'a>(
    controller: &str,
    cgroups: &str,
    mounts: &'a str,
) -> Option<(&'a str, PathBuf)> {
    let has_it = |list: &str| list.split(',').any(|name| name == controller);
    // A line is `ID:CONTROLLERS:PATH`. Version 2 lists no controllers, and has only those that
    // version 1 does not use.
    let groups = || {
        cgroups
            .lines()
            .filter_map(|line| line.split_once(':')?.1.split_once(':'))
    };
    let v1 = groups().find(|(controllers, _)| has_it(controllers));
    let (_, group) = v1.or_else(|| groups().find(|(controllers, _)| controllers.is_empty()))?;
    mounts.lines().rev().find_map(|line| {
        // A line is `ID PARENT DEVICE ROOT MOUNT_POINT ... - TYPE SOURCE OPTIONS`.
        let (place, system) = line.split_once(" - ")?;
        let mut place = place.split(' ');
        let mut system = system.split(' ');
        let root = place.nth(3)?;
        let mount = place.next()?;
        let is_wanted = match system.next()? {
            "cgroup" => has_it(system.nth(1)?),
            kind => kind == "cgroup2" && v1.is_none(),
        };
        // A container may have only its own part of the hierarchy mounted.
        let below = Path::new(group).strip_prefix(root).ok()?;
        is_wanted.then(|| (mount, Path::new(mount).join(below)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Looks for a limit in a tree with these files. `$` in `mounts` stands for the root of the
    /// tree.
    fn limit(cgroups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().expect("a directory");
        for (name, text) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
            fs::write(path, format!("{text}\n")).expect("a file");
        }
        memory_limit_in(
            cgroups,
            &mounts.replace('$', &root.path().to_string_lossy()),
        )
    }

    #[test]
    fn version_2_has_the_smallest_limit_of_the_group_and_its_ancestors() {
        let mounts = "30 20 0:26 / $ rw shared:4 - cgroup2 cgroup2 rw";
        let files = [
            ("a/memory.max", "2000"),
            ("a/b/memory.max", "max"),
            ("a/b/c/memory.max", "3000"),
            ("a/d/memory.max", "1500"),
            ("a/d/memory.high", "1000"),
            ("e/memory.max", "max"),
        ];
        let found = ["0::/a/b/c", "0::/a/d", "0::/e"].map(|cgroup| limit(cgroup, mounts, &files));
        assert_eq!(found, [Some(2_000), Some(1_000), None]);
    }

    #[test]
    fn version_1_also_has_the_limit_of_an_invisible_ancestor() {
        let cgroups = "4:memory:/pod/x\n2:cpu,cpuacct:/pod/x\n0::/pod/x";
        let mounts = "31 30 0:27 /pod/x $/memory ro - cgroup cgroup rw,memory\n\
                      33 30 0:29 /pod/x $/unified ro - cgroup2 cgroup2 rw";
        let none = "9223372036854771712";
        for (own, inherited, found) in [
            ("3000", "3000", Some(3_000)),
            (none, "2000", Some(2_000)),
            (none, none, None),
        ] {
            let stat = format!("cache 0\nhierarchical_memory_limit {inherited}\ntotal_cache 0");
            let files = [
                ("memory/memory.limit_in_bytes", own),
                ("memory/memory.stat", &stat),
            ];
            assert_eq!(limit(cgroups, mounts, &files), found);
        }
    }
}
