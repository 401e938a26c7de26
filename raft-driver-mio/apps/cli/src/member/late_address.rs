//! Waits until this host has the addresses that the member listens on.
//!
//! An address may appear after the node starts: DHCP or a VPN assigns it, or IPv6 is still checking
//! it for duplicates. A node that exited instead would depend on its service manager to keep
//! trying.

use std::io::ErrorKind;
use std::net::UdpSocket;
use std::thread;
use std::time::Duration;

use raft_driver_mio::Settings;
use raft_driver_mio::control::Starting;
use raft_driver_mio::error::StartError;
use signal_hook::consts::{SIGINT, SIGQUIT, SIGTERM};
use signal_hook::iterator::Signals;
use tracing::{info, warn};

use super::options::Options;
use super::{Refusal, explain, systemd};
use crate::input::address::Listen;

/// How often a missing address is checked. A notification would need other code for each system,
/// and configuring an address takes longer.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What a start does if an address is missing.
pub(crate) enum IfMissing<'a> {
    /// Wait for it, or for a signal that stops the process.
    Wait(&'a mut Signals),
    /// Continue, and fail to bind it.
    Fail,
}

/// Returns when all addresses exist, and updates `settings` with the index of an interface that has
/// appeared.
pub(super) fn wait(
    options: &Options,
    settings: &mut Settings,
    if_missing: IfMissing<'_>,
) -> Result<(), Refusal> {
    let IfMissing::Wait(signals) = if_missing else {
        return Ok(());
    };
    let node = settings.id.0;
    let listen = options.listen(settings.id, &settings.peers)?;
    let addresses = [
        ("listen", Some(&listen)),
        ("http", options.http.as_ref()),
        ("kv", options.kv.as_ref()),
        ("kv-sentinel", options.sentinel()),
    ];
    for (option, address) in addresses {
        let Some(address) = address.filter(|address| is_missing(address)) else {
            continue;
        };
        // No address would fix these errors.
        let valid = settings.validate().map_err(StartError::Settings);
        valid.map_err(|error| explain(&error))?;
        let remedy = "the node starts as soon as this host has the address. If it never will, correct the option and restart the node";
        let mut control = Starting::new(settings);
        let sentence =
            format!("node {node} is waiting for the address {address} of --{option}: {remedy}");
        warn!(event = "waiting_for_address", node, option, %address, remedy);
        systemd::waiting_for(address);
        while is_missing(address) {
            if signals
                .pending()
                .any(|signal| matches!(signal, SIGTERM | SIGINT | SIGQUIT))
            {
                let error = format!("stopped while waiting for the address {address}");
                return Err(Refusal { error, status: 0 });
            }
            match &mut control {
                Some(control) => control.serve(POLL_INTERVAL, &sentence),
                None => thread::sleep(POLL_INTERVAL),
            }
        }
        info!(event = "address_appeared", node, option, %address);
    }
    settings.listen = listen.socket_address().into();
    Ok(())
}

/// Any other problem, such as a port in use, is reported when the address is bound.
fn is_missing(listen: &Listen) -> bool {
    listen.resolve().is_none_or(|mut address| {
        address.set_port(0);
        UdpSocket::bind(address).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
    })
}
