#[derive(Clone, Default, Serialize, Deserialize)]
struct Profiles(imbl::OrdMap<u64, String>);

impl StateMachine for Profiles {
    type Command = (u64, String);
    type Answer = Option<String>;

    fn apply(&mut self, (user, profile): (u64, String), _: &At) -> Option<String> {
        self.0.insert(user, profile)
    }
}
