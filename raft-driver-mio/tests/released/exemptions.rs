//! States that 0.2.0 has stored although they read back changed. It has appended the affected field
//! to each image, which exempts that field from the check for lost data.
//!
//! Both samples in `library/` are the directory of an only voter with a price in euros and one in
//! yen. `exempt-snapshot` has them in a snapshot, and `exempt-last-state` in the file `last-state`.

use raft_driver_mio::{At, Start, StateMachine, replicate};
use serde::{Deserialize, Serialize};

use super::V0_2_0;
use super::lost_data::settings;
use crate::common::directory;

/// The first variant also accepts the second.
#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged)]
enum Price {
    Euros { cents: u64 },
    Foreign { cents: u64, currency: String },
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct PriceList {
    prices: Vec<Price>,
}

impl StateMachine for PriceList {
    type Command = (u64, Option<String>);
    type Answer = usize;

    fn apply(&mut self, (cents, currency): Self::Command, _: &At) -> usize {
        self.prices.push(match currency {
            Some(currency) => Price::Foreign { cents, currency },
            None => Price::Euros { cents },
        });
        self.prices.len()
    }
}

#[test]
fn a_field_with_a_stored_exemption_does_not_prevent_a_start() {
    const FIELD: &[u8] = b"prices.currency";
    for image in [
        "library/exempt-snapshot/snapshots/5-1",
        "library/exempt-last-state/last-state",
    ] {
        let bytes = V0_2_0.read(image);
        assert!(bytes.windows(FIELD.len()).any(|window| window == FIELD));
    }
    for sample in ["exempt-snapshot", "exempt-last-state"] {
        let root = directory();
        let dir = root.path().join(sample);
        V0_2_0.unpack(&format!("library/{sample}"), &dir);
        let node = replicate(settings(&dir, Start::Restart), PriceList::default()).expect(sample);
        assert_eq!(node.propose((7, None)), Ok(3), "{sample}");
    }
}
