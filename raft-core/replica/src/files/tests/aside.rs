//! The files of a lost disk are moved aside.

use super::with_folder;
use crate::files::Dir;
use crate::files::aside::set_aside;

const NAMES: [&str; 4] = ["state", "log-end", "log/0000000001", "log/0000000002"];

#[test]
fn a_power_cut_at_any_sync_loses_no_file() {
    for syncs in 0.. {
        let memory = with_folder("log");
        for name in NAMES {
            memory.put(name, name.as_bytes());
            memory.open(name).unwrap().sync().unwrap();
        }
        memory.sync("log").and(memory.sync("")).unwrap();
        memory.content().syncs_left = Some(syncs);
        let is_done = set_aside(&memory, false).is_ok();
        let durable = memory.durable();
        let holds = |folder: &str, name: &str| {
            durable
                .get(&format!("{folder}{name}"))
                .is_some_and(|content| content == name.as_bytes())
        };
        for name in NAMES {
            assert!(
                holds("aside/1/", name) || !is_done && holds("", name),
                "{name} after {syncs} syncs"
            );
        }
        assert!(
            holds("", "log-end") || !holds("", NAMES[2]),
            "a short log opens after {syncs} syncs"
        );
        if is_done {
            return;
        }
    }
}
