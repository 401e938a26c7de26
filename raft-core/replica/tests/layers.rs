//! Fixes which part of `src/member/` may import which.
//!
//! The compiler accepts import cycles between the modules of a crate, and a module in a cycle
//! cannot be read or changed without all the others. So the folders and top-level files have an
//! order, and each may name only those before it. Comments may link to anything.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// From the bottom to the top. The modules of one layer do not import each other.
const LAYERS: &[&[&str]] = &[
    // Values and formats.
    &[
        "change_error",
        "conflict",
        "markers",
        "node_map",
        "random",
        "reserve",
        "times",
    ],
    &["error", "settings"],
    &["wire"],
    // What a member exchanges with its driver.
    &["status/report"],
    &["change_plan", "status/verdict"],
    &["admin"],
    &["jobs"],
    &["history", "io"],
    &["watchdog"],
    // What the components share.
    &["gate"],
    &["peers"],
    &["context", "inbox"],
    &["links", "plausibility", "state_writer"],
    // The components.
    &["address_book", "leadership"],
    &["space"],
    &["comparison", "replication"],
    &["snapshot"],
    &["membership"],
    &["identity", "status"],
    // Their owner, and what builds and drives it.
    &["turn"],
    &["startup"],
    &["inline"],
    // `*` stands for all modules at once, after a glob import or a new name for `member`.
    &["*"],
    &["tests"],
];

/// The entry of [`LAYERS`] for a path below `member`. It is the first name, unless a folder inside
/// that one has an entry of its own.
fn part(path: &[&str]) -> String {
    let nested = path[..path.len().min(2)].join("/");
    if LAYERS.concat().contains(&nested.as_str()) {
        nested
    } else {
        path[0].to_owned()
    }
}

fn layer(module: &str) -> usize {
    let layer = LAYERS.iter().position(|layer| layer.contains(&module));
    layer.unwrap_or_else(|| panic!("add `{module}` to LAYERS"))
}

/// The words and punctuation of Rust code, without line comments and literals. `::` is one token.
fn tokens(mut code: &str) -> Vec<&str> {
    let is_word = |character: char| character.is_alphanumeric() || character == '_';
    let mut tokens = Vec::new();
    while let Some(first) = code.chars().next() {
        let (length, is_token) = match code.as_bytes() {
            [b'/', b'/', ..] => (code.find('\n').unwrap_or(code.len()), false),
            [b'"', ..] => (string_length(code), false),
            [b'\'', b'\\', _, b'\'', ..] => (4, false),
            [b'\'', _, b'\'', ..] => (3, false),
            [b':', b':', ..] => (2, true),
            _ if is_word(first) => (
                code.find(|character| !is_word(character))
                    .unwrap_or(code.len()),
                true,
            ),
            _ => (first.len_utf8(), !first.is_whitespace()),
        };
        tokens.extend(is_token.then_some(&code[..length]));
        code = &code[length..];
    }
    tokens
}

fn string_length(code: &str) -> usize {
    let mut end = 1;
    while code.as_bytes()[end] != b'"' {
        end += 1 + usize::from(code.as_bytes()[end] == b'\\');
    }
    end + 1
}

/// Consumes the path at the start of `tokens`, and returns one path for each item of its groups.
fn read_paths<'a>(tokens: &mut &[&'a str], mut path: Vec<&'a str>) -> Vec<Vec<&'a str>> {
    while let Some(&token) = tokens.split_off_first() {
        if token == "{" {
            let mut paths = Vec::new();
            while tokens[0] != "}" {
                paths.extend(read_paths(tokens, path.clone()));
                *tokens = tokens.strip_prefix(&[","]).unwrap_or(tokens);
            }
            *tokens = &tokens[1..];
            return paths;
        }
        match token {
            "crate" => path = vec!["crate"],
            "super" => _ = path.pop(),
            "self" => {}
            name => path.push(name),
        }
        match *tokens {
            ["::", rest @ ..] => *tokens = rest,
            ["as", _, rest @ ..] => {
                *tokens = rest;
                break;
            }
            _ => break,
        }
    }
    vec![path]
}

/// The paths that begin with `crate`, `super` or `self` anywhere in the code of a module, made
/// absolute.
fn paths<'a>(module: &[&'a str], code: &'a str) -> Vec<Vec<&'a str>> {
    let tokens = tokens(code);
    let mut module = module.to_vec();
    let mut paths = Vec::new();
    // For each open brace, whether it begins a module, which changes the meaning of `super`.
    let mut braces = Vec::new();
    let mut rest = &tokens[..];
    while !rest.is_empty() {
        match rest {
            ["crate" | "super" | "self", "::", ..] | ["super", "as", ..] => {
                paths.extend(read_paths(&mut rest, module.clone()));
                continue;
            }
            ["mod", name, "{", ..] => {
                module.push(name);
                braces.push(true);
                rest = &rest[2..];
            }
            ["pub", "(", "in", ..] => rest = &rest[3..],
            ["{", ..] => braces.push(false),
            ["}", ..] if braces.pop().unwrap() => _ = module.pop(),
            _ => {}
        }
        rest = &rest[1..];
    }
    paths
}

/// For each name that `member/mod.rs` imports or re-exports, the module that it comes from.
fn reexports(code: &str) -> BTreeMap<&str, String> {
    let tokens = tokens(code);
    let mut names = BTreeMap::new();
    for statement in tokens.split(|token| *token == ";") {
        if let Some(start) = statement.iter().position(|token| *token == "use") {
            for path in read_paths(&mut &statement[start + 1..], Vec::new()) {
                names.insert(path[path.len() - 1], part(&path));
            }
        }
    }
    names
}

/// The other folders and top-level files that a file names. `file` is relative to `member/`.
fn imports(file: &str, code: &str, reexports: &BTreeMap<&str, String>) -> Vec<String> {
    let names = file.trim_end_matches(".rs").split('/');
    let module = ["crate", "member"].into_iter().chain(names);
    let module: Vec<_> = module.filter(|token| *token != "mod").collect();
    let imported = |path: Vec<&str>| match path[..] {
        ["crate", "member"] | ["crate", "member", "*"] => Some("*".to_owned()),
        ["crate", "member", name, ..] => {
            Some(reexports.get(name).cloned().unwrap_or(part(&path[2..])))
        }
        _ => None,
    };
    let imports = paths(&module, code).into_iter().filter_map(imported);
    imports
        .filter(|import| *import != part(&module[2..]))
        .collect()
}

/// The files under a folder, relative to it.
fn files(folder: &Path) -> Vec<String> {
    let mut names = Vec::new();
    for path in fs::read_dir(folder)
        .unwrap()
        .map(|result| result.unwrap().path())
    {
        let name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() {
            names.extend(files(&path).iter().map(|inner| format!("{name}/{inner}")))
        } else {
            names.extend(name.ends_with(".rs").then(|| name.to_owned()))
        }
    }
    names
}

#[test]
fn each_part_of_the_member_imports_only_lower_layers() {
    let member = Path::new(env!("CARGO_MANIFEST_DIR")).join("../src/member");
    let read = |file: &str| fs::read_to_string(member.join(file)).unwrap();
    let root = read("mod.rs");
    let files = files(&member);
    let reexports = reexports(&root);
    let part = |file: &str| part(&Vec::from_iter(file.split(['/', '.'])));
    let mut violations = Vec::new();
    for file in files.iter().filter(|file| *file != "mod.rs") {
        let own = layer(&part(file));
        for import in imports(file, &read(file), &reexports) {
            if layer(&import) >= own {
                violations.push(format!("{file} imports {import}"));
            }
        }
    }
    assert!(
        violations.is_empty(),
        "move the imported item down, or its user up: {violations:#?}"
    );
    for module in LAYERS.concat() {
        let exists = module == "*" || files.iter().any(|file| part(file) == module);
        assert!(exists, "remove `{module}` from LAYERS");
    }
}

/// The compiler lets only a function that is given the `Stepper` change Raft's state.
#[test]
fn no_component_is_given_the_stepper() {
    let member = Path::new(env!("CARGO_MANIFEST_DIR")).join("../src/member");
    let mut users = files(&member);
    users.retain(|file| {
        let code = fs::read_to_string(member.join(file)).unwrap();
        !file.starts_with("turn/") && tokens(&code).contains(&"Stepper")
    });
    assert_eq!(
        users,
        ["context/stepper.rs"],
        "return the input to turn/ instead"
    );
}

#[test]
fn every_form_of_import_is_seen() {
    let reexports = reexports("mod turn; pub use turn::Member; pub use io::{Input, Output};");
    for (code, expected) in [
        ("use crate::member::turn::Member;", &["turn"][..]),
        ("use super::super::turn;", &["turn"]),
        ("use super::{packet, super::turn::{self, A}};", &["turn"; 2]),
        ("use crate::{a, member::{io as b, turn}};", &["io", "turn"]),
        ("use crate::member::{Member, Output};", &["turn", "io"]),
        ("fn f() { super::super::Member::new::<u8>() }", &["turn"]),
        ("use super::super::*;", &["*"]),
        ("use crate::member as m;", &["*"]),
        ("pub(in crate::member) fn f() {}", &[]),
        ("mod a { use super::super::io; }", &[]),
        ("mod a { fn f() {} } use super::super::io;", &["io"]),
        ("f('\"', \"\\\" {\"); use super::super::io;", &["io"]),
        ("// crate::member::io\nf(\"crate::member::io\")", &[]),
    ] {
        let imports = imports("wire/header.rs", code, &reexports);
        assert_eq!(imports, expected, "{code}");
    }
}
