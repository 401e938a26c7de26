# Tests the alert rules: promtool test rules alerts.yml
rule_files: [../alerts.yml]
evaluation_interval: 1m
tests:
  - name: a healthy cluster, and one with a single node
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{cluster="a",node="1"}', values: 1x30}
      - {series: 'raft_is_leader{cluster="a",node="2"}', values: 0x30}
      - {series: 'raft_log_cannot_commit{cluster="a",node="1"}', values: 0x30}
      - {series: 'raft_log_cannot_commit{cluster="a",node="2"}', values: 0x30}
      - {series: 'raft_quorum_voters{cluster="a",node="1"}', values: 3x30}
      - {series: 'raft_quorum_reachable_voters{cluster="a",node="1"}', values: 3x30}
      - {series: 'raft_log_has_room{cluster="a",node="1"}', values: 1x30}
      - {series: 'raft_log_caught_up{cluster="a",node="1",member="2"}', values: 1x30}
      - {series: 'raft_kv_memory_bytes{cluster="a",node="1"}', values: 80x30}
      - {series: 'raft_kv_certificate_expiry_timestamp_seconds{cluster="a",node="1"}', values: 1300000x30}
      - {series: 'raft_kv_memory_limit_bytes{cluster="a",node="1"}', values: 100x30}
      - {series: 'raft_is_leader{cluster="b",node="1"}', values: 1x30}
      - {series: 'raft_quorum_voters{cluster="b",node="1"}', values: 1x30}
      - {series: 'raft_quorum_reachable_voters{cluster="b",node="1"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 30m, exp_samples: []}

  - name: node 4 is scaled away, and node 5 keeps running after its removal
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{cluster="a",node="1"}', values: 1x30}
      - {series: 'raft_log_cannot_commit{cluster="a",node="1"}', values: 0x30}
      - {series: 'raft_quorum_voters{cluster="a",node="1"}', values: 5x11 3x18}
      - {series: 'raft_quorum_reachable_voters{cluster="a",node="1"}', values: 5x9 3x20}
      - {series: 'raft_is_leader{cluster="a",node="4"}', values: 0x9 stale}
      - {series: 'up{instance="node4"}', values: 1x9 0x20}
      - {series: 'raft_is_leader{cluster="a",node="5"}', values: 0x30}
      - {series: 'raft_log_cannot_commit{cluster="a",node="5"}', values: 0x9 1x20}
      - {series: 'raft_quorum_voters{cluster="a",node="5"}', values: 5x30}
      - {series: 'raft_quorum_reachable_voters{cluster="a",node="5"}', values: 5x9 1x20}
      - {series: 'raft_log_caught_up{cluster="a",node="5",member="5"}', values: 1x9 0x20}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 30m, exp_samples: []}

  - name: a rolling restart of five voters
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{cluster="a",node="1"}', values: 1x9 0 1x19}
      - {series: 'raft_quorum_voters{cluster="a",node="1"}', values: 5x30}
      - {series: 'raft_quorum_reachable_voters{cluster="a",node="1"}', values: 5x9 4x4 5x15}
      - {series: 'raft_leader_changes_total{cluster="a",node="1"}', values: 1x9 2+1x4 6x15}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 30m, exp_samples: []}

  - name: all members of one cluster are down
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{cluster="a",node="1"}', values: 1x9 stale}
      - {series: 'raft_is_leader{cluster="a",node="2"}', values: 0x9 stale}
      - {series: 'raft_is_leader{cluster="b",node="1"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 9m, exp_samples: []}
      - expr: 'group by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="RaftAllMembersDown",cluster="a"}', value: 1}
      - expr: 'group by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="RaftAllMembersDown",cluster="a"}', value: 1}

  - name: all members of the only cluster are down
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{cluster="a",node="1"}', values: 1x9 stale}
    promql_expr_test:
      - expr: 'group by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="RaftAllMembersDown",cluster="a"}', value: 1}

  - name: no member was ever scraped
    interval: 1m
    input_series:
      - {series: 'up{instance="node1"}', values: 0x9}
    promql_expr_test:
      - expr: 'group by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="RaftAllMembersDown"}', value: 1}

  - name: the majority is lost
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{cluster="a",node="1"}', values: 1x9 0x9}
      - {series: 'raft_log_cannot_commit{cluster="a",node="1"}', values: 0x9 1x9}
      - {series: 'raft_is_leader{cluster="a",node="2"}', values: 0x9 stale}
    promql_expr_test:
      - expr: 'group by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="RaftNoLeader",cluster="a"}', value: 1}
          - {labels: '{alertname="RaftCannotCommit",cluster="a"}', value: 1}

  - name: the leader cannot commit, and a joining node does not notice
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{cluster="a",node="1"}', values: 1x20}
      - {series: 'raft_log_cannot_commit{cluster="a",node="1"}', values: 0x9 1x9}
      - {series: 'raft_is_leader{cluster="a",node="4"}', values: 0x20}
      - {series: 'raft_log_cannot_commit{cluster="a",node="4"}', values: 0x20}
    promql_expr_test:
      - expr: 'group by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="RaftCannotCommit",cluster="a"}', value: 1}

  - name: one of five voters fails, and then another
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{cluster="a",node="1"}', values: 1x30}
      - {series: 'raft_quorum_voters{cluster="a",node="1"}', values: 5x30}
      - {series: 'raft_quorum_reachable_voters{cluster="a",node="1"}', values: 4x14 3x15}
    promql_expr_test:
      - expr: 'group by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="RaftVoterDown",cluster="a"}', value: 1}
      - expr: 'group by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="RaftVoterDown",cluster="a"}', value: 1}
          - {labels: '{alertname="RaftOneFailureLeft",cluster="a"}', value: 1}

  - name: a voter heals in time, and a removed node still reports it as missing
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{cluster="a",node="1"}', values: 1x30}
      - {series: 'raft_missing_voters{cluster="a",node="1"}', values: 0x4 1x8 0x16}
      - {series: 'raft_other_cluster{cluster="a",node="1"}', values: 0x30}
      - {series: 'raft_is_leader{cluster="a",node="5"}', values: 0x30}
      - {series: 'raft_missing_voters{cluster="a",node="5"}', values: 0x4 1x25}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 30m, exp_samples: []}

  - name: a voter stays missing while the leader changes
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{cluster="a",node="1"}', values: 1x4 0x15}
      - {series: 'raft_is_leader{cluster="a",node="2"}', values: 0x4 1x15}
      - {series: 'raft_missing_voters{cluster="a",node="1"}', values: 1x20}
      - {series: 'raft_missing_voters{cluster="a",node="2"}', values: 1x20}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 9m, exp_samples: []}
      - expr: 'group by (alertname, cluster, severity) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="RaftVoterMissing",cluster="a",severity="warning"}', value: 1}

  - name: only a follower hears a second cluster, until that is emptied
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{cluster="a",node="1"}', values: 1x20}
      - {series: 'raft_other_cluster{cluster="a",node="1"}', values: 0x20}
      - {series: 'raft_other_cluster{cluster="a",node="2"}', values: 0x4 1x4 0x10}
    promql_expr_test:
      - expr: 'group by (alertname, cluster, severity) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="RaftSecondCluster",cluster="a",severity="critical"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 11m, exp_samples: []}

  - name: one node has no space for an export until its disk is enlarged, and another one only briefly
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{cluster="a",node="1"}', values: 1x20}
      - {series: 'raft_log_cannot_export{cluster="a",node="1"}', values: 0x4 1x2 0x12}
      - {series: 'raft_log_cannot_export{cluster="a",node="2"}', values: 1x9 0x10}
    promql_expr_test:
      - expr: 'group by (alertname, node, severity) (ALERTS{alertstate="firing"})'
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="RaftCannotExport",node="2",severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 11m, exp_samples: []}

  - name: a firewall separates two followers, until it is opened
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{cluster="a",node="1"}', values: 1x20}
      - {series: 'raft_unreachable_voters{cluster="a",node="1"}', values: 0x20}
      - {series: 'raft_unreachable_voters{cluster="a",node="2"}', values: 1x9 0x10}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m, exp_samples: []}
      - expr: 'group by (alertname, node, severity) (ALERTS{alertstate="firing"})'
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="RaftVotersCannotReachEachOther",node="2",severity="warning"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 11m, exp_samples: []}

  - name: a member differs, until it is repaired
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{cluster="a",node="1"}', values: 1x20}
      - {series: 'raft_differing_members{cluster="a",node="1"}', values: 0x4 1x4 0x10}
    promql_expr_test:
      - expr: 'group by (alertname, cluster, severity) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="RaftReplicasDiffer",cluster="a",severity="critical"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 11m, exp_samples: []}

  - name: an upgrade stays unfinished, in the application or in the library, and one member restarts meanwhile
    interval: 5m
    input_series:
      - {series: 'raft_supported_version{cluster="a",node="1"}', values: 2x320}
      - {series: 'raft_supported_version{cluster="a",node="2"}', values: 1x100 stale 1x195 2x20}
      - {series: 'raft_build_info{cluster="b",node="1",version="0.1.4"}', values: 1x320}
      - {series: 'raft_build_info{cluster="b",node="2",version="0.1.3"}', values: 1x320}
      - {series: 'raft_supported_version{cluster="c",node="1"}', values: 2x320}
      - {series: 'raft_supported_version{cluster="c",node="2"}', values: 2x320}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="RaftUpgradeUnfinished",alertstate="firing"}', eval_time: 23h, exp_samples: []}
      - expr: 'group by (cluster) (ALERTS{alertname="RaftUpgradeUnfinished",alertstate="firing"})'
        eval_time: 24h10m
        exp_samples: [{labels: '{cluster="a"}', value: 1}, {labels: '{cluster="b"}', value: 1}]
      - expr: 'group by (cluster) (ALERTS{alertname="RaftUpgradeUnfinished",alertstate="firing"})'
        eval_time: 26h
        exp_samples: [{labels: '{cluster="b"}', value: 1}]

  - name: a condition that lasts, unless the node was removed
    interval: 1m
    input_series:
      - {series: 'raft_condition{cluster="a",node="1",condition="memory_short"}', values: 1x12}
      - {series: 'raft_condition{cluster="a",node="1",condition="removed"}', values: 0x12}
      - {series: 'raft_condition{cluster="a",node="2",condition="stopping"}', values: 0x8 1x3}
      - {series: 'raft_condition{cluster="a",node="3",condition="removed"}', values: 1x12}
      - {series: 'raft_condition{cluster="a",node="3",condition="cannot_commit"}', values: 1x12}
    promql_expr_test:
      - expr: 'group by (node, condition) (ALERTS{alertname="RaftCondition",alertstate="firing"})'
        eval_time: 12m
        exp_samples: [{labels: '{node="1",condition="memory_short"}', value: 1}]

  - name: a condition that moves, unless a rollout explains it, and a program that has survived
    interval: 1m
    input_series:
      - {series: 'raft_condition{cluster="a",node="1",condition="program_down"}', values: 1x3 0x3 1x3 0x3}
      - {series: 'raft_condition{cluster="a",node="2",condition="program_down"}', values: 0x3 1x3 0x3 1x3}
      - {series: 'raft_condition{cluster="a",node="1",condition="clients_refused"}', values: 1x3 0x3 1x3 0x3}
      - {series: 'raft_condition{cluster="a",node="2",condition="clients_refused"}', values: 0x3 1x3 0x3 1x3}
      - {series: 'raft_condition{cluster="a",node="1",condition="stopping"}', values: 1x3 0x3 1x3 0x3}
      - {series: 'raft_condition{cluster="a",node="2",condition="stopping"}', values: 0x3 1x3 0x3 1x3}
      - {series: 'raft_condition{cluster="a",node="1",condition="program_survived"}', values: 1x15}
    promql_expr_test:
      - expr: 'group by (alertname) (ALERTS{alertname=~"RaftCondition.*|RaftProgramSurvived",alertstate="firing"})'
        eval_time: 2m
        exp_samples: [{labels: '{alertname="RaftProgramSurvived"}', value: 1}]
      - expr: 'group by (condition) (ALERTS{alertname="RaftConditionMoves",alertstate="firing"})'
        eval_time: 15m
        exp_samples: [{labels: '{condition="program_down"}', value: 1}, {labels: '{condition="clients_refused"}', value: 1}]

  - name: all other alerts
    interval: 1m
    input_series:
      - {series: 'raft_is_leader{cluster="a",node="1"}', values: 1x10}
      - {series: 'raft_is_leader{cluster="a",node="2"}', values: 1x10}
      - {series: 'raft_quorum_voters{cluster="a",node="1"}', values: 3x10}
      - {series: 'raft_log_caught_up{cluster="a",node="1",member="3"}', values: 0x10}
      - {series: 'raft_log_has_room{cluster="a",node="1"}', values: 0x10}
      - {series: 'raft_kv_memory_bytes{cluster="a",node="1"}', values: 95x10}
      - {series: 'raft_kv_certificate_expiry_timestamp_seconds{cluster="a",node="1"}', values: 1200000x10}
      - {series: 'raft_kv_memory_limit_bytes{cluster="a",node="1"}', values: 100x10}
      - {series: 'raft_leader_changes_total{cluster="a",node="1"}', values: 0+1x10}
      - {series: 'raft_datagrams_dropped_total{cluster="a",node="1",reason="unknown_key"}', values: 0+1x10}
    promql_expr_test:
      - expr: 'group by (alertname, cluster) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="RaftTwoLeaders",cluster="a"}', value: 1}
          - {labels: '{alertname="RaftMemberBehind",cluster="a"}', value: 1}
          - {labels: '{alertname="RaftDiskFull",cluster="a"}', value: 1}
          - {labels: '{alertname="RaftStoreNearlyFull",cluster="a"}', value: 1}
          - {labels: '{alertname="RaftUnsettled",cluster="a"}', value: 1}
          - {labels: '{alertname="RaftMisconfigured",cluster="a"}', value: 1}
          - {labels: '{alertname="RaftCertificateExpiring",cluster="a"}', value: 1}
