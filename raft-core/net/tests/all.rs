//! All integration tests of this crate form one binary, so that they are linked only once.

mod clusters;
mod forgeries;
mod frame;
mod network;
mod replays;
mod scripted;
