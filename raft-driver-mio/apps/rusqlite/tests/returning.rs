//! `RETURNING` gives the id of a new row, or is refused.

use raft_rusqlite::{Command, Db, Statement};

use crate::cluster::{Cluster, NODES, announce, assert_equal, lead, stop, until};
use crate::member::{App, Member, assert_refused, owned, rows, with_revision};

const SCHEMA: &str = r#"CREATE VIRTUAL TABLE search USING fts5(body);
    CREATE VIRTUAL TABLE places USING rtree(id, west, east);
    CREATE VIRTUAL TABLE "a ""b" USING fts5(body);
    CREATE TABLE notes(body);
    CREATE TRIGGER indexed AFTER INSERT ON notes BEGIN INSERT INTO search VALUES(new.body); END"#;
const WRONG: &str = "INSERT INTO search VALUES('tea') RETURNING rowid";
const REMEDY: &str = "SELECT last_insert_rowid()";

fn procedure(sql: &str) -> App {
    App::Run(owned(&[sql]))
}

fn temporary() -> Db<App> {
    let db = Db::temporary_with_procedures().unwrap();
    db.migrate(&[SCHEMA]).unwrap();
    db
}

#[test]
fn it_is_refused_however_the_virtual_table_is_named() {
    let db = temporary();
    for sql in [
        WRONG,
        "INSERT INTO places(west, east) VALUES(1, 2) RETURNING id",
        "replace into/**/MAIN . [Search](body) values('tea')returning*",
        "INSERT OR IGNORE INTO 'main'.`search` AS s VALUES('tea') RETURNING oid",
        "WITH new AS (SELECT 'INTO notes') INSERT INTO 'search' SELECT * FROM new RETURNING rowid",
        r#"INSERT INTO "a ""b" VALUES('tea') RETURNING rowid"#,
        r#"INSERT INTO [a "b] VALUES('tea') RETURNING rowid"#,
    ] {
        assert_refused(db.execute(sql, ()), REMEDY);
        assert_refused(db.call(procedure(sql)), REMEDY);
        assert_refused(db.call(App::Careless(owned(&[sql]))), REMEDY);
    }
    let named = "WITH new AS (SELECT :into) INSERT INTO search SELECT * FROM new RETURNING rowid";
    assert_refused(db.execute(named, ["tea"]), REMEDY);
    for sql in ["DELETE FROM search", "UPDATE places SET west = 0"] {
        db.execute(&format!("{sql} RETURNING rowid"), ())
            .unwrap_err();
    }
    let stored = "SELECT rowid FROM search UNION ALL SELECT id FROM places";
    assert_eq!(db.read(|db| rows(db, stored)).unwrap(), "");
}

#[test]
fn the_remedy_and_ordinary_tables_give_the_id() {
    let db = temporary();
    for insert in [
        "INSERT INTO search VALUES('returning') -- RETURNING",
        "INSERT INTO places(west, east) VALUES(1, 2)",
    ] {
        let list = [insert, REMEDY].map(|sql| Statement::new(sql, ()).unwrap());
        assert_eq!(
            db.transaction(list).unwrap()[1].row(|row| row.get(0)),
            Ok(1)
        );
        let output = db.call(App::Run(owned(&[insert, REMEDY]))).unwrap();
        assert_eq!(output, r#"["", "2"] 2"#);
    }
    let ordinary = "INSERT INTO notes SELECT body FROM search LIMIT 1 RETURNING rowid";
    assert_eq!(
        db.execute(ordinary, ()).unwrap().row(|row| row.get(0)),
        Ok(1)
    );
    assert_eq!(db.call(procedure(ordinary)).unwrap(), r#"["2"] 2"#);
    db.execute("INSERT INTO search VALUES(:returning)", ["tea"])
        .unwrap();
}

#[test]
fn an_older_entry_keeps_its_wrong_id() {
    let mut member = Member::new(SCHEMA);
    let call = Command::call(procedure(WRONG));
    assert_refused(member.apply(call.clone()), REMEDY);
    for revision in [0, 1] {
        let output = member.apply(with_revision(revision, call.clone())).unwrap();
        assert!(output.starts_with(r#"["-1"]"#), "{output}");
    }
}

#[test]
fn a_procedure_is_refused_once_all_members_know_the_rule_and_leaves_the_way_back() {
    let cluster = Cluster::new();
    let open = |id| Db::<App>::with_procedures(cluster.settings(id), None).unwrap();
    let [first, second, third] = NODES.map(open);
    first.migrate(&[SCHEMA]).unwrap();
    until(|| first.engines().unwrap().len() == 3);
    lead(&[&first, &second, &third], &first);
    assert_refused(first.call(procedure(WRONG)), REMEDY);

    // A member of 0.2.0 would not refuse the procedure, so the others must not either.
    announce(&first, 3, 3);
    first.call(procedure(WRONG)).unwrap();
    assert_refused(first.execute(WRONG, ()), REMEDY);

    lead(&[&first, &second, &third], &second);
    stop(third);
    let third = open(3);
    until(|| first.call(App::Careless(owned(&[WRONG]))).is_err());
    assert_refused(third.call(procedure(WRONG)), REMEDY);
    third.call(procedure("DELETE FROM search")).unwrap();
    let revision = third.read(|db| rows(db, "SELECT revision FROM raft_versions"));
    assert_eq!(revision.unwrap(), "3");
    assert_equal(&first);
}
