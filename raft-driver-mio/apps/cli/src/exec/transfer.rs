//! Passes the file with the node's prepared transfer from the supervisor to the child's keeper.
//!
//! Only that keeper knows when the child and all its descendants are dead, so only it may send the
//! transfer. Whoever has the file can break a lease. So it travels over the keeper's socket, ahead
//! of the first order, and no other process inherits it.
//!
//! After an error the keeper works without the file, which costs only an election timeout.

use std::fs::File;
use std::io::{IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;

use raft_driver_mio::driver::TransferSender;
use rustix::cmsg_space;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};

/// A descriptor needs a byte to travel with. If the keeper cannot receive the descriptor, this one
/// does no harm at the start of the first order.
const CARRIER: &[u8] = b" ";

/// Queues the file for a keeper that is about to start. Returns the option that tells it so.
pub(super) fn pass(file: &File, keeper: &UnixStream) -> Option<String> {
    let files = [file.as_fd()];
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&files));
    let data = [IoSlice::new(CARRIER)];
    sendmsg(keeper, &data, &mut control, SendFlags::empty()).ok()?;
    Some(format!("--transfer-of={}", std::process::id()))
}

/// Receives the file from the supervisor, which has this pid.
pub(super) fn receive(supervisor: &UnixStream, pid: u32) -> Option<TransferSender> {
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut carrier = [0; CARRIER.len()];
    let mut data = [IoSliceMut::new(&mut carrier)];
    recvmsg(supervisor, &mut data, &mut control, RecvFlags::CMSG_CLOEXEC).ok()?;
    let RecvAncillaryMessage::ScmRights(mut files) = control.drain().next()? else {
        return None;
    };
    TransferSender::of_parent(files.next()?.into(), pid).ok()
}
