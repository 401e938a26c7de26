//! Tests that a scenario accepts irregular spacing, and any title.

use raft_driver_sim::campaign::scenario::{Scenario, Step};
use raft_driver_sim::timeline::Timeline;

pub(super) const SCENARIO: &str = "title = 'x'\nduration = '1s'\nscript = [\n'900ms crash 1',\n]\n";

#[test]
fn a_step_is_read_however_it_is_spaced() {
    for (typed, meant) in [
        ("1m30s crash 1, 2", "90s crash 1,2"),
        (" 1m 30s\tcut 0 ,1 -> 2 ", "90s cut 0,1 -> 2"),
        ("5 s partition 0, 1|2", "5s partition 0 1 | 2"),
        ("1s links 0-1, 1-2", "1s links 0-1 1-2"),
        ("1s disk 0, 1 1 ms .. 5 ms", "1s disk 0,1 1ms..5ms"),
        ("1s loss 10 %", "1s loss 10%"),
    ] {
        assert_eq!(typed.parse::<Step>().expect(typed).to_string(), meant);
    }
    for wrong in [
        "",
        "1s",
        "1,5s heal",
        "1s crash 1 2",
        "1s crash 1,,2",
        "1s delay",
    ] {
        assert!(wrong.parse::<Step>().is_err(), "{wrong}");
    }
}

#[test]
fn a_title_stays_text() {
    let mut scenario = Scenario::parse(SCENARIO).expect("a scenario");
    let mut page = |text: &str| {
        scenario.title = text.to_owned();
        Timeline::new(&scenario.record(1, text)).page()
    };
    let title = "{{title}} {{style}} {{scripts}} {{timeline}}";
    let plain = page("PLAIN");
    assert!(plain.contains("<h1>PLAIN</h1>"));
    assert!(page(title) == plain.replace("PLAIN", title));
}
