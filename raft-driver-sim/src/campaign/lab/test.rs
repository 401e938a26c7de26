//! The list of the tests of Lab 3 and Lab 4, with their names and cluster sizes.

use core::fmt;

use serde::{Deserialize, Serialize};

/// The parts of Lab 3, and Lab 4.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Part {
    /// Lab 3A: leader election.
    A,
    /// Lab 3B: log replication.
    B,
    /// Lab 3C: persistence.
    C,
    /// Lab 3D: log compaction.
    D,
    /// Lab 4: a key/value service.
    Service,
}

impl Part {
    /// Its tests, in the lab's order.
    pub fn tests(self) -> Vec<Test> {
        let all = Test::ALL.iter().copied();
        all.filter(|test| test.part() == self).collect()
    }

    /// The `raft-sim` subcommand that runs this part.
    pub const fn command(self) -> &'static str {
        match self {
            Part::A => "lab3a",
            Part::B => "lab3b",
            Part::C => "lab3c",
            Part::D => "lab3d",
            Part::Service => "lab4",
        }
    }
}

/// Shows the part as in "3A", and Lab 4 as "4".
impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Part::Service => f.write_str("4"),
            part => write!(f, "3{part:?}"),
        }
    }
}

/// Defines [`Test`]. Each line has the variant, its name for `--test`, its part, its function and
/// title in `test_test.go`, and the number of servers.
macro_rules! tests {
    ($($test:ident $name:literal $part:ident $function:literal $title:literal $servers:literal)*) => {
        /// The tests of Lab 3 and Lab 4.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub enum Test {
            $(
                #[doc = concat!("`", $function, "`: ", $title, ".")]
                #[serde(rename = $name)]
                $test,
            )*
        }

        impl Test {
            /// All tests, in the lab's order.
            pub const ALL: &[Test] = &[$(Test::$test),*];

            const fn line(self) -> (&'static str, Part, &'static str, &'static str, usize) {
                match self {
                    $(Test::$test => ($name, Part::$part, $function, $title, $servers),)*
                }
            }
        }
    };
}

tests! {
    Initial "initial" A "TestInitialElection3A" "initial election" 3
    Reelection "reelection" A "TestReElection3A" "election after network failure" 3
    Many "many" A "TestManyElections3A" "multiple elections" 7

    BasicAgree "basic-agree" B "TestBasicAgree3B" "basic agreement" 3
    RpcBytes "rpc-bytes" B "TestRPCBytes3B" "RPC byte count" 3
    FollowerFailure "follower-failure" B "TestFollowerFailure3B" "test progressive failure of followers" 3
    LeaderFailure "leader-failure" B "TestLeaderFailure3B" "test failure of leaders" 3
    FailAgree "fail-agree" B "TestFailAgree3B" "agreement after follower reconnects" 3
    FailNoAgree "fail-no-agree" B "TestFailNoAgree3B" "no agreement if too many followers disconnect" 5
    ConcurrentStarts "concurrent-starts" B "TestConcurrentStarts3B" "concurrent Start()s" 3
    Rejoin "rejoin" B "TestRejoin3B" "rejoin of partitioned leader" 3
    Backup "backup" B "TestBackup3B" "leader backs up quickly over incorrect follower logs" 5
    Count "count" B "TestCount3B" "RPC counts aren't too high" 3

    Persist1 "persist1" C "TestPersist13C" "basic persistence" 3
    Persist2 "persist2" C "TestPersist23C" "more persistence" 5
    Persist3 "persist3" C "TestPersist33C" "partitioned leader and one follower crash, leader restarts" 3
    Figure8 "figure8" C "TestFigure83C" "Figure 8" 5
    UnreliableAgree "unreliable-agree" C "TestUnreliableAgree3C" "unreliable agreement" 5
    Figure8Unreliable "figure8-unreliable" C "TestFigure8Unreliable3C" "Figure 8 (unreliable)" 5
    ReliableChurn "reliable-churn" C "TestReliableChurn3C" "churn" 5
    UnreliableChurn "unreliable-churn" C "TestUnreliableChurn3C" "unreliable churn" 5

    SnapshotBasic "snapshot-basic" D "TestSnapshotBasic3D" "snapshots basic" 3
    SnapshotInstall "snapshot-install" D "TestSnapshotInstall3D" "install snapshots (disconnect)" 3
    SnapshotInstallUnreliable "snapshot-install-unreliable" D "TestSnapshotInstallUnreliable3D" "install snapshots (disconnect+unreliable)" 3
    SnapshotInstallCrash "snapshot-install-crash" D "TestSnapshotInstallCrash3D" "install snapshots (crash)" 3
    SnapshotInstallUnCrash "snapshot-install-un-crash" D "TestSnapshotInstallUnCrash3D" "install snapshots (unreliable+crash)" 3
    SnapshotAllCrash "snapshot-all-crash" D "TestSnapshotAllCrash3D" "crash and restart all servers" 3
    SnapshotInit "snapshot-init" D "TestSnapshotInit3D" "snapshot initialization after crash" 3

    Basic "basic" Service "TestBasic4A" "one client" 5
    Speed "speed" Service "TestSpeed4A" "ops complete fast enough" 3
    Concurrent "concurrent" Service "TestConcurrent4A" "many clients" 5
    Unreliable "unreliable" Service "TestUnreliable4A" "unreliable net, many clients" 5
    UnreliableOneKey "unreliable-one-key" Service "TestUnreliableOneKey4A" "concurrent append to same key, unreliable" 3
    OnePartition "one-partition" Service "TestOnePartition4A" "progress in majority, and no progress in minority" 5
    ManyPartitionsOneClient "many-partitions-one-client" Service "TestManyPartitionsOneClient4A" "partitions, one client" 5
    ManyPartitionsManyClients "many-partitions-many-clients" Service "TestManyPartitionsManyClients4A" "partitions, many clients" 5
    PersistOneClient "persist-one-client" Service "TestPersistOneClient4A" "restarts, one client" 5
    PersistConcurrent "persist-concurrent" Service "TestPersistConcurrent4A" "restarts, many clients" 5
    PersistConcurrentUnreliable "persist-concurrent-unreliable" Service "TestPersistConcurrentUnreliable4A" "unreliable net, restarts, many clients" 5
    PersistPartition "persist-partition" Service "TestPersistPartition4A" "restarts, partitions, many clients" 5
    PersistPartitionUnreliable "persist-partition-unreliable" Service "TestPersistPartitionUnreliable4A" "unreliable net, restarts, partitions, many clients" 5
    PersistPartitionUnreliableLinearizable "persist-partition-unreliable-linearizable" Service "TestPersistPartitionUnreliableLinearizable4A" "unreliable net, restarts, partitions, random keys, many clients" 7
    SnapshotRpc "snapshot-rpc" Service "TestSnapshotRPC4B" "InstallSnapshot RPC" 3
    SnapshotSize "snapshot-size" Service "TestSnapshotSize4B" "snapshot size is reasonable" 3
    SnapshotSpeed "snapshot-speed" Service "TestSpeed4B" "ops complete fast enough, snapshots" 3
    SnapshotRecover "snapshot-recover" Service "TestSnapshotRecover4B" "restarts, snapshots, one client" 5
    SnapshotRecoverManyClients "snapshot-recover-many-clients" Service "TestSnapshotRecoverManyClients4B" "restarts, snapshots, many clients" 5
    SnapshotUnreliable "snapshot-unreliable" Service "TestSnapshotUnreliable4B" "unreliable net, snapshots, many clients" 5
    SnapshotUnreliableRecover "snapshot-unreliable-recover" Service "TestSnapshotUnreliableRecover4B" "unreliable net, restarts, snapshots, many clients" 5
    SnapshotUnreliableRecoverPartition "snapshot-unreliable-recover-partition" Service "TestSnapshotUnreliableRecoverConcurrentPartition4B" "unreliable net, restarts, partitions, snapshots, many clients" 5
    SnapshotUnreliableRecoverPartitionLinearizable "snapshot-unreliable-recover-partition-linearizable" Service "TestSnapshotUnreliableRecoverConcurrentPartitionLinearizable4B" "unreliable net, restarts, partitions, snapshots, random keys, many clients" 7
}

impl Test {
    /// The name for `--test`.
    pub const fn name(self) -> &'static str {
        self.line().0
    }

    /// The part of the lab.
    pub const fn part(self) -> Part {
        self.line().1
    }

    /// The function in the lab's `test_test.go`.
    pub const fn function(self) -> &'static str {
        self.line().2
    }

    /// The title in the lab.
    pub const fn title(self) -> &'static str {
        self.line().3
    }

    /// The number of servers.
    pub const fn peers(self) -> usize {
        self.line().4
    }
}
