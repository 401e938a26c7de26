use raft_driver_sim::{Check, Random};

#[test]
fn version_2_can_run_beside_version_1() {
    let page = |random: &mut Random| random.pick(["home", "Home", "news"]).unwrap().to_owned();
    let old = Check::new(v1::Visits::default(), |random, _| v1::Command::Visit {
        page: page(random),
    });
    let new = Check::new(v2::Visits::default(), |random, visits| {
        match random.pick(visits.pages.keys()).cloned() {
            Some(page) if random.below(5) == 0 => v2::Command::Reset { page },
            _ => v2::Command::Visit { page: page(random) },
        }
    })
    .invariant("all names are in lower case", |visits| {
        visits.pages.keys().all(|page| *page == page.to_lowercase())
    });
    let coverage = new.run_upgrade_from(&old).unwrap();
    assert!(coverage.without_effect().is_empty(), "{coverage}");
}
