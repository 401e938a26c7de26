use std::net::SocketAddr;
use std::time::Duration;

use raft_driver_mio::ChangeError;

/// Call this on one of the three members.
fn grow(member: &Replicated<Shop>, new: &[(NodeId, SocketAddr)]) -> Result<(), ChangeError> {
    for &(id, address) in new {
        let change = member.add_voter(id, address.into());
        change.wait(Duration::from_secs(600))?; // or `change.await?`
    }
    Ok(())
}
