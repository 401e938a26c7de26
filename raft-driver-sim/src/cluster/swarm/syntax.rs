//! The text form of steps. One table drives both printing and parsing, so the two cannot disagree.

use core::time::Duration;

use raft_core::NodeId;
use raft_replica::member::{Lane, Work};

use super::aim::Window;
use super::step::{
    Check, DatabaseFault, Fault, File, HostFault, Lasting, Load, Loss, Mistake, Network,
    OtherHosts, Recovering, Restoring, Slowness, Step, Stopping, Syncs, Target, Transfer, Trial,
};
use crate::campaign::scenario::Span;
use crate::cluster::Crash;
use crate::cluster::database::ExportError;
use crate::cluster::versions::Binary;

/// The longest duration in a step. It keeps an edited file from overflowing the clock.
const MAX_DURATION: Duration = Duration::from_hours(24);

pub(super) fn print(step: &Step) -> String {
    let mut words = Vec::new();
    step.write(&mut words);
    words.join(" ")
}

pub(super) fn parse(line: &str) -> Option<Step> {
    let words: Vec<_> = line.split_whitespace().collect();
    let mut rest = &words[..];
    Step::read(&mut rest).filter(|_| rest.is_empty())
}

trait Words: Sized {
    fn write(&self, words: &mut Vec<String>);
    /// Takes a value from the front of `words`.
    fn read(words: &mut &[&str]) -> Option<Self>;
}

/// Each rule maps a pattern to its keywords and fields. The first rule that matches a text wins.
macro_rules! syntax {
    ($($type:ty { $(($($value:tt)*) = [$($part:tt)*],)* })*) => {$(
        impl Words for $type {
            fn write(&self, words: &mut Vec<String>) {
                match *self {
                    $($($value)* => { $(syntax!(@write words $part);)* })*
                }
            }

            fn read(words: &mut &[&str]) -> Option<Self> {
                let rules: &[fn(&mut &[&str]) -> Option<Self>] = &[$(|rest| {
                    $(syntax!(@read rest $part);)*
                    Some($($value)*)
                }),*];
                rules.iter().find_map(|rule| {
                    let mut rest = *words;
                    rule(&mut rest).inspect(|_| *words = rest)
                })
            }
        }
    )*};
    (@write $words:ident $keyword:literal) => { $words.push($keyword.to_owned()) };
    (@write $words:ident $field:ident) => { $field.write($words) };
    (@read $rest:ident $keyword:literal) => { *$rest = $rest.strip_prefix(&[$keyword])? };
    (@read $rest:ident $field:ident) => { let $field = Words::read($rest)?; };
}

syntax! {
    Step {
        (Step::Wait(time)) = ["wait" time],
        (Step::WaitFor(window, turns, time)) = ["wait-for" window "plus-turns" turns "at-most" time],
        (Step::Load(load)) = ["load" load],
        (Step::Fault(target, fault)) = [target fault],
        (Step::Network(Network::BadNetwork(lost, copies, late))) = ["network" "percent" "lost" lost "duplicated" copies "late" late],
        (Step::Loss(node, loss)) = ["node" node loss],
        (Step::CopyDirectory(node)) = ["node" node "copy-directory"],
        (Step::OldCopy(node, delay)) = ["node" node "restore-copy" "witness-after" delay],
        (Step::LateOldCopy(node)) = ["node" node "restore-copy" "and-connect-late"],
        (Step::OldFiles(node)) = ["node" node "restore-files"],
        (Step::MoveFiles(node, delay)) = ["node" node "move-files" "confirm-after" delay],
        (Step::Host(node, fault)) = ["host" "of" node fault],
        (Step::Mistake(node, Mistake::Rehearse)) = ["rehearse-recovery" "on-copy-of" node],
        (Step::Mistake(node, Mistake::RecoverRemoved)) = ["recover-removed" node],
        (Step::RecoverCopy(node, how)) = ["recover-copy" "of" node how],
        (Step::Attach(node, number)) = ["node" node "attach-directory" number],
        (Step::PowerOnStrays) = ["power-on-strays"],
        (Step::Split(machines)) = ["split" "machines" machines],
        (Step::ShortenLists(owners)) = ["shorten-lists" "on" owners],
        (Step::Rebuild(true)) = ["rebuild-listed-hosts" "one-first"],
        (Step::Rebuild(false)) = ["rebuild-listed-hosts"],
        (Step::Database(node, fault)) = ["node" node "database" fault],
        (Step::EnableHealing(node)) = ["node" node "enable-healing"],
        (Step::Install(node, binary)) = ["node" node "install" binary],
        (Step::KeepTwin(node)) = ["node" node "keep-twin"],
        (Step::RiskMajority) = ["risk-majority"],
        (Step::Repair(node)) = ["node" node "repair"],
        (Step::AddMember) = ["add-member"],
        (Step::AddLearner) = ["add-learner"],
        (Step::Promote(node)) = ["promote" node],
        (Step::AddAgain(node, at)) = ["add-again" node "at" at],
        (Step::RemoveMember(node)) = ["remove-member" node],
        (Step::ReplaceMember(node)) = ["replace-member" node],
        (Step::Readmit(node)) = ["readmit" node],
        (Step::ScaleUpElsewhere(node)) = ["scale-up" node "at-new-address"],
        (Step::ScaleUp(node)) = ["scale-up" node],
        (Step::ScaleDown(node, crash)) = ["scale-down" node "by" crash],
        (Step::RequestChange(node)) = ["request-change" "at" node],
        (Step::Verdict(Trial::AsItIs(load))) = ["test-verdict" "load" load],
        (Step::Verdict(Trial::BesideFullDisk(node))) = ["test-verdict" "with-full-disk-of" node],
        (Step::Verdict(Trial::BesideFailingSnapshots(node))) = ["test-verdict" "with-failing-snapshots-of" node],
        (Step::Verdict(Trial::BesideMemoryShortage(node))) = ["test-verdict" "with-memory-shortage-of" node],
        (Step::StopAll(pause)) = ["stop-all" "at-most" pause "apart"],
        (Step::EndFaults) = ["end-faults"],
        (Step::Lasting(node, fault)) = ["node" node "stays" fault],
        (Step::Expect(check)) = ["expect" check],
        (Step::Recover(calls, others)) = ["recover" "crash-after-calls" calls others],
        (Step::Salvage(node, restoring)) = ["salvage" node restoring],
    }
    Window {
        (Window::RareMarker) = ["rare-marker"],
        (Window::VoteCast) = ["vote"],
        (Window::BeforeFirstCommit) = ["new-leader"],
        (Window::BeforeFirstEntry) = ["new-follower"],
        (Window::Uncommitted) = ["uncommitted-entry"],
        (Window::Unapplied) = ["unapplied-entry"],
        (Window::ChangingMembers) = ["uncommitted-membership"],
        (Window::Transferring) = ["transfer"],
    }
    Binary {
        (Binary::Old) = ["old-binary"],
        (Binary::Limited) = ["new-binary-with-limit"],
        (Binary::New) = ["new-binary"],
    }
    Recovering {
        (Recovering::AsRehearsal) = ["as-rehearsal"],
        (Recovering::Undeclared) = ["undeclared"],
        (Recovering::Interrupted(calls)) = ["crash-after-calls" calls],
    }
    Restoring {
        (Restoring::AllBut(node)) = ["restore-all-but" node],
        (Restoring::All) = ["restore-all"],
    }
    OtherHosts {
        (OtherHosts::Unreachable) = ["beside" "unreachable-site"],
        (OtherHosts::Returning) = ["beside" "returning-site"],
        (OtherHosts::Wiped) = ["wiping-the-others"],
    }
    HostFault {
        (HostFault::Move(stopping, informed)) = ["move" "after" stopping "known-to" informed],
        (HostFault::Replace(informed)) = ["replace" "known-to" informed],
        (HostFault::Clone) = ["clone"],
        (HostFault::CopySettings) = ["copy-settings"],
    }
    Stopping {
        (Stopping::Orderly) = ["orderly-stop"],
        (Stopping::Killed) = ["kill"],
    }
    Target {
        (Target::Leader) = ["leader"],
        (Target::Node(node)) = ["node" node],
    }
    Load {
        (Load::None) = ["none"],
        (Load::Light(timeouts)) = ["light" timeouts],
        (Load::Busy) = ["busy"],
        (Load::Queue) = ["queue"],
    }
    Fault {
        (Fault::CrashInJob(crash, lane, calls)) = [crash "in-job" lane "after-calls" calls],
        (Fault::CrashInStart(first, second, calls)) = [first "then" second "in-start" "after-calls" calls],
        (Fault::CrashAfterSend(crash, sends)) = [crash "after-sends" sends],
        (Fault::Restart(crash)) = [crash "and-restart"],
        (Fault::Crash(crash)) = [crash],
        (Fault::KillThenPowerCut(lane, calls, time)) = ["restart-in-job" lane "after-calls" calls "power-cut-after" time],
        (Fault::PowerCutOfAll) = ["and-all-others" "lose-power"],
        (Fault::Pause) = ["pause"],
        (Fault::Drift(percent)) = ["clock-percent" percent],
        (Fault::Partition(other)) = ["partition-with" other],
        (Fault::OneWayCut(other)) = ["cut-to" other],
        (Fault::OneWayDelay(other, percent)) = ["delay-to" other "percent-of-timeout" percent],
        (Fault::Disconnect(other)) = ["disconnect" other],
        (Fault::Reconnect) = ["and-all-others" "reconnect"],
        (Fault::LaneStall(lane)) = ["stall-lane" lane],
        (Fault::DiskStall) = ["disk-stall"],
        (Fault::RenameStall) = ["rename-stall"],
        (Fault::SlowLane(lane)) = ["slow-lane" lane],
        (Fault::SlowSyncs(syncs)) = ["slow-syncs" syncs],
        (Fault::SlowSyncsOfAll(syncs)) = ["and-all-others" "slow-syncs" syncs],
        (Fault::LongRoundTrips(percent)) = ["round-trips" "percent-of-timeout" percent],
        (Fault::LongRoundTripsOfAll(percent)) = ["and-all-others" "round-trips" "percent-of-timeout" percent],
        (Fault::Starve(period)) = ["starve" "period" period],
        (Fault::DiskFull(bytes)) = ["disk-full" "leaving" bytes],
        (Fault::QuotaUsedUp(bytes)) = ["quota-used-up" "leaving" bytes],
        (Fault::InodesUsedUp(count)) = ["inodes-used-up" "leaving" count],
        (Fault::DiskError(calls)) = ["disk-error" "after-calls" calls],
        (Fault::ExportError(error)) = ["exports" error],
        (Fault::ExportHang) = ["exports" "hang"],
        (Fault::SnapshotDamage) = ["corrupt" "snapshot"],
        (Fault::FileDamage(file)) = ["corrupt" file],
        (Fault::HandOver(kind, Some(to))) = [kind "to" to],
        (Fault::HandOver(kind, None)) = [kind],
        (Fault::ShutDown(Some(work))) = ["shut-down" work],
        (Fault::ShutDown(None)) = ["abort"],
        (Fault::NoCampaigns) = ["no-campaigns"],
        (Fault::LargeWrite) = ["large-write"],
        (Fault::LargeResults) = ["large-results"],
        (Fault::DeleteAll) = ["delete-all"],
        (Fault::ClientsLeave) = ["clients-leave"],
        (Fault::ClientsTimeOut) = ["clients-time-out"],
        (Fault::PacketLimit(bytes)) = ["packet-limit" bytes],
        (Fault::Compact) = ["compact"],
        (Fault::Compare) = ["compare"],
        (Fault::Diverge) = ["diverge"],
        (Fault::Pipeline(false)) = ["pipeline"],
        (Fault::Pipeline(true)) = ["mixed-pipeline"],
    }
    Loss {
        (Loss::Wipe) = ["wipe"],
        (Loss::DamageAndRestart(file)) = ["restart-with-corrupt" file],
        (Loss::Twin(senders)) = ["new-twin" "for-senders" senders],
        (Loss::Reroute(senders)) = ["twin" "for-senders" senders],
        (Loss::CrashInHealing(crash, lane, calls)) = ["while-healing" crash "in-job" lane "after-calls" calls],
    }
    DatabaseFault {
        (DatabaseFault::Copy) = ["copy"],
        (DatabaseFault::RestoreCopy) = ["restore-copy"],
        (DatabaseFault::Delete) = ["delete"],
        (DatabaseFault::DeleteAndReject) = ["gets-damaged-export"],
        (DatabaseFault::WipeAndReject) = ["beside-empty-directory" "gets-damaged-export"],
        (DatabaseFault::Foreign(other)) = ["foreign" "like" other],
        (DatabaseFault::WipeDirectory(other)) = ["beside-empty-directory" "like" other],
        (DatabaseFault::Unreplicated) = ["unreplicated"],
        (DatabaseFault::WipeBesideUnreplicated) = ["beside-empty-directory" "unreplicated"],
        (DatabaseFault::WipeBesideOtherCluster) = ["beside-empty-directory" "of-another-cluster"],
    }
    Lasting {
        (Lasting::Down(crash)) = ["down" "after" crash],
        (Lasting::Suspended) = ["paused"],
        (Lasting::Isolated) = ["isolated"],
        (Lasting::Deaf) = ["deaf"],
        (Lasting::Mute) = ["mute"],
        (Lasting::HangingDisk) = ["stalled"],
        (Lasting::FilledDisk(bytes)) = ["full" "leaving" bytes],
        (Lasting::SlowLink(crash)) = ["slow" "after" crash],
    }
    Check {
        (Check::CatchUp(load)) = ["catch-up" "load" load],
        (Check::Responses) = ["responses"],
        (Check::Change(node)) = ["change" "at" node],
        (Check::Removal(node)) = ["removal-known" "at" node],
        (Check::StableLeader(load, periods, percent, idle)) =
            ["stable-leader" "load" load "periods" periods "slow-link-percent" percent "idle" idle],
        (Check::FreeSpace) = ["free-space"],
        (Check::OversizedWrite(node)) = ["end" "of-oversized-write" "on" node],
        (Check::Compaction(node)) = ["compaction" "on" node],
        (Check::SlowDisks(syncs, load)) = ["progress" "with-slow-syncs" syncs "load" load],
        (Check::SlowLeader(slowness)) = ["normal-latency" "with-leader" slowness],
        (Check::SlowLinks(percent)) = ["needed-timeout" "with-round-trips" "percent-of-timeout" percent],
        (Check::MovedPod(node)) = ["moved-pod" node],
        (Check::BlockedExport(node, Some(error))) = ["snapshot-for" node "while-exports" error],
        (Check::BlockedExport(node, None)) = ["snapshot-for" node "while-exports" "hang"],
        (Check::LastDatabase(node)) = ["leader" "with-last-database" "on" node],
        (Check::SmallReplacement(node)) = ["no-eviction" "by-small-disk" "of" node],
        (Check::Divergence(node)) = ["report" "of-diverging" node],
        (Check::LastSave(node)) = ["last-save" "on" node],
        (Check::FilledDisks) = ["deletion" "on-slowly-filled-disks"],
        (Check::Idle) = ["idle-cluster"],
        (Check::ExportWarnings) = ["export-warnings"],
    }
    ExportError {
        (ExportError::Pin) = ["fail-to-pin"],
        (ExportError::Write) = ["fail-to-write"],
        (ExportError::Damage) = ["meet-damage"],
        (ExportError::UnnoticedDamage) = ["are-damaged"],
    }
    Syncs {
        (Syncs::About(percent)) = ["percent-of-timeout" "about" percent],
        (Syncs::UpTo(percent)) = ["percent-of-timeout" "up-to" percent],
    }
    Slowness {
        (Slowness::Disk(percent)) = ["slow-syncs" "percent-of-timeout" percent],
        (Slowness::Link(percent)) = ["round-trips" "percent-of-timeout" percent],
        (Slowness::Stutter) = ["stuttering-disk"],
        (Slowness::StuckStateMachine) = ["stuck-state-machine"],
    }
    Transfer {
        (Transfer::Requested) = ["transfer"],
        (Transfer::Voluntary(work)) = ["step-down" work],
    }
    Work {
        (Work::Ended) = ["work-ended"],
        (Work::MayRun) = ["work-may-run"],
    }
    File {
        (File::Log) = ["log"],
        (File::Snapshot) = ["snapshot"],
        (File::State) = ["state"],
        (File::Bootstrap) = ["bootstrap-record"],
        (File::DiskRecord) = ["disk-record"],
    }
    Crash {
        (Crash::Kill) = ["kill"],
        (Crash::PowerCut) = ["power-cut"],
        (Crash::TornPowerCut) = ["torn-power-cut"],
    }
}

/// A value that is a single word.
macro_rules! word {
    ($($type:ty: $print:expr, $parse:expr;)*) => {$(
        impl Words for $type {
            fn write(&self, words: &mut Vec<String>) {
                let print: fn(Self) -> String = $print;
                words.push(print(*self));
            }

            fn read(words: &mut &[&str]) -> Option<Self> {
                let parse: fn(&str) -> Option<Self> = $parse;
                parse(words.split_off_first()?)
            }
        }
    )*};
}

// The narrower types keep the arithmetic on these numbers from overflowing.
word! {
    u32: |value| value.to_string(), |word| word.parse::<u16>().ok().filter(|value| *value <= 1_000).map(u32::from);
    u64: |value| value.to_string(), |word| word.parse::<u32>().ok().map(u64::from);
    NodeId: |value| value.0.to_string(), |word| word.parse().ok().map(NodeId);
    Duration: |value| Span(value).to_string(), |word| word.parse().ok().map(|Span(value)| value).filter(|value| *value <= MAX_DURATION);
    Lane: |value| format!("{value:?}").to_lowercase(), |word| {
        crate::cluster::host::LANES.into_iter().find(|value| format!("{value:?}").eq_ignore_ascii_case(word))
    };
}
