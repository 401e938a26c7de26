//! All integration tests of this crate form one binary, so that they are linked only once.

mod frame;
