#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Visits(BTreeMap<String, u64>);

impl StateMachine for Visits {
    type Command = String;
    type Answer = u64;

    fn apply(&mut self, page: String, _: &At) -> u64 {
        let count = self.0.entry(page).or_default();
        *count += 1;
        *count
    }
}
