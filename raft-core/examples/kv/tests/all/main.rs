//! The tests of the example are in one binary, so that they are linked once.

mod checked;
mod checker;
mod damage;
mod processes;
mod steps;
