//! Parses listen addresses, and the store's address or URL.

use percent_encoding::percent_decode_str;
pub(crate) use raft_driver_mio::input::address::Listen;
use raft_driver_mio::input::address::{self, without_prefix};

const REDIS_PORT: u16 = 6379;

pub(crate) const HOST_NAME_HINT: &str =
    "If a [[node]] entry has a host name as its address, add `listen` to it";

pub(crate) fn listen(text: &str) -> Result<Listen, String> {
    address::listen(text).map_err(|error| format!("{error}. {HOST_NAME_HINT}"))
}

pub(crate) fn listen_http(text: &str) -> Result<Listen, String> {
    let url = without_prefix(text.trim(), "http://");
    listen(url.map_or(text, |rest| rest.trim_end_matches('/')))
}

/// A member and its clients share the `kv` key and `RAFT_KV`, so both accept a URL.
pub(crate) fn listen_kv(text: &str) -> Result<Listen, String> {
    let store = Store::parse(text)?;
    if store.password.is_some() {
        return Err(
            "a member reads its password from --kv-password-file: remove it from the URL"
                .to_owned(),
        );
    }
    if store.needs_tls {
        return Err(
            "a member enables TLS with --kv-tls-cert-file: use ADDRESS:PORT here".to_owned(),
        );
    }
    listen(&store.address)
}

/// `HOST[:PORT]` or `redis[s]://[[default]:PASSWORD@]HOST[:PORT][/0]`.
pub(crate) struct Store {
    /// `HOST:PORT`.
    pub(crate) address: String,
    pub(crate) password: Option<String>,
    pub(crate) needs_tls: bool,
}

impl Store {
    /// Errors never quote the input, which may contain a password.
    pub(crate) fn parse(text: &str) -> Result<Store, &'static str> {
        let text = text.trim();
        let (scheme, rest) = text.split_once("://").unwrap_or(("redis", text));
        let needs_tls = match &*scheme.to_ascii_lowercase() {
            "redis" | "valkey" => false,
            "rediss" | "valkeys" => true,
            _ => {
                return Err(
                    "unsupported scheme: use redis://HOST:PORT, or rediss://HOST:PORT for TLS",
                );
            }
        };
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        if !matches!(user, "" | "default") {
            return Err("the only user is `default`: use redis://:PASSWORD@HOST:PORT");
        }
        let (host, database) = rest.split_once('/').unwrap_or((rest, ""));
        if !matches!(database, "" | "0") || host.contains('?') {
            return Err(
                "only database 0 is supported, without URL parameters: use redis://HOST:PORT",
            );
        }
        // The resolver would interpret a bare port number as an IPv4 address.
        if host.starts_with(':') && !host.starts_with("::")
            || host.bytes().all(|byte| byte.is_ascii_digit())
        {
            return Err("the host is missing: use HOST:PORT, such as localhost:6379");
        }
        let password = percent_decode_str(password)
            .decode_utf8()
            .map_err(|_| "the password is not UTF-8: write a percent sign as %25")?;
        Ok(Store {
            address: if host.contains(':') && !host.ends_with(']') {
                host.to_owned()
            } else {
                format!("{host}:{REDIS_PORT}")
            },
            password: (!password.is_empty()).then(|| password.into_owned()),
            needs_tls,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_store_is_named_by_an_address_or_a_url() {
        for (text, address, password) in [
            ("host", "host:6379", None),
            (" host:1\r", "host:1", None),
            ("REDIS://[::1]/", "[::1]:6379", None),
            ("redis://:a%2Fb@c@host:1/0", "host:1", Some("a/b@c")),
            ("redis://default:x@host", "host:6379", Some("x")),
        ] {
            let store = Store::parse(text).expect(text);
            assert_eq!(
                (&*store.address, store.password.as_deref()),
                (address, password)
            );
        }
        for text in [
            "",
            "6379",
            ":6379",
            "http://host",
            "redis://host/1",
            "redis://host?db=1",
            "redis://u:x@host",
        ] {
            assert!(Store::parse(text).is_err(), "{text}");
        }
        assert!(listen_kv("rediss://localhost").is_err());
        assert!(listen_kv("redis://:x@localhost").is_err());
        assert_eq!(listen_kv("redis://localhost"), listen("127.0.0.1:6379"));
    }
}
