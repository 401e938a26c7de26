#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Visits {
    pages: BTreeMap<String, u64>,
}

#[derive(Clone, serde::Serialize, serde::Deserialize)]
enum Command {
    Visit { page: String },
}

impl StateMachine for Visits {
    type Command = Command;
    type Answer = u64;

    fn apply(&mut self, Command::Visit { page }: Command, _: &At) -> u64 {
        let count = self.pages.entry(page).or_default();
        *count += 1;
        *count
    }
}
