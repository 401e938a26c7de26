//! Turns the requests on the control socket into those of the member, and its replies into JSON.

use std::sync::mpsc::sync_channel;

use raft_replica::member::{Admin, Reply};
use serde_json::json;

use super::Driver;
use crate::clock::now;
use crate::command::Command;
use crate::control::{Request, Response, error_response, request_reload};
use crate::error::Stopped;

impl Driver {
    /// Handles one request line from the control socket.
    pub(super) fn respond(&mut self, line: &[u8]) -> Response {
        match serde_json::from_slice(line) {
            Err(error) => {
                return Response::Line(error_response(&format!("invalid request: {error}")));
            }
            Ok(Request::Status) => return Response::Line(self.status().to_line()),
            Ok(Request::Watch) => return Response::Watch,
            Ok(Request::Reload) => return request_reload(self.turn.reloader.as_ref()),
            Ok(Request::Describe) => {
                let response = json!({ "ok": true, "description": self.shared.description() });
                return Response::Line(response.to_string());
            }
            Ok(Request::Compare) => return self.respond_with_reply(Admin::Compare),
            Ok(Request::Transfer { to }) => return self.respond_with_reply(Admin::Transfer(to)),
            #[cfg(feature = "replication")]
            Ok(Request::ContinueChange { plan }) => {
                return self.respond_with_reply(Admin::Change(plan));
            }
            Ok(Request::Isolate { on }) => self.execute(Command::Isolate(on)),
            Ok(Request::Pause) => _ = self.ask(Admin::SetPaused(true)),
            Ok(Request::Resume) => _ = self.ask(Admin::SetPaused(false)),
            Ok(Request::ConfirmCopy) => _ = self.ask(Admin::ConfirmCopy),
            Ok(Request::AskPeers) => self.network.endpoint.request_reports(now()),
        }
        Response::Line(json!({ "ok": true }).to_string())
    }

    fn respond_with_reply(&mut self, request: Admin) -> Response {
        let may_be_deferred = request == Admin::Compare;
        match self.ask(request) {
            None if may_be_deferred => {
                let (client, response) = sync_channel(1);
                self.turn
                    .waiting_clients
                    .insert(self.turn.last_token, client);
                Response::Later(response)
            }
            reply => Response::Line(self.response_to(reply)),
        }
    }

    pub(super) fn response_to(&self, reply: Option<Reply>) -> String {
        match reply {
            Some(Reply::Change(Ok(rest))) => {
                let mut plan = json!(rest);
                plan["waits_for"] = rest.waits_for().into();
                json!({ "ok": true, "plan": plan }).to_string()
            }
            Some(Reply::Change(Err(error))) => error_response(&error.to_string()),
            Some(Reply::Transfer(Ok(to)) | Reply::TransferPending(to)) => {
                let term = self.member.view().term;
                let stopping = self.member.stats().waits_for_host;
                json!({ "ok": true, "to": to, "term": term, "stopping": stopping }).to_string()
            }
            Some(Reply::Transfer(Err(error))) => error_response(&error.to_string()),
            Some(Reply::Compared(Ok(compared))) => {
                json!({ "ok": true, "comparison": compared }).to_string()
            }
            Some(Reply::Compared(Err(error))) => error_response(&error.to_string()),
            _ => error_response(&Stopped.to_string()),
        }
    }
}
