//! The message for each mistake in an upgrade: what was seen, and the remedy.

use core::fmt;

use raft_replica::ApplyError;

use super::difference::Difference;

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

impl Situation {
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
        let (command, sender) = (self.command(), self.command.as_ref().map(|it| it.0));
        let reason = match error {
            ApplyError::UnknownPart { name, .. } => format!("it does not know `{name}`"),
            ApplyError::Unreadable { reason, .. } => reason.clone(),
            ApplyError::Panicked { reason, .. } | ApplyError::Database { reason, .. } => {
                let remedy = match self.is_database {
                    true => format!("{KEEP_SCHEMA}, {}", self.once_active()),
                    false => {
                        "`apply` must accept every command and every state of the other version"
                            .to_owned()
                    }
                };
                return format!("{side} fails to apply {command} {origin} ({reason}): {remedy}");
            }
            error => return format!("{side} fails to apply {command}: {error}"),
        };
        let needed = self.versions[1].max(self.versions[0] + 1);
        let raise = match self.versions[1] < needed {
            true => format!("raise VERSION to {needed}, and "),
            false => String::new(),
        };
        match (sender, side) {
            (Some(Side::Old), Side::New) => format!(
                "the new binary cannot read {command} of the old one ({reason}), which may be in the log: keep every variant and field \
                 of a command with its type, keep the stored name of a renamed one with #[serde(rename = \"old name\")], and give a \
                 new field #[serde(default)]"
            ),
            (Some(Side::New), Side::Old) => format!(
                "the old binary cannot read {command} of the new one ({reason}), which is sent before the activation: if it is new, \
                 {raise}return {needed} for it from `needs`; if it is the default of a new field, omit that with \
                 #[serde(skip_serializing_if)]; if it was only renamed, keep the stored name with #[serde(rename = \"old name\")]"
            ),
            _ => format!("{side} cannot read {command} ({reason}): {RUN_CHECK}"),
        }
    }

    pub(super) fn cannot_load(&self, reader: Side, writer: Side, error: &str) -> String {
        let (what, remedy) = match (self.is_database, reader) {
            (false, _) if reader == writer => ("load a snapshot", RUN_CHECK.to_owned()),
            (true, _) if reader == writer => ("import an export", RUN_CHECK.to_owned()),
            (true, _) => ("import an export", format!("{KEEP_SCHEMA}, {}", self.once_active())),
            (false, Side::New) => (
                "load a snapshot",
                "give each new field of the state #[serde(default)], and keep the names and types of the others; to rename one, use \
                 #[serde(rename = \"old name\")]".to_owned(),
            ),
            (false, Side::Old) => (
                "load a snapshot",
                format!(
                    "keep the names and types of the state's fields, remove none, and store new variants {}",
                    self.once_active()
                ),
            ),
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
        let (command, once_active) = (self.command(), self.once_active());
        let Some(difference) = difference else {
            return format!(
                "after {command}, the new binary's database differs from the one that it imports from the old binary: change the \
                 effect of a command, or fill a new table or column, {once_active}, and change nothing in `open` or `import`"
            );
        };
        let (place, [computed, loaded]) = (difference.place(), &difference.values);
        match difference.is_new_field {
            true => format!(
                "{command} makes {place} {computed} before the activation, but the old binary loses that field, and it is {loaded} \
                 after loading its snapshot: change the field {once_active}"
            ),
            false => format!(
                "{command} has another effect than before: {place} is {computed} if the new binary applies it, and {loaded} if the \
                 old one does: change the effect {once_active}"
            ),
        }
    }

    pub(super) fn result_differs(&self, [old, new]: [String; 2]) -> String {
        let (command, once_active) = (self.command(), self.once_active());
        format!(
            "{command} has the result {old} in the old binary, and {new} in the new one: change the result {once_active}. If only its type \
             has changed, keep the encoded form, as with #[serde(rename)]"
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
        let (place, [computed, loaded]) = (difference.place(), &difference.values);
        format!(
            "after {command}, the old binary loses data if it loads a snapshot of the new one: {place} is {loaded} instead of \
             {computed}: keep that field under its stored name, and keep it up to date; stop doing so {}",
            self.once_active()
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
        let remedy = match self.is_database {
            true => format!("{KEEP_SCHEMA}, {}", self.once_active()),
            false => {
                "`apply` must depend only on what a snapshot holds, so skip no field that it reads"
                    .to_owned()
            }
        };
        format!(
            "{side} has {detail} {origin} than without a restart, as seen after {}: {remedy}",
            self.command()
        )
    }
}
