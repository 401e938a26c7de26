//! All tests form one binary, which saves build time.

mod cluster;
mod django;
mod existing;
mod foreign_keys;
mod indexes;
mod kills;
mod leaving;
mod ordinary;
mod replay;
mod shortages;
mod sql;
mod upgrade;
mod values;
mod work;
