use raft_driver_mio::raft_replica::{At, StateMachine};

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Visits(std::collections::BTreeMap<String, u64>);

impl StateMachine for Visits {
    type Command = String;
    type Answer = u64;
    fn apply(&mut self, page: String, _: &At) -> u64 { let n = self.0.entry(page).or_default(); *n += 1; *n }
}
