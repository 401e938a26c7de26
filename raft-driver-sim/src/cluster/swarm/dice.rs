//! The source of a run's random choices: a seed, or the input of a fuzzer.

use core::time::Duration;
use std::collections::VecDeque;

use crate::random::{Random, Stream};

#[derive(Clone, Debug)]
pub(super) struct Dice {
    choices: Option<VecDeque<u8>>,
    random: Random,
}

impl Dice {
    pub(super) fn new(seed: u64, choices: Option<&[u8]>) -> Self {
        Dice {
            choices: choices.map(|bytes| bytes.to_vec().into()),
            random: Random::new(seed, Stream::Script),
        }
    }

    pub(super) fn is_used_up(&self) -> bool {
        self.choices.as_ref().is_some_and(VecDeque::is_empty)
    }

    pub(super) fn below(&mut self, bound: u64) -> u64 {
        match self.choices.as_mut().and_then(VecDeque::pop_front) {
            Some(byte) => u64::from(byte) * bound / 256,
            None => self.random.below(bound),
        }
    }

    pub(super) fn one_in(&mut self, cases: u64) -> bool {
        self.below(cases) == 0
    }

    pub(super) fn pick<T: Copy>(&mut self, options: &[T]) -> T {
        options[self.below(options.len() as u64) as usize]
    }

    pub(super) fn up_to(&mut self, most: Duration) -> Duration {
        Duration::from_micros(self.below(most.as_micros() as u64))
    }
}
