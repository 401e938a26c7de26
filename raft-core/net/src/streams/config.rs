//! The limits of connections.

use std::sync::Arc;
use std::time::Duration;

use quinn_proto::{
    AckFrequencyConfig, ClientConfig, ConnectionId, Endpoint, EndpointConfig,
    HashedConnectionIdGenerator, IdleTimeout, MtuDiscoveryConfig, ServerConfig, TransportConfig,
    VarInt,
};
use raft_core::NodeId;
use rustls::Error;

use super::keys::StreamKeys;

/// How much a peer may send before it is read: of one stream, and of all.
const STREAM_WINDOW: u32 = 1 << 20;
const WINDOW: u32 = 2 << 20;
/// One for frames, one for a bulk transfer.
const STREAMS: u32 = 2;
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// A guess, for the first packet of a connection. If it is lost, it is repeated after three times as long.
const INITIAL_RTT: Duration = Duration::from_millis(100);
/// Idle connections are kept, so that an entry after a pause waits for no handshake.
pub(crate) const KEEP_ALIVE: Duration = Duration::from_secs(3);
/// An acknowledgment waits for this many further packets, but no longer than the delay. Raft answers each entry itself, so no
/// commit waits for it. With more packets, a new connection would fill its window before the first acknowledgment.
const UNACKNOWLEDGED: u32 = 7;
const ACK_DELAY: Duration = Duration::from_millis(10);
/// The longest datagram that a connection searches for: a jumbo frame of 9,000 bytes, less the headers of IPv6 and UDP.
const LONGEST: u16 = 8952;

/// The limits of a connection that this node begins.
fn sender() -> TransportConfig {
    let (mut limits, mut acks) = (limits(), AckFrequencyConfig::default());
    // A gap is still reported at once.
    acks.ack_eliciting_threshold(VarInt::from_u32(UNACKNOWLEDGED))
        .max_ack_delay(Some(ACK_DELAY))
        .reordering_threshold(VarInt::from_u32(1));
    let mut search = MtuDiscoveryConfig::default();
    search.upper_bound(LONGEST);
    limits
        .mtu_discovery_config(Some(search))
        .ack_frequency_config(Some(acks))
        .keep_alive_interval(Some(KEEP_ALIVE));
    limits
}

/// A receiver only answers. So its datagrams prove to the sender that both directions work.
fn receiver() -> TransportConfig {
    let mut limits = limits();
    limits.mtu_discovery_config(None);
    limits
}

/// The limits of every connection.
fn limits() -> TransportConfig {
    let mut limits = TransportConfig::default();
    limits
        .max_concurrent_bidi_streams(VarInt::from_u32(0))
        .max_concurrent_uni_streams(VarInt::from_u32(STREAMS))
        .datagram_receive_buffer_size(None)
        .stream_receive_window(VarInt::from_u32(STREAM_WINDOW))
        .receive_window(VarInt::from_u32(WINDOW))
        .send_window(u64::from(WINDOW))
        .initial_rtt(INITIAL_RTT)
        .max_idle_timeout(IdleTimeout::try_from(IDLE_TIMEOUT).ok());
    limits
}

/// `may_fragment`: whether the network may split datagrams, which spoils the search for the longest one.
pub(super) fn endpoint(keys: &StreamKeys, may_fragment: bool, seed: [u8; 32]) -> Endpoint {
    let (reset, ids) = keys.reset();
    let mut config = EndpointConfig::new(Arc::new(reset));
    // The first byte tells our datagrams from those of QUIC only while this is off.
    config.grease_quic_bit(false).supported_versions(vec![1]);
    // It refuses only a length that UDP cannot have.
    let _ = config.max_udp_payload_size(LONGEST);
    config.cid_generator(move || Box::new(HashedConnectionIdGenerator::from_key(ids)));
    // Each connection that is accepted has a configuration of its own. This one only shows us first packets.
    let server = server(keys, keys.me).ok();
    Endpoint::new(Arc::new(config), server, !may_fragment, Some(seed))
}

/// For a connection that `peer` begins.
pub(super) fn server(keys: &StreamKeys, peer: NodeId) -> Result<Arc<ServerConfig>, Error> {
    let mut config = ServerConfig::with_crypto(Arc::new(keys.server(peer)?));
    config
        .transport_config(Arc::new(receiver()))
        .migration(false);
    // A first packet is accepted or ignored at once, so none waits.
    config.max_incoming(1).incoming_buffer_size(0);
    Ok(Arc::new(config))
}

/// For a connection to `peer` whose first packet has this id.
pub(super) fn client(
    keys: &StreamKeys,
    peer: NodeId,
    id: ConnectionId,
) -> Result<ClientConfig, Error> {
    let mut config = ClientConfig::new(Arc::new(keys.client(peer)?));
    config.transport_config(Arc::new(sender()));
    config.initial_dst_cid_provider(Arc::new(move || id));
    Ok(config)
}
