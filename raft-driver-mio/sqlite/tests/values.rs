//! A value that a client reads and passes back as a parameter must be the same value.

use raft_sqlite::Command;
use serde_json::{Value, json};

use crate::sql::{Db, command};

pub fn with(sql: &str, parameters: &[Value]) -> Command {
    let mut command = command(&[sql]);
    command.sql[0].1 = parameters.to_vec();
    command
}

#[test]
fn every_value_survives_a_round_trip() {
    let literals = "NULL; 0; -9223372036854775808; 9223372036854775807; 1.0; 0.1; 1e19; 5e-324;
        9e999; -9e999; ''; '[1,2]'; 'é' || char(0) || 'x'; CAST(x'61ff' AS TEXT); x''; x'00ff'";
    let mut db = Db::new();
    let is_changed = |literal: &&str| {
        let select = format!("SELECT {literal}");
        let read = db.query(&select).unwrap();
        assert_eq!(json!(db.apply(&[&select]).unwrap().1), read);
        let read: Value = serde_json::from_str(&read[0][0].to_string()).unwrap();
        let compare = format!("SELECT ?1 IS {literal} AND typeof(?1) = typeof({literal})");
        let compare = with(&compare, &[read]);
        let query = db.0.reader().unwrap().query(&compare).unwrap();
        [query, db.run(compare)].map(|it| it.unwrap().1) != [[json!([1])], [json!([1])]]
    };
    let changed = Vec::from_iter(literals.split(';').filter(is_changed));
    assert_eq!(changed, [""; 0]);
}

#[test]
fn other_arrays_and_objects_are_json_text() {
    let mut db = Db::new();
    for value in [
        json!([1, 256]),
        json!([1.0]),
        json!(["a"]),
        json!({ "text": [97] }),
        json!({ "real": "Infinity", "other": 1 }),
    ] {
        let text = value.to_string();
        let rows = db.run(with("SELECT ?", &[value])).unwrap().1;
        assert_eq!(rows, [json!([text])]);
    }
}
