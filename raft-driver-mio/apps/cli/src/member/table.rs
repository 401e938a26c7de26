//! The `[[node]]` table of a configuration file that all hosts share.

use serde::Deserialize;

use super::peers::is_at;
use crate::input::address;

/// One node's entry in the table.
#[derive(Deserialize)]
pub(super) struct Entry {
    pub(super) id: u64,
    pub(super) address: String,
    host: Option<String>,
    pub(super) listen: Option<String>,
    pub(super) http: Option<String>,
    pub(super) kv: Option<String>,
    #[serde(rename = "kv-address", alias = "kv_address")]
    pub(super) kv_address: Option<String>,
    #[serde(default)]
    pub(super) witness: bool,
    /// The keys that do not belong here.
    #[serde(flatten)]
    pub(super) unknown: toml::Table,
}

impl Entry {
    pub(super) fn names_store(&self) -> bool {
        self.kv.is_some() || self.kv_address.is_some()
    }

    /// Where a client reaches this node's store. `common` is the `kv` outside the table.
    pub(super) fn store(&self, common: Option<&str>, is_here: bool) -> Option<String> {
        if self.kv_address.is_some() {
            return self.kv_address.clone();
        }
        // An invalid address is reported by the node that it belongs to.
        let kv = address::listen_kv(self.kv.as_deref().or(common)?).ok()?;
        let is_here =
            is_here || address::listen(&self.address).is_ok_and(|at| at.ip().is_loopback());
        if kv.ip().is_unspecified() {
            let (host, _) = self.address.trim().rsplit_once(':')?;
            return Some(format!("{host}:{}", kv.port()));
        }
        (is_here || !kv.ip().is_loopback()).then(|| kv.to_string())
    }
}

/// The entry with this id, or else the entry of this host.
pub(super) fn find<'a>(
    nodes: &'a [Entry],
    id: Option<u64>,
    host: &str,
) -> Result<&'a Entry, String> {
    // A host may be named in full or by its first label.
    let label = host.split('.').next().unwrap_or(host);
    let is_here =
        |name: &String| name.eq_ignore_ascii_case(host) || name.eq_ignore_ascii_case(label);
    let is_named = nodes
        .iter()
        .any(|entry| entry.host.as_ref().is_some_and(is_here));
    let matching = nodes.iter().filter(|entry| match id {
        Some(id) => entry.id == id,
        None if is_named => entry.host.as_ref().is_some_and(is_here),
        None => entry.host.is_none() && is_at(&entry.address, host),
    });
    let all: Vec<String> = nodes.iter().map(|entry| entry.id.to_string()).collect();
    let all = all.join(", ");
    match (matching.collect::<Vec<_>>().as_slice(), id) {
        ([entry], _) => Ok(entry),
        ([], Some(id)) => Err(format!(
            "id: {id} is not among the nodes in the file: {all}"
        )),
        ([], None) => Err(format!(
            "id: no node in the file has the host {host}: pass --id, or add `host` to one of the nodes {all}"
        )),
        (_, Some(id)) => Err(format!("node: two nodes have the id {id}")),
        (_, None) => Err(format!("node: two nodes have the host {host}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_named_as_other_hosts_reach_it() {
        let store = |keys, common| {
            let entry: Entry =
                toml::from_str(&format!("id = 1\naddress = 'a:1'\n{keys}")).expect("an entry");
            entry.store(common, false).unwrap_or_default()
        };
        assert_eq!(store("kv = '10.0.0.1:2'", Some("[::]:3")), "10.0.0.1:2");
        assert_eq!(store("", Some("[::]:3")), "a:3");
        assert_eq!(store("kv-address = 'b:4'", Some("[::]:3")), "b:4");
        assert_eq!(store("kv = 'localhost:2'", None), "");
        assert_eq!(store("", None), "");
    }

    #[test]
    fn a_node_is_found_by_its_id_or_else_by_its_host() {
        let text = "[[node]]\nid = 1\naddress = \"a:1\"\nhost = \"alpha\"\n\
                    [[node]]\nid = 2\naddress = \"b:1\"\nhost = \"beta.example\"\n\
                    [[node]]\nid = 3\naddress = \"c:1\"\n[[node]]\nid = 3\naddress = \"d:1\"\n";
        let file: std::collections::BTreeMap<String, Vec<Entry>> =
            toml::from_str(text).expect("a table");
        let find = |id, host| super::find(&file["node"], id, host).map(|entry| entry.id);
        assert_eq!(find(Some(2), "alpha"), Ok(2));
        assert_eq!(find(None, "ALPHA.example"), Ok(1));
        assert_eq!(find(None, "beta.example"), Ok(2));
        assert_eq!(find(None, "c"), Ok(3));
        for (id, host, part) in [
            (
                Some(4),
                "alpha",
                "id: 4 is not among the nodes in the file: 1, 2, 3",
            ),
            (None, "beta", "the host beta: pass --id"),
            (Some(3), "alpha", "two nodes have the id 3"),
        ] {
            let error = find(id, host).expect_err(part);
            assert!(error.contains(part), "{error}");
        }
    }
}
