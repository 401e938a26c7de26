//! Our side of the comparison.

use std::time::Instant;

use crate::cluster::{Cluster, Result};
use crate::{Sample, begin_turn, cpu_time, is_running};

pub(crate) fn run(in_flight: u64) -> Result<Sample> {
    let started = Instant::now();
    let mut cluster = Cluster::start(|| started.elapsed())?;
    begin_turn();
    let began = Instant::now();
    let cpu = cpu_time();
    while is_running() {
        cluster.round(in_flight - cluster.in_flight())?;
    }
    while cluster.in_flight() > 0 {
        cluster.round(0)?;
    }
    let sample = Sample::since(began, cpu, cluster.completed());
    cluster.verify()?;
    Ok(sample)
}
