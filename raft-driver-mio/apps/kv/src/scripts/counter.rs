//! Translates the scripts with which django-redis increments a counter. If they are refused, it
//! reads and then writes, and loses increments.

use crate::call::{Call, Parsed};
use crate::command::{Expiry, Returns, Set, When, Write};
use crate::reply::Reply;

use super::lock::position;
use super::value::Input;

/// The value that a missing key has during the transaction. It is no number, and random, so that no
/// client stores it.
const PLACEHOLDER: &[u8] = b"\xff\x9e\x1c\xd7\x52\xb3\x08\xe6\x7a\xc1\x35\xf4\x8d\x60\xab\x29";

/// `EVAL script 1 key increment`
pub(super) fn write(creates_key: bool, call: &Call) -> Parsed<Write> {
    let key = call.key(position(Input::Key(0), call)?);
    let add = Write::Add {
        key: key.clone(),
        by: call.integer(position(Input::Argument(0), call)?)?,
    };
    if creates_key {
        return Ok(add);
    }
    // The log has no conditional increment, and a new kind of write would keep a cluster from going
    // back to the previous release. So a placeholder makes the increment of a missing key fail, and
    // is then deleted again.
    let block = Write::Set(Set {
        key: key.clone(),
        value: PLACEHOLDER.into(),
        expiry: Expiry::Never,
        when: When::Missing,
        get: false,
    });
    let unblock = Write::Delete {
        keys: vec![key],
        when: When::Equal(PLACEHOLDER.into()),
    };
    Ok(Write::Transaction {
        watched: Vec::new(),
        steps: vec![block, add, unblock],
        script: Some(Returns::Counter),
    })
}

/// The script's result, from the replies of its transaction.
pub(super) fn result(replies: &[Reply]) -> Reply {
    match replies {
        [Reply::Nil, sum, _] => sum.clone(),
        _ => Reply::Nil,
    }
}
