//! TLS on the store's port. The program openssl makes the certificates.
#![allow(
    deprecated,
    reason = "ring has no post-quantum algorithms, but QUIC uses it already"
)]

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use rustix::process::Signal;
use rustls::crypto::ring::default_provider;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::common::PATIENCE;
use crate::common::hosts::{Hosts, Node, raft, said};

/// Writes NAME.crt and NAME.key for the address of a node.
fn certify(hosts: &Hosts, name: &str, id: u64) {
    let ip = hosts.address(id).replace(":7400", "");
    let words = format!(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} -keyout {name}.key -out {name}.crt \
         -addext subjectAltName=IP:{ip} -addext basicConstraints=critical,CA:FALSE"
    );
    let mut openssl = Command::new("openssl");
    let made = openssl
        .args(words.split(' '))
        .current_dir(hosts.dir.path())
        .output();
    assert!(made.expect("openssl is installed").status.success());
}

fn start() -> (Hosts, Node) {
    let hosts = Hosts::new(1);
    certify(&hosts, "own", 1);
    let mut command = hosts.member("node", 1, &["--kv", &hosts.address(1), super::QUICK]);
    command.args(["--kv-tls-cert-file=own.crt", "--kv-tls-key-file=own.key"]);
    command.current_dir(hosts.dir.path());
    let node = Node::spawn(command, 1, hosts.path(1));
    node.line(&["kv_ready"]);
    (hosts, node)
}

/// Runs `raft` with a trusted certificate, and checks its exit status and a part of its output.
fn check(hosts: &Hosts, trusted: &str, words: &str, status: i32, part: &str) {
    let mut command = raft(words.split(' '));
    command
        .env("RAFT_KV", hosts.address(1))
        .env("RAFT_KV_TLS_CA_FILE", trusted);
    let (code, text, error) = said(command.current_dir(hosts.dir.path()));
    let text = text + &error;
    assert!(
        code == Some(status) && text.contains(part),
        "{words}: {code:?}: {text}"
    );
}

#[test]
fn clients_use_the_store_over_tls() {
    let (hosts, node) = start();
    for words in ["kv set a kept", "backup file", "kv del a", "restore file"] {
        check(&hosts, "own.crt", words, 0, "");
    }
    let url = format!("rediss://{}", hosts.address(1));
    let get = format!("kv get a --kv={url}");
    check(&hosts, "own.crt", &get, 0, "kept");
    check(&hosts, "", &get, 78, "kv-tls-ca-file: missing");
    check(&hosts, "own.key", &get, 78, "no certificate");
    check(&hosts, "", "kv get a", 3, "this port needs TLS");
    node.line(&["kv_tls_failed", "clients=1"]);
    let words = [
        "--tls",
        "--cacert",
        &hosts.path("own.crt"),
        "-u",
        &url,
        "get",
        "a",
    ];
    match Command::new("redis-cli").args(words).output() {
        Ok(output) => assert_eq!(output.stdout, b"kept\n", "{output:?}"),
        Err(_) => eprintln!("skipped: redis-cli is missing"),
    }
}

#[test]
fn a_reload_takes_a_new_certificate_only_with_its_key() {
    let (hosts, node) = start();
    let copy = |from, to| fs::copy(hosts.path(from), hosts.path(to)).expect("a file");
    let reload = |parts: &[&str]| {
        node.signal(Signal::HUP);
        node.line(parts);
    };
    copy("own.crt", "old.crt");
    certify(&hosts, "new", 1);
    copy("new.crt", "own.crt");
    reload(&["reload_failed", "the key that belongs to the first certificate"]);
    check(&hosts, "old.crt", "kv del a", 0, "");
    copy("new.key", "own.key");
    reload(&["event=reloaded"]);
    check(&hosts, "new.crt", "kv del a", 0, "");
    check(&hosts, "old.crt", "kv del a", 3, "UnknownIssuer");
    certify(&hosts, "own", 2);
    reload(&["event=reloaded"]);
    check(&hosts, "own.crt", "kv del a", 3, "not valid for name");
}

#[test]
fn half_a_configuration_of_tls_is_refused() {
    let options = ["--init", "--kv=127.0.0.1:0", "--kv-tls-key-file=key"];
    let (status, error) = Hosts::new(1).refusal(1, &options);
    assert!(
        status == Some(78) && error.contains("needs both"),
        "{error}"
    );
}

/// The client reads only after it has sent more than the sockets hold, so the member's writes block.
#[test]
fn a_long_pipeline_arrives_whole() {
    let (hosts, _node) = start();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::from_pem_file(hosts.path("own.crt")));
    let config = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .expect("TLS 1.3")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let socket = TcpStream::connect(hosts.address(1)).expect("a store");
    socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let name = socket.peer_addr().expect("an address").ip().into();
    let session = ClientConnection::new(config.into(), name).expect("a session");
    let (mut client, mut expected) = (StreamOwned::new(session, socket), String::new());
    for number in 100..300 {
        let value = format!("$99999\r\n{}\r\n", number.to_string().repeat(33_333));
        write!(client, "*2\r\n$4\r\nECHO\r\n{value}").expect("sent");
        expected += &value;
    }
    client.write_all(b"QUIT\r\n").expect("sent");
    let mut answers = String::new();
    client.read_to_string(&mut answers).expect("an orderly end");
    assert!(answers == expected + "+OK\r\n");
}
