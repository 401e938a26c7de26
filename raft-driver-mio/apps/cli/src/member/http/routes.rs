//! The HTTP routes and their responses.

use std::sync::atomic::Ordering;
use std::sync::{Mutex, PoisonError};

use raft_driver_mio::Status;
use raft_driver_mio::driver::MetricsWriter;
use serde_json::{Value, json};

use super::source::Source;
use crate::hooks;

const OK: &str = "200 OK";
const UNAVAILABLE: &str = "503 Service Unavailable";

pub(super) struct Response {
    status: &'static str,
    /// The content type and other headers.
    headers: &'static str,
    body: String,
    /// Whether the body is left out, because the request was HEAD.
    head_only: bool,
}

impl Response {
    fn new(status: &'static str, headers: &'static str, body: String) -> Response {
        Response {
            status,
            headers,
            body,
            head_only: false,
        }
    }

    fn error(status: &'static str, text: &str) -> Response {
        let headers = "text/plain; charset=utf-8\r\nAllow: GET, HEAD, OPTIONS";
        Response::new(status, headers, format!("{text}\n"))
    }

    fn json(yes: bool, body: &Value) -> Response {
        let status = if yes { OK } else { UNAVAILABLE };
        Response::new(
            status,
            "application/json",
            crate::wording::for_operator(format!("{body}\n")),
        )
    }

    pub(super) fn bytes(self) -> Vec<u8> {
        let status = self.status;
        let headers = self.headers;
        let length = self.body.len();
        let mut text = format!(
            "HTTP/1.1 {status}\r\nContent-Type: {headers}\r\nContent-Length: {length}\r\n\
             Cache-Control: no-store\r\nConnection: close\r\n\r\n"
        );
        if !self.head_only {
            text += &self.body;
        }
        text.into_bytes()
    }
}

pub(super) fn bad_request() -> Response {
    Response::error("400 Bad Request", "this is not an HTTP/1.1 request")
}

pub(super) fn too_large() -> Response {
    let status = "431 Request Header Fields Too Large";
    Response::error(status, "too many headers, or headers too long")
}

/// Routes a request. HEAD and OPTIONS are supported because load balancers use them.
pub(super) fn respond(method: &str, target: &str, source: &Mutex<Source>) -> Response {
    if !["GET", "HEAD", "OPTIONS"].contains(&method) {
        return Response::error("405 Method Not Allowed", "use GET, HEAD or OPTIONS");
    }
    let source = &mut *source.lock().unwrap_or_else(PoisonError::into_inner);
    let mut response = match path_of(target) {
        "/leader" => leader(source),
        "/livez" => {
            let alive = source.status().is_some();
            Response::json(alive, &json!({ "alive": alive }))
        }
        "/readyz" => ready(source.status()),
        "/status" => match source.status().map(serde_json::to_value) {
            Some(Ok(status)) => Response::json(true, &status),
            Some(Err(_)) | None => Response::json(false, &json!({ "alive": false })),
        },
        "/metrics" => {
            let headers = "text/plain; version=0.0.4; charset=utf-8";
            let node = source.node.clone();
            let failures = hooks::FAILURES.load(Ordering::Relaxed);
            let mut text = node.metrics_from(source.status());
            let mut own = MetricsWriter::new(&node);
            let help = "How often a hook failed or timed out.";
            own.add("hook_failures_total", help, Some(failures));
            text += &own.finish();
            text.extend(source.store.upgrade().map(|store| store.metrics()));
            Response::new(OK, headers, text)
        }
        _ => {
            let paths = "the paths are /leader, /livez, /readyz, /status and /metrics";
            Response::error("404 Not Found", paths)
        }
    };
    response.head_only = method == "HEAD";
    response
}

/// The path in the target of a request, which may be a whole URL (RFC 9112, 3.2.2).
fn path_of(target: &str) -> &str {
    let target = target.split('?').next().unwrap_or(target);
    match target.split_once("://") {
        Some((_, rest)) if !target.starts_with('/') => rest.find('/').map_or("/", |at| &rest[at..]),
        _ => target,
    }
}

/// Reports whether this node is ready, and why.
fn ready(status: Option<&Status>) -> Response {
    let Some(status @ Status { log: Some(log), .. }) = status else {
        return Response::json(false, &json!({ "ready": false }));
    };
    let me = log
        .members
        .iter()
        .find(|member| member.id == status.node_id);
    let joined = me.is_some_and(|me| me.votes || me.learner);
    let lacks = me.and_then(|me| me.lacks);
    let ready = status.is_ready();
    let body = json!({
        "ready": ready,
        "leader": status.leader,
        "joined": joined,
        "lacks": lacks,
        "caught_up": me.and_then(|me| me.caught_up),
        "term_committed": log.term_committed,
        "cannot_commit": log.cannot_commit,
        "waits_for": log.waits_for,
        "stopping": log.stopping,
    });
    Response::json(ready, &body)
}

/// Reports whether this node may act as leader right now. Never waits for the node.
fn leader(source: &Source) -> Response {
    let active = source.node.serving().is_some();
    let lease = source.node.lease();
    let status = source.node.latest();
    let body = json!({
        "active": active,
        "term": status.term,
        "leader": status.leader,
        "lease_remaining_seconds": lease.map_or(0.0, |(_, left)| left.as_secs_f64()),
    });
    Response::json(active, &body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_with_the_whole_log_is_ready_only_while_it_can_commit() {
        for (field, value, expected) in [
            ("term_committed", json!(true), OK),
            ("term_committed", json!(false), UNAVAILABLE),
            ("cannot_commit", json!("disk_full"), UNAVAILABLE),
            ("stopping", json!(true), UNAVAILABLE),
            ("waits_for", json!("its seat"), UNAVAILABLE),
        ] {
            let me = json!({ "id": 0, "votes": true, "lacks": 0 });
            let mut log = json!({ "members": [me], "term_committed": true });
            log[field] = value.clone();
            let mut status = Status::default();
            status.leader = Some(status.node_id);
            status.log = serde_json::from_value(log).unwrap();
            let response = ready(Some(&status));
            assert_eq!(response.status, expected);
            assert!(response.body.contains(&format!("\"{field}\":{value}")));
        }
    }
}
