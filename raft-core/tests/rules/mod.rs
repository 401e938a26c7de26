//! The rules of elections, each with a test that fails without the rule. A comment "Without it"
//! says what would go wrong. The sentences of the Raft paper are quoted at their tests;
//! `docs/internals/figure2.md` lists them with the code.

mod actions;
mod configuration;
mod crashes;
mod elections;
mod heartbeats;
mod invalid_messages;
mod networks;
mod pause;
mod plain;
mod pre_votes;
mod promises;
mod quorum;
mod succession;
mod terms;
mod timeouts;
mod transfer;
mod votes;
