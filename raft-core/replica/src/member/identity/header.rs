//! The first bytes of every packet except a handshake. They name the cluster and the incarnations of both ends.

/// No frame without a header begins with this byte.
const MARK: u8 = 0xf5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) cluster_id: u64,
    /// The incarnations of the sender and of the receiver.
    pub(crate) from: u32,
    pub(crate) to: u32,
}

impl Header {
    pub(crate) const LENGTH: usize = 17;

    /// The encoded header, followed by `content`.
    pub(crate) fn before(self, content: &[u8]) -> Vec<u8> {
        [
            &[MARK][..],
            &self.cluster_id.to_le_bytes(),
            &self.from.to_le_bytes(),
            &self.to.to_le_bytes(),
            content,
        ]
        .concat()
    }

    pub(crate) fn read(bytes: &[u8]) -> Option<Header> {
        let (cluster_id, rest) = bytes.strip_prefix(&[MARK])?.split_first_chunk()?;
        let (from, rest) = rest.split_first_chunk()?;
        Some(Header {
            cluster_id: u64::from_le_bytes(*cluster_id),
            from: u32::from_le_bytes(*from),
            to: u32::from_le_bytes(*rest.first_chunk()?),
        })
    }
}
