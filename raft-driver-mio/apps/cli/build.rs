//! Stops a build for Windows with one clear message, instead of an error for each call that only
//! Unix has.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_CFG_WINDOWS").is_some() {
        println!(
            "cargo::error=the `raft` binary does not run on Windows: use WSL (https://learn.microsoft.com/windows/wsl/install). \
             The libraries do run here: see raft-driver-mio/docs/reference/systems.md"
        );
    }
}
