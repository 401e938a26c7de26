//! A driver that reuses its random seed loses no command.

use super::*;

const VOTERS: [u64; 3] = [1, 2, 3];

/// Starts a member with the same seed and the same time as every other one.
fn open_alike(memory: &Memory, id: u64, start: Start) -> Inline<Text> {
    let rng = Box::new(split_mix::SplitMix64(42));
    Inline::open(
        settings(id, &VOTERS, start),
        memory.dir(),
        Text::default(),
        rng,
        Duration::ZERO,
    )
    .unwrap()
}

#[test]
fn every_command_is_applied_although_all_starts_have_the_same_seed() {
    let mut hosts = Hosts::bootstrap(&VOTERS);
    let mut expected = hosts.text(1).to_owned();
    for leader in VOTERS {
        for (id, host) in &mut hosts.all {
            host.member = open_alike(&host.memory, *id, Start::Restart);
            host.member
                .handle(Input::Admin(Token(0), Admin::SetPaused(*id != leader)));
        }
        for id in VOTERS {
            let text = format!(" {leader}.{id}");
            hosts.write(id, &text);
            expected += &text;
            assert_eq!(hosts.text(id), expected);
        }
        hosts.pass(T);
    }
}

#[test]
fn nodes_with_the_same_seed_get_different_disk_ids() {
    let disk = |id| {
        open_alike(&Memory::default(), id, Start::Auto)
            .member()
            .disk()
    };
    assert_eq!(BTreeSet::from(VOTERS.map(disk)).len(), VOTERS.len());
}
