//! Brings the schema up to date with a list of scripts.

use std::collections::BTreeMap;

use futures_lite::future::block_on;
use raft_driver_mio::Refusal;
use rusqlite::ffi;

use crate::command::{ORPHANS_REVISION, Work};
use crate::session::rehearsal::{self, Rehearsed};
use crate::session::{migration, orphans::Orphans, rules};
use crate::{Command, Db, Error, Procedure, engine::RETRY_DELAY, error::refuse};

impl<P: Procedure> Db<P> {
    /// Runs each script once in the life of the cluster, in order, and each as one transaction.
    /// Only a migration can change the schema.
    ///
    /// Call this at every start of every member, and only ever append to the list. An edited script
    /// is refused. A shorter list is fine, so an older binary still starts, provided that its SQL
    /// suits the new schema.
    ///
    /// Before any script runs, this refuses a list that would leave a schema on which writes fail,
    /// such as a default with `'localtime'`.
    ///
    /// It returns at once if this member has applied all the scripts. Otherwise it waits for the
    /// cluster **without a timeout**, because a bootstrap, an import or a script can take any time.
    /// A member with a [wrong state](Refusal::WrongState) waits until another one has run the
    /// scripts.
    pub fn migrate(&self, scripts: &[&str]) -> Result<(), Error> {
        block_on(self.migrate_async(scripts))
    }

    /// The asynchronous version of [`migrate`](Db::migrate). If it is dropped, the current script
    /// may still run.
    pub async fn migrate_async(&self, scripts: &[&str]) -> Result<(), Error> {
        // A migration is idempotent, so it can be repeated whether it has run or not.
        while !pending(&self.read_on_thread(migration::applied).await?, scripts)?.is_empty() {
            match self.propose_migrations(scripts).await {
                Ok(()) | Err(Error::MayHaveRun | Error::NotRun(Refusal::NoLeader)) => {}
                // An error would end the program, and the cluster may need this member's vote.
                Err(Error::NotRun(Refusal::WrongState)) => {
                    blocking::unblock(|| std::thread::sleep(RETRY_DELAY)).await
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Proposes as many of the scripts as the rehearsal has reached.
    async fn propose_migrations(&self, scripts: &[&str]) -> Result<(), Error> {
        let (applied, definitions) = self
            .read_async(|db| Ok((migration::applied(db)?, rehearsal::definitions(db)?)))
            .await?;
        let scripts = pending(&applied, scripts)?;
        if scripts.is_empty() {
            return Ok(());
        }
        let copy = scripts.clone();
        let rehearsed =
            blocking::unblock(move || rehearsal::rehearse::<P>(&definitions, &copy)).await;
        let rehearsed = rehearsed.map_err(rules::reword_error)?;
        for ((number, script), needs) in scripts.into_iter().zip(rehearsed) {
            let result = self.propose_script(number, &script, needs).await;
            // Only the real run shows whether a script needs the revision that ends the way back.
            match result {
                Err(error) if self.may_be_due_to_orphans(number, &error).await? => {
                    let needs = Rehearsed {
                        revision: ORPHANS_REVISION,
                        ..needs
                    };
                    self.propose_script(number, &script, needs).await?;
                }
                result => result?,
            }
        }
        Ok(())
    }

    async fn propose_script(
        &self,
        number: u32,
        script: &str,
        needs: Rehearsed,
    ) -> Result<(), Error> {
        let mut command = Command::new(Work::Migrate(number, script.into()));
        command.revision = needs.revision;
        let command = self.admit(command, needs.creates_rtree).await?;
        self.member().proposal(command).in_any_order().await??;
        Ok(())
    }

    async fn may_be_due_to_orphans(&self, number: u32, error: &Error) -> Result<bool, Error> {
        if error.code() != Some(ffi::SQLITE_CONSTRAINT_FOREIGNKEY) {
            return Ok(false);
        }
        self.read_async(move |db| {
            // Another member's second attempt may have succeeded meanwhile, and removed them.
            Ok(migration::applied(db)?.contains_key(&number) || !Orphans::find(db)?.is_empty())
        })
        .await
    }
}

/// The scripts that have not run, with their numbers.
fn pending(applied: &BTreeMap<u32, String>, scripts: &[&str]) -> Result<Vec<(u32, String)>, Error> {
    let mut pending = Vec::new();
    for (number, script) in (1..).zip(scripts) {
        match applied.get(&number) {
            None => pending.push((number, script.to_string())),
            Some(applied) if migration::is_same(applied, script) => {}
            Some(applied) => {
                let line = migration::first_difference(applied, script).unwrap_or_default();
                return refuse(format!("migration {number}: {}. {line}", migration::EDITED));
            }
        }
    }
    Ok(pending)
}
