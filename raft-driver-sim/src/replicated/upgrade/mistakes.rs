//! The message for each mistake in an upgrade: what was seen, and the remedy. Where several
//! mistakes look the same, it lists them all.

use core::fmt;

use raft_replica::ApplyError;

use super::widths::Narrowed;
use crate::replicated::difference::Difference;
use crate::replicated::{NOT_DETERMINISTIC, SKIP_NEEDS_DEFAULT};

/// Which of the two binaries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Old,
    New,
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Side::Old => "the old binary",
            Side::New => "the new binary",
        })
    }
}

/// Who has sent a command, and its text.
pub(super) type Sent = (Side, String);

/// What all messages of one moment depend on.
pub(super) struct Situation {
    /// The `VERSION` of each binary.
    pub(super) versions: [u32; 2],
    pub(super) is_database: bool,
    pub(super) is_activated: bool,
    pub(super) active: u32,
    /// The latest one.
    pub(super) command: Option<Sent>,
}

const KEEP_SCHEMA: &str = "until the new version is active, keep the schema and the format of exports, and let the new binary work on the \
    old ones, both after `open` and after `import`; change the schema in `apply`";
const RUN_CHECK: &str =
    "that is a mistake within one version, which `check` or `check_database` can explain";

const RENAMED: &str = "a field or variant was renamed: keep the stored name with #[serde(rename = \"old name\")]; an `alias` is not \
    enough, because the old binary cannot read the new name";
const SKIPPED: &str = "an existing field has got `skip_serializing_if` or `skip`: remove that, because the old binary needs the field, \
    even if the new one has a `default` for it";
const REMOVED: &str = "a field or variant was removed: remove none, even if it is no longer used";
const RETYPED: &str = "a type or its serde attributes have changed: keep them, and add a new field or variant instead";
const NO_DEFAULT: &str = "a field is new: give it #[serde(default)], or #[serde(default = \"function\")] if it does not begin empty; \
    `skip_serializing_if` does not imply that";
const CHANGED_TRAIT: &str = "an `Ord`, `Eq` or `Default` that `apply` or serde uses has changed, for example because fields or variants \
    were reordered under a `derive`: restore it, and give the new behaviour a function of its own";

fn candidates(causes: &[&str]) -> String {
    match causes {
        [cause] => (*cause).to_owned(),
        _ => format!("the possible causes are:\n- {}", causes.join("\n- ")),
    }
}

/// Why `reader` cannot decode a value of the other binary, judged by serde's error. `too_early` is
/// the remedy for something new.
fn undecodable(reader: Side, error: &str, too_early: &str) -> String {
    let unknown = ["unknown variant", "unknown field", "does not know"];
    let is_unknown = unknown.iter().any(|phrase| error.contains(phrase));
    match (reader, error.contains("missing field")) {
        (Side::New, true) => candidates(&[NO_DEFAULT, RENAMED]),
        (Side::Old, true) => candidates(&[RENAMED, SKIPPED, REMOVED]),
        (Side::New, _) if is_unknown => candidates(&[RENAMED, REMOVED]),
        (Side::Old, _) if is_unknown => candidates(&[too_early, RENAMED]),
        (Side::New, _) if error.contains("untagged") => {
            candidates(&[NO_DEFAULT, RENAMED, REMOVED, RETYPED])
        }
        (Side::Old, _) if error.contains("untagged") => {
            candidates(&[too_early, RENAMED, SKIPPED, REMOVED, RETYPED])
        }
        (Side::New, _) => candidates(&[RETYPED]),
        (Side::Old, _) => candidates(&[RETYPED, too_early]),
    }
}

pub(super) fn narrowed(whole: &str, Narrowed { path, value }: &Narrowed) -> String {
    let place = match path.trim_start_matches('.') {
        "" => whole.to_owned(),
        path => format!("`{path}` in {whole}"),
    };
    format!(
        "{place} can be {value} in the old binary, which the new one cannot read: never narrow an integer, because the log or a \
         snapshot may hold such a value; restore its type"
    )
}

pub(super) fn lost_initial_value(difference: &Difference) -> String {
    let place = difference.place();
    let [initial, loaded] = &difference.values;
    format!(
        "the new field {place} is {initial} in the new initial state, but {loaded} after loading a snapshot of the old binary, and so \
         in every upgraded cluster: give it #[serde(default = \"function\")] with a function that returns the initial value, or set it in \
         a migration that the first command after the activation runs"
    )
}

impl Situation {
    /// The causes of another effect or result.
    fn changed(&self, what: &str, other_cause: &str) -> String {
        let unguarded = format!(
            "`apply` or one of its constants has changed: change the {what} {}",
            self.once_active()
        );
        let unordered = "`apply` depends on the order of a HashMap or HashSet, or on a clock: run `check` on each version";
        candidates(&[&unguarded, CHANGED_TRAIT, other_cause, unordered])
    }

    pub(super) fn breaks_invariant(&self, side: Side, finding: &str) -> String {
        let remedy = match side {
            Side::Old => {
                "The old version has this bug by itself. If the new one fixes it, give the invariant only to the new one."
            }
            Side::New if self.versions[0] == self.versions[1] => {
                "Both binaries have the same VERSION, so no branch for a new version has run. If there is one, raise VERSION. Otherwise fix `apply`."
            }
            Side::New => {
                "If `run` finds this too, fix `apply`. Otherwise a migration is missing or wrong: the first command after the \
                activation must bring all existing data up to date, once."
            }
        };
        format!("in {side}, {finding}\n{remedy}")
    }

    /// The remedy for any change in behaviour.
    fn once_active(&self) -> String {
        match self.versions {
            [old, _] if self.active < old => format!(
                "only if At::version is above {}: keep the branches of all earlier versions, because a restart replays their entries",
                self.active
            ),
            [old, new] if new > old => format!("only if At::version is at least {new}"),
            [old, _] => format!(
                "only if At::version is at least {0}, and raise VERSION to {0}",
                old + 1
            ),
        }
    }

    fn command(&self) -> String {
        let command = self
            .command
            .as_ref()
            .map(|(_, text)| format!("the command {text}"));
        command.unwrap_or("the start".to_owned())
    }

    pub(super) fn lower_version(&self) -> String {
        let [old, new] = self.versions;
        format!(
            "the new binary has VERSION {new}, so it cannot start where version {old} is active: never lower VERSION"
        )
    }

    pub(super) fn never_allowed(&self, sender: Side, needs: u32) -> String {
        format!(
            "{} needs version {needs}, but the VERSION of {sender} is {}, so it would wait for ever: raise VERSION to {needs}",
            self.command(),
            self.versions[sender as usize]
        )
    }

    pub(super) fn old_command_waits(&self, needs: u32) -> String {
        format!(
            "the old binary accepts {}, but in the new one it needs version {needs}, so it would be refused during the rollout: return \
             {needs} from `needs` only for what is new, and omit the default of a new field with #[serde(skip_serializing_if)]",
            self.command()
        )
    }

    /// `origin` says how the replica has got its state.
    pub(super) fn cannot_apply(&self, side: Side, origin: &str, error: &ApplyError) -> String {
        let command = self.command();
        let sender = self.command.as_ref().map(|sent| sent.0);
        let reason = match error {
            ApplyError::UnknownPart { name, .. } => format!("it does not know `{name}`"),
            ApplyError::Unreadable { reason, .. } => reason.clone(),
            ApplyError::Panicked { reason, .. } | ApplyError::Database { reason, .. } => {
                let hotfix = "the old version has a bug that the new one fixes: describe the commands that it cannot apply with \
                    `Check::stops_at` on the old version";
                let schema = format!(
                    "the schema has changed: {KEEP_SCHEMA}, {}",
                    self.once_active()
                );
                let too_early = "only the new version sends such a command: raise VERSION, and return it from `needs` for that command";
                let bug = "`apply` must accept every command, on every state that either version can leave";
                let causes = [
                    (self.is_database, &*schema),
                    (side == Side::Old && sender == Some(Side::New), too_early),
                    (side == Side::Old, hotfix),
                    (side == Side::New, bug),
                ];
                let remedy = candidates(&Vec::from_iter(
                    causes.iter().filter(|cause| cause.0).map(|cause| cause.1),
                ));
                return format!("{side} fails to apply {command} {origin} ({reason}): {remedy}");
            }
            error => return format!("{side} fails to apply {command}: {error}"),
        };
        let needed = self.versions[1].max(self.versions[0] + 1);
        let raise = if self.versions[1] < needed {
            format!("raise VERSION to {needed}, and ")
        } else {
            String::new()
        };
        let too_early = format!(
            "the variant, field or value is new: {raise}return {needed} for it from `needs`; if it is only the default of a new field, \
             omit it with `skip_serializing_if`, and keep its #[serde(default)]"
        );
        let causes = undecodable(side, &reason, &too_early);
        match (sender, side) {
            (Some(Side::Old), Side::New) => format!(
                "the new binary cannot read {command} of the old one ({reason}), which may be in the log: {causes}"
            ),
            (Some(Side::New), Side::Old) => format!(
                "the old binary cannot read {command} of the new one ({reason}), which is sent before the activation: {causes}"
            ),
            _ => format!("{side} cannot read {command} ({reason}): {RUN_CHECK}"),
        }
    }

    pub(super) fn cannot_load(&self, reader: Side, writer: Side, error: &str) -> String {
        let (what, remedy) = match (self.is_database, reader) {
            (false, _) if reader == writer && error.contains("missing field") => {
                ("load a snapshot", SKIP_NEEDS_DEFAULT.to_owned())
            }
            (false, _) if reader == writer => ("load a snapshot", RUN_CHECK.to_owned()),
            (true, _) if reader == writer => ("import an export", RUN_CHECK.to_owned()),
            (true, _) => (
                "import an export",
                format!("{KEEP_SCHEMA}, {}", self.once_active()),
            ),
            (false, _) => {
                let too_early = format!(
                    "the variant, field or value is new: store it {}",
                    self.once_active()
                );
                ("load a snapshot", undecodable(reader, error, &too_early))
            }
        };
        format!(
            "{reader} cannot {what} of {writer} after {} ({error}): {remedy}",
            self.command()
        )
    }

    pub(super) fn cannot_open(&self, reader: Side, writer: Side, error: &str) -> String {
        format!(
            "{reader} cannot open the database of {writer} ({error}): {KEEP_SCHEMA}, {}",
            self.once_active()
        )
    }

    /// The new binary has computed another state than it loads from the old one's snapshot.
    pub(super) fn effect_differs(&self, difference: Option<Difference>) -> String {
        let command = self.command();
        let once_active = self.once_active();
        let Some(difference) = difference else {
            return format!(
                "after {command}, the new binary's database differs from the one that it imports from the old binary: change the \
                 effect of a command, or fill a new table or column, {once_active}, and change nothing in `open` or `import`"
            );
        };
        let place = difference.place();
        let [computed, loaded] = &difference.values;
        if difference.is_new_field {
            format!(
                "{command} makes {place} {computed} before the activation, but the old binary loses that field, and it is {loaded} \
                 after loading its snapshot: {}",
                candidates(&[
                    &format!("the field is new: change it {once_active}"),
                    "a new object begins with another value than serde's default: use the same one, with #[serde(default = \"function\")]",
                    RENAMED,
                ])
            )
        } else {
            format!(
                "{command} has another effect than before: {place} is {computed} if the new binary applies it, and {loaded} if the \
                 old one does: {}",
                self.changed("effect", "the new binary loads that value differently: keep its type and its serde attributes")
            )
        }
    }

    pub(super) fn result_differs(&self, [old, new]: [String; 2]) -> String {
        let retyped = "only the type of the result has changed: keep the encoded form, as with #[serde(rename)]";
        let command = self.command();
        let causes = self.changed("result", retyped);
        format!(
            "{command} has the result {old} in the old binary, and {new} in the new one: {causes}"
        )
    }

    /// The old binary loads another state from the new one's snapshot than it has computed.
    pub(super) fn data_is_lost(&self, difference: Option<Difference>) -> String {
        let command = self.command();
        let Some(difference) = difference else {
            return format!(
                "after {command}, the old binary's database has another fingerprint if it imports an export of the new one, so it \
                 loses data or is reported as differing: {KEEP_SCHEMA}, {}",
                self.once_active()
            );
        };
        let place = difference.place();
        let [computed, loaded] = &difference.values;
        format!(
            "after {command}, the old binary loses data if it loads a snapshot of the new one: {place} is {loaded} instead of \
             {computed}: {}",
            candidates(&[
                &format!(
                    "the field was removed: keep it, and stop updating it {}",
                    self.once_active()
                ),
                RENAMED,
                SKIPPED,
                RETYPED,
                CHANGED_TRAIT,
            ])
        )
    }

    pub(super) fn alarm_is_lost(&self) -> String {
        format!(
            "after {}, the old binary has an alarm, but the new one has none that can run before the activation, so existing timers would \
             stop under a new leader: keep the old alarm, and return a new command from `alarm` only after a migration has set a flag in \
             the state",
            self.command()
        )
    }

    pub(super) fn fingerprints_differ(&self) -> String {
        format!(
            "after {}, the binaries have different fingerprints and the same VERSION, so they would be reported as differing during \
             the upgrade: raise VERSION, as for any new field with a default that is not empty",
            self.command()
        )
    }

    /// A replica differs from one of the same binary that has run without interruption.
    pub(super) fn replica_differs(&self, side: Side, origin: &str, detail: &str) -> String {
        let remedy = if self.is_database {
            format!(
                "{NOT_DETERMINISTIC}\n- the schema has changed: {KEEP_SCHEMA}, {}",
                self.once_active()
            )
        } else {
            NOT_DETERMINISTIC.to_owned()
        };
        format!(
            "{side} has {detail} {origin} than on another node, as seen after {}: {remedy}",
            self.command()
        )
    }
}
