//! The state machine of the frozen 0.1.7 nodes in `library/`. Its formats and its `apply` are
//! frozen with those nodes.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use raft_driver_mio::{At, StateMachine};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Shop {
    revenue: u64,
    orders: Vec<Order>,
    visits: BTreeMap<IpAddr, i32>,
    latest: Value,
    #[serde(default)]
    pub(super) notes: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    weight: f64,
    shelf: Option<(char, bool)>,
    payment: Payment,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Payment {
    Cash,
    Voucher(String),
    Card { digits: u16 },
}

impl Shop {
    /// Adds an order, and returns its number, which begins at 1.
    pub(super) fn sell(&mut self, note: String) -> u64 {
        let number = self.orders.len() as u16 + 1;
        self.revenue += u64::from(100 * number);
        self.orders.push(Order {
            weight: f64::from(number) / 10.0,
            shelf: (number > 1).then_some(('é', number > 2)),
            payment: match number % 3 {
                0 => Payment::Cash,
                1 => Payment::Voucher(format!("voucher {number}")),
                _ => Payment::Card {
                    digits: 1000 + number,
                },
            },
        });
        let address = match number % 2 {
            0 => IpAddr::V4(Ipv4Addr::LOCALHOST),
            _ => IpAddr::V6(Ipv6Addr::LOCALHOST),
        };
        *self.visits.entry(address).or_default() -= 1;
        self.latest = json!({"order": number, "tags": ["new", null, true]});
        self.notes.push(note);
        number.into()
    }
}

impl StateMachine for Shop {
    /// The note of a new order.
    type Command = String;
    type Answer = u64;

    fn apply(&mut self, note: String, _: &At) -> u64 {
        self.sell(note)
    }
}
