//! The client protocol: one line for each request, and one for its reply.
//!
//! A reply is `ok`, `value VALUE`, `failed: REASON` if the request had no effect, or
//! `unknown: REASON` if it may have had one.

use kv_example::Result;
use kv_example::service::Input;
use kv_example::store::{Command, Request};
use raft_core::Failure;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::oneshot;

use crate::Inbox;
use crate::arguments::{loopback, node_id};

const REQUESTS: &str = "the requests are: get KEY, put KEY VALUE, append KEY VALUE, delete KEY, add ID ADDRESS, remove ID";
const MAX_LINE_BYTES: u64 = 1 << 20;

/// Reads a line. An incomplete one is an error, because it could be the beginning of a longer
/// value.
pub(crate) async fn read_line(stream: &mut BufReader<TcpStream>) -> Result<String> {
    let mut line = String::new();
    stream.take(MAX_LINE_BYTES).read_line(&mut line).await?;
    let line = line.strip_suffix('\n').ok_or("the line is incomplete")?;
    Ok(line.trim_end_matches('\r').to_owned())
}

fn parse(line: &str) -> Result<Request> {
    Ok(match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["get", key] => Request::Get(key.into()),
        ["put", key, value] => Request::Write(Command::Put(key.into(), value.into())),
        ["append", key, value] => Request::Write(Command::Append(key.into(), value.into())),
        ["delete", key] => Request::Write(Command::Delete(key.into())),
        ["add", id, address] => Request::Add(node_id(id)?, loopback(address)?.to_string()),
        ["remove", id] => Request::Remove(node_id(id)?),
        _ => return Err(REQUESTS.into()),
    })
}

/// Serves a client that has sent its first line. An invalid line ends the connection, so that no
/// web page can hide a request in a POST.
pub(crate) async fn serve(
    mut stream: BufReader<TcpStream>,
    mut line: String,
    inbox: Inbox,
) -> Result<()> {
    loop {
        let request = match parse(&line) {
            Ok(request) => request,
            Err(error) => {
                return Ok(stream
                    .write_all(format!("failed: {error}\n").as_bytes())
                    .await?);
            }
        };
        let (client, reply) = oneshot::channel();
        inbox.send(Ok(Input::Request(client, request))).await?;
        let reply = match reply.await? {
            Ok(None) => "ok\n".to_owned(),
            Ok(Some(value)) => format!("value {value}\n"),
            Err(why @ Failure::Unknown) => format!("unknown: {why}\n"),
            Err(why) => format!("failed: {why}\n"),
        };
        stream.write_all(reply.as_bytes()).await?;
        line = read_line(&mut stream).await?;
    }
}
