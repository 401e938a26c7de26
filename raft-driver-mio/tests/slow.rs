//! The tests that take long to compile, because each listing of the manual has its own type of
//! state machine. An ignored test would still be compiled, so `cargo test` builds this binary only
//! with `--test slow`, as in `.ci/run`.

mod common;
mod guide;
