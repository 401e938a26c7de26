//! The first bytes of every packet except a handshake. They name the cluster, the incarnations of
//! both ends, and the sending process.

/// No frame without a header begins with one of these bytes.
const MARK: u8 = 0xf5;
const MARK_WITH_PROCESS: u8 = 0xf6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) cluster_id: u64,
    /// The incarnations of the sender and of the receiver.
    pub(crate) from: u32,
    pub(crate) to: u32,
    /// Only datagrams have it, once the receiver's handshake has been checked.
    pub(crate) process: Option<u64>,
}

impl Header {
    /// The length without a process.
    pub(crate) const LENGTH: usize = 17;

    /// The encoded header, followed by `content`.
    pub(crate) fn before(self, content: &[u8]) -> Vec<u8> {
        let process = self.process.map(u64::to_le_bytes);
        [
            &[process.map_or(MARK, |_| MARK_WITH_PROCESS)][..],
            &self.cluster_id.to_le_bytes(),
            &self.from.to_le_bytes(),
            &self.to.to_le_bytes(),
            process.as_ref().map_or(&[], |bytes| bytes),
            content,
        ]
        .concat()
    }

    /// The header at the start of `bytes`, and its length.
    pub(crate) fn read(bytes: &[u8]) -> Option<(Header, usize)> {
        let (mark, rest) = bytes.split_first()?;
        let (cluster_id, rest) = rest.split_first_chunk()?;
        let (from, rest) = rest.split_first_chunk()?;
        let (to, rest) = rest.split_first_chunk()?;
        let process = match *mark {
            MARK => None,
            MARK_WITH_PROCESS => Some(u64::from_le_bytes(*rest.first_chunk()?)),
            _ => return None,
        };
        let header = Header {
            cluster_id: u64::from_le_bytes(*cluster_id),
            from: u32::from_le_bytes(*from),
            to: u32::from_le_bytes(*to),
            process,
        };
        Some((
            header,
            Header::LENGTH + process.map_or(0, |_| size_of::<u64>()),
        ))
    }
}
