mod v2 {
    use std::collections::BTreeMap;

    use raft_driver_mio::{At, StateMachine};
    use serde::{Deserialize, Serialize};

    #[derive(Clone, Default, Serialize, Deserialize)]
    pub(crate) struct Visits {
        pub(crate) pages: BTreeMap<String, u64>,
        // Snapshots of version 1 do not have this field.
        #[serde(default)]
        is_migrated: bool,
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
            // Until version 2 is active, do exactly what version 1 does.
            let name = |page: String| match at.version {
                1 => page,
                _ => page.to_lowercase(),
            };
            // The first command after the activation migrates the existing data.
            if at.version >= 2 && !self.is_migrated {
                for (page, count) in std::mem::take(&mut self.pages) {
                    *self.pages.entry(name(page)).or_default() += count;
                }
                self.is_migrated = true;
            }
            match command {
                Command::Visit { page } => {
                    let count = self.pages.entry(name(page)).or_default();
                    *count += 1;
                    *count
                }
                Command::Reset { page } => self.pages.remove(&name(page)).unwrap_or(0),
            }
        }
    }
}
