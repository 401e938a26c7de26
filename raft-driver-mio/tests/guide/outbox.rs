use std::collections::BTreeMap;
use std::error::Error;

use raft_driver_mio::{At, Replicated, StateMachine};
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Shop {
    orders: u64,
    /// The recipients of unsent receipts, by idempotency key.
    outbox: BTreeMap<String, String>,
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Order { customer: String },
    Sent { key: String },
}

impl StateMachine for Shop {
    type Command = Command;
    type Answer = u64;

    fn apply(&mut self, command: Command, at: &At) -> u64 {
        match command {
            Command::Order { customer } => {
                self.orders += 1;
                // The term keeps keys unique after a restore from a backup, which rewinds the
                // counter.
                let key = format!("receipt-{}-{}", at.term.0, self.orders);
                self.outbox.insert(key, customer);
            }
            Command::Sent { key } => _ = self.outbox.remove(&key),
        }
        self.orders
    }
}

/// Call this periodically on every member. After an error, the next call tries again.
fn send_receipts(
    shop: &Replicated<Shop>,
    mut send: impl FnMut(&str, &str) -> Result<(), Box<dyn Error>>,
) -> Result<(), Box<dyn Error>> {
    let first = |shop: &Shop| {
        shop.outbox
            .first_key_value()
            .map(|(key, to)| (key.clone(), to.clone()))
    };
    while shop.active().is_some()
        && let Some((key, customer)) = shop.read(first)?
    {
        send(&key, &customer)?;
        shop.propose(Command::Sent { key })?;
    }
    Ok(())
}
