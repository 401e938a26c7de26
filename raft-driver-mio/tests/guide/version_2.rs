mod v2 {
    use std::collections::BTreeMap;

    use raft_driver_mio::{At, StateMachine};
    use serde::{Deserialize, Serialize};

    #[derive(Clone, Default, Serialize, Deserialize)]
    pub(crate) struct Visits {
        pub(crate) pages: BTreeMap<String, u64>,
        // Snapshots of version 1 do not have this field.
        #[serde(default)]
        latest: Option<String>,
    }

    #[derive(Clone, Serialize, Deserialize)]
    pub(crate) enum Command {
        Visit { page: String },
        Reset { page: String },
    }

    impl StateMachine for Visits {
        type Command = Command;
        type Answer = u64;
        const VERSION: u32 = 2;

        fn needs(command: &Command) -> u32 {
            match command {
                Command::Visit { .. } => 1,
                Command::Reset { .. } => 2,
            }
        }

        fn apply(&mut self, command: Command, at: &At) -> u64 {
            match command {
                Command::Visit { mut page } => {
                    // Until version 2 is active, do exactly what version 1 does.
                    if at.version >= 2 {
                        page.make_ascii_lowercase();
                        self.latest = Some(page.clone());
                    }
                    let count = self.pages.entry(page).or_default();
                    *count += 1;
                    *count
                }
                Command::Reset { page } => self.pages.remove(&page).unwrap_or(0),
            }
        }
    }
}
