//! Certificate chains, key types and expiry dates.

use std::fs;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::Timestamp;
use raft_driver_mio::status::Condition;
use raft_kv::Access;

use super::{certify, check, openssl, serve};
use crate::common::hosts::{Hosts, said};
use crate::operator::http::{ask, http_address};

const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";

fn read(hosts: &Hosts, name: &str) -> String {
    fs::read_to_string(hosts.path(name)).expect("a file")
}

/// Creates root.crt, which signs middle.crt for 5 days, which signs own.crt for 90. Returns the
/// last two.
fn issue(hosts: &Hosts) -> [String; 2] {
    for (name, options) in [
        ("root", "-days 90"),
        ("middle", "-days 5 -CA root.crt -CAkey root.key"),
        (
            "own",
            "-days 90 -CA middle.crt -CAkey middle.key -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE",
        ),
    ] {
        openssl(
            hosts,
            &format!(
                "req -x509 {NEW_KEY} -subj /CN={name} -keyout {name}.key -out {name}.crt {options}"
            ),
        );
    }
    ["own.crt", "middle.crt"].map(|name| read(hosts, name))
}

/// The expiry date of a certificate, according to OpenSSL.
fn expiry(hosts: &Hosts, name: &str) -> String {
    let line = openssl(
        hosts,
        &format!("x509 -in {name} -noout -enddate -dateopt iso_8601"),
    );
    line.trim().replace("notAfter=", "").replace(' ', "T")
}

fn exported_expiry(hosts: &Hosts) -> String {
    let metrics = ask(&http_address(hosts, 1), "GET", "/metrics").2;
    let is_sample = |line: &&str| line.starts_with("raft_kv_certificate_expiry_timestamp_seconds{");
    let sample = metrics.lines().find(is_sample).expect("the metric");
    let seconds = sample.rsplit(' ').next().and_then(|word| word.parse().ok());
    let date = Timestamp::from_second(seconds.expect("a number"));
    date.expect("a date").to_string()
}

fn length(chain: &str, key: &str) -> Result<usize, String> {
    let mut access = Access::default();
    let set = access.set_certificate(chain, key);
    set.map(|()| access.chain().len())
        .map_err(|error| error.to_string())
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "it needs OpenSSL, not LibreSSL")]
fn a_chain_is_read_completely_or_refused() {
    let hosts = Hosts::new(1);
    let ([own, middle], key) = (issue(&hosts), read(&hosts, "own.key"));
    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    for chain in [
        windows(&own) + &windows(&middle),
        own.trim_end().to_owned() + middle.trim_end(),
        format!(
            "{own}# ----INTERMEDIATE CERTIFICATE----\n{middle}# {}",
            own.replace('\n', "\n# ")
        ),
        format!(
            "{key}subject=own\n{own}# middle\n{}",
            middle.replace('\n', "\n  ")
        ),
    ] {
        assert_eq!(length(&chain, &key), Ok(2), "{chain}");
    }
    let lines: Vec<_> = middle.split_inclusive('\n').collect();
    for lost in 0..lines.len() {
        let damaged = [&lines[..lost], &lines[lost + 1..]].concat().concat();
        for chain in [format!("{own}{damaged}"), format!("{own}{damaged}{middle}")] {
            length(&chain, &key).expect_err(&chain);
        }
    }
    for end in 1..middle.trim_end().len() {
        let chain = format!("{own}{}", &middle[..end]);
        let error = length(&chain, &key).expect_err(&chain);
        assert!(
            error.starts_with("certificate 2 is incomplete"),
            "{chain}: {error}"
        );
    }
    let relabelled = own.clone() + &middle.replace("CERTIFICATE", "TRUSTED CERTIFICATE");
    assert!(
        length(&relabelled, &key).is_err_and(|error| error.starts_with("a TRUSTED CERTIFICATE"))
    );
    assert!(length(&(middle + &own), &key).is_err_and(|error| error.contains("does not match")));
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "it needs OpenSSL, not LibreSSL")]
fn a_binary_file_is_refused_with_the_commands_that_convert_it() {
    let hosts = Hosts::new(1);
    certify(&hosts, "own", 1);
    openssl(&hosts, "x509 -in own.crt -outform der -out own.der");
    let mut command = hosts.member("check-config", 1, &["--kv", &hosts.address(1)]);
    command.args(["--kv-tls-cert-file=own.der", "--kv-tls-key-file=own.key"]);
    let (_, _, error) = said(command.current_dir(hosts.dir.path()));
    assert!(
        error.contains("own.der and own.key: no certificate found")
            && error.contains("openssl x509"),
        "{error}"
    );
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "it needs OpenSSL, not LibreSSL")]
fn an_unsupported_key_is_refused_with_its_cause() {
    let hosts = Hosts::new(1);
    let [own, _] = issue(&hosts);
    for (words, cause) in [
        ("ecparam -genkey -name secp521r1", "P-521"),
        (
            "genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-521",
            "P-521",
        ),
        ("ecparam -genkey -name secp256k1", "secp256k1"),
        (
            "ecparam -genkey -name secp224r1",
            "unsupported type or curve",
        ),
        (
            "genpkey -algorithm rsa-pss -pkeyopt rsa_keygen_bits:1024",
            "RSA-PSS",
        ),
        ("genrsa 1024", "unsupported size"),
        ("genrsa -traditional 1024", "unsupported size"),
        ("genpkey -algorithm ed448", "Ed448"),
        ("ec -in own.key -no_public", "lacks its public point"),
        ("pkey -in own.key -aes128 -passout pass:word", "passphrase"),
        ("ec -in own.key -aes128 -passout pass:word", "passphrase"),
        ("genpkey -algorithm ed25519", "does not match"),
    ] {
        let error = length(&own, &openssl(&hosts, words)).expect_err(words);
        assert!(error.contains(cause), "{words}: {error}");
    }
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "it needs OpenSSL, not LibreSSL")]
fn a_node_serves_a_whole_chain_warns_of_its_expiry_and_follows_a_renewal() {
    let hosts = Hosts::new(1);
    let [own, middle] = issue(&hosts);
    let write =
        |hosts: &Hosts, name, text: &str| fs::write(hosts.path(name), text).expect("a file");
    write(&hosts, "own.crt", &format!("{}{middle}", own.trim_end()));
    let (hosts, node) = serve(hosts);
    let end = expiry(&hosts, "middle.crt");
    node.line(&["event=certificate_expiring", &end]);
    assert_eq!(exported_expiry(&hosts), end);
    node.wait_for_condition(Condition::CertificateExpiring, true);

    // A client reads all of its authorities too.
    certify(&hosts, "new", 1);
    let [root, new] = ["root.crt", "new.crt"].map(|name| read(&hosts, name));
    let trusted = openssl(&hosts, "x509 -in middle.crt -addtrust serverAuth");
    let both = format!("{new}\u{feff}{root}{trusted}");
    fs::write(
        hosts.path("both"),
        [b"Z\xfcrich\n", both.as_bytes()].concat(),
    )
    .expect("a file");
    check(&hosts, "both", "kv del a", 0, "");
    write(&hosts, "cut", &format!("{root}{}", &new[..100]));
    check(&hosts, "cut", "kv del a", 78, "certificate 2 is incomplete");

    fs::rename(hosts.path("new.crt"), hosts.path("own.crt")).expect("a file");
    node.line(&["event=reload_failed", "does not match"]);
    node.wait_for_condition(Condition::ReloadFailed, true);
    check(&hosts, "root.crt", "kv del a", 0, "");
    fs::rename(hosts.path("new.key"), hosts.path("own.key")).expect("a file");
    node.line(&["event=reloaded", "trigger=file changed=certificate"]);
    node.wait_for_condition(Condition::ReloadFailed, false);
    check(&hosts, "own.crt", "kv del a", 0, "");
    assert_eq!(exported_expiry(&hosts), expiry(&hosts, "own.crt"));
}

/// Creates NAME.crt for own.key. It is valid between these times, and has an extension that rustls
/// does not know.
fn issue_between(hosts: &Hosts, name: &str, times: [SystemTime; 2]) -> String {
    let dates = times.map(|time| {
        let time = Timestamp::try_from(time).expect("a date");
        time.strftime("%Y%m%d%H%M%SZ").to_string()
    });
    issue_with_dates(hosts, name, dates.each_ref().map(String::as_str))
}

fn issue_with_dates(hosts: &Hosts, name: &str, [from, until]: [&str; 2]) -> String {
    let config = "[ca]\ndefault_ca=own\n[own]\ndatabase=index\nrand_serial=yes\nnew_certs_dir=.\ndefault_md=sha256\npolicy=any\n\
                  x509_extensions=more\n[any]\ncommonName=supplied\n[more]\npolicyConstraints=critical,inhibitPolicyMapping:0\n";
    fs::write(hosts.path("ca.cnf"), config).expect("a file");
    fs::write(hosts.path("index"), "").expect("a file");
    openssl(
        hosts,
        &format!("req -new -key own.key -subj /CN={name} -out request"),
    );
    let signer = "ca -batch -notext -config ca.cnf -selfsign -keyfile own.key -in request";
    openssl(
        hosts,
        &format!("{signer} -startdate {from} -enddate {until} -out {name}.crt"),
    );
    read(hosts, &format!("{name}.crt"))
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "it needs OpenSSL, not LibreSSL")]
fn a_date_before_1970_does_not_hide_the_expiry() {
    let hosts = Hosts::new(1);
    let ([own, _], key) = (issue(&hosts), read(&hosts, "own.key"));
    for (until, seconds) in [("20010909014640Z", 1_000_000_000), ("19691231235959Z", 0)] {
        let chain = own.clone() + &issue_with_dates(&hosts, "old", ["19600101000000Z", until]);
        let mut access = Access::default();
        access.set_certificate(&chain, &key).expect("a chain");
        let expiry = UNIX_EPOCH + Duration::from_secs(seconds);
        assert_eq!(access.certificate_expiry(), Some(expiry));
    }
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "it needs OpenSSL, not LibreSSL")]
fn comments_in_a_key_file_are_skipped() {
    let hosts = Hosts::new(1);
    let ([own, _], key) = (issue(&hosts), read(&hosts, "own.key"));
    let former = format!("# {}", read(&hosts, "root.key").replace('\n', "\n# "));
    for file in [
        format!("{former}\n{key}"),
        format!("{key}{former}"),
        format!("# renewed{key}"),
    ] {
        assert_eq!(length(&own, &file), Ok(1), "{file}");
    }
    assert!(length(&own, &former).is_err_and(|error| error.contains("no private key")));
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "it needs OpenSSL, not LibreSSL")]
fn a_certificate_is_loaded_only_between_its_dates() {
    const HOUR: Duration = Duration::from_hours(1);
    let (hosts, node) = super::start();
    let own = read(&hosts, "own.crt");
    let now = SystemTime::now();
    let append = |name, times| {
        let chain = own.clone() + &issue_between(&hosts, name, times);
        fs::write(hosts.path("own.crt"), chain).expect("a file");
    };
    for (times, problem) in [
        ([now - 2 * HOUR, now - HOUR], "certificate 2 expired at"),
        (
            [now + HOUR, now + 2 * HOUR],
            "certificate 2 is not valid before",
        ),
    ] {
        append("unusable", times);
        node.line(&["event=reload_failed", "trigger=file", problem]);
        let (status, _, error) = hosts.ask(1, &["reload"]);
        assert!(status == Some(1) && error.contains(problem), "{error}");
        assert_eq!(exported_expiry(&hosts), expiry(&hosts, "own.crt"));
    }
    // The node usually reads this one too early. It must then come back to it.
    append(
        "soon",
        [SystemTime::now() + Duration::from_secs(5), now + HOUR],
    );
    node.line(&["event=reloaded", "changed=certificate"]);
    assert_eq!(exported_expiry(&hosts), expiry(&hosts, "soon.crt"));
}
