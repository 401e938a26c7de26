mod v1 {
    use std::collections::BTreeMap;

    use raft_driver_mio::{At, StateMachine};
    use serde::{Deserialize, Serialize};

    #[derive(Clone, Default, Serialize, Deserialize)]
    pub(crate) struct Visits {
        pub(crate) pages: BTreeMap<String, u64>,
    }

    #[derive(Clone, Serialize, Deserialize)]
    pub(crate) enum Command {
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
}
