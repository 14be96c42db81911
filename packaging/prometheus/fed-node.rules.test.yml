# promtool test rules fed-node.rules.test.yml
rule_files: [fed-node.rules.yml]
evaluation_interval: 15s

tests:
  - name: a healthy federation is quiet
    interval: 15s
    input_series:
      - { series: 'up{job="fed-node", instance="n1"}', values: "1x400" }
      - { series: 'fed_raft_quorum{instance="n1"}', values: "1x400" }
      - { series: 'fed_raft_is_leader{instance="n1"}', values: "1x400" }
      - { series: 'fed_raft_is_leader{instance="n2"}', values: "0x400" }
      - { series: 'fed_raft_voters{instance="n1"}', values: "3x400" }
      - { series: 'fed_raft_members{instance="n1"}', values: "3x400" }
      - { series: 'fed_raft_members{instance="n2"}', values: "3x400" }
      - { series: 'fed_raft_sessions{instance="n1"}', values: "3x400" }
      - { series: 'fed_raft_peer_silent_seconds{instance="n1", peer="2"}', values: "0.1x400" }
      - { series: 'fed_raft_peer_lag_entries{instance="n1", peer="2"}', values: "3x400" }
      - { series: 'fed_raft_leader_changes_total{instance="n1"}', values: "1x400" }
      - { series: 'fed_raft_low_space{instance="n1"}', values: "0x400" }
      - { series: 'fed_raft_free_bytes{instance="n1"}', values: "50000000000x400" }
      - { series: 'fed_raft_propose_seconds_bucket{instance="n1", result="applied", le="0.016"}', values: "0+100x400" }
      - { series: 'fed_raft_propose_seconds_bucket{instance="n1", result="applied", le="+Inf"}', values: "0+100x400" }
      - { series: 'fed_node_backups_total{instance="n1", result="failed"}', values: "0x400" }
      - { series: 'fed_node_backup_interval_seconds{instance="n1"}', values: "3600x400" }
      - { series: 'fed_node_backup_interval_seconds{instance="n2"}', values: "3600x400" }
      - { series: 'fed_node_backup_last_timestamp_seconds{instance="n1"}', values: "0x239 3600x160" }
      - { series: 'fed_node_backup_last_timestamp_seconds{instance="n2"}', values: "0x400" }
      - { series: 'fed_node_certificate_expires_timestamp_seconds{instance="n1", authority="built_in"}', values: "604800x400" }
      - { series: 'fed_node_certificate_expires_timestamp_seconds{instance="n2", authority="own"}', values: "31536000x400" }
      - { series: 'fed_raft_fsync_seconds_bucket{instance="n1", le="0.016"}', values: "0+100x400" }
      - { series: 'fed_raft_fsync_seconds_bucket{instance="n1", le="+Inf"}', values: "0+100x400" }
    alert_rule_test:
      - { eval_time: 90m, alertname: FedNodeDown, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedNoQuorum, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedNoLeader, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedOneMoreDeathStopsAll, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedLeaderChanges, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedNodeOrAsteriskNotCounting, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedPeerLags, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedWritesSlow, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedOverloaded, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedOutcomesUnknown, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedDiskSlow, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedDiskHangs, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedLowSpace, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedSpaceRunsOut, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedViewsDiffer, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedBackupFailed, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedBackupOverdue, exp_alerts: [] }
      - { eval_time: 90m, alertname: FedCertificateEnds, exp_alerts: [] }

  - name: two of three nodes die
    interval: 15s
    input_series:
      - { series: 'up{job="fed-node", instance="n2"}', values: "1x4 0x60" }
      - { series: 'fed_raft_quorum{instance="n1"}', values: "1x8 0x60" }
      - { series: 'fed_raft_is_leader{instance="n1"}', values: "1x8 0x60" }
      - { series: 'fed_raft_voters{instance="n1"}', values: "3x60" }
      - { series: 'fed_raft_members{instance="n1"}', values: "3x60" }
      - { series: 'fed_raft_sessions{instance="n1"}', values: "3x4 2x60" }
      - { series: 'fed_raft_peer_silent_seconds{instance="n1", peer="2"}', values: "0.1x4 60x60" }
      - { series: 'fed_raft_peer_silent_seconds{instance="n1", peer="3"}', values: "0.1x60" }
    alert_rule_test:
      - eval_time: 5m
        alertname: FedNodeDown
        exp_alerts:
          - exp_labels: { severity: warning, job: fed-node, instance: n2 }
            exp_annotations:
              summary: "n2 is not answered"
              description: "The fed-node there, or its host, is down. Calls at its Asterisk live on; its users are not looked for there. On that host: systemctl status fed-node."
      - eval_time: 5m
        alertname: FedNoQuorum
        exp_alerts:
          - exp_labels: { severity: critical, instance: n1 }
            exp_annotations:
              summary: "n1 is without a quorum"
              description: "It hears no majority: no changes and no registrations are taken there, calls are located from the last map. Look at the network, then at `fed-node status` on both sides."
      - eval_time: 5m
        alertname: FedNoLeader
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "The federation has no leader"
              description: "No change and no registration is taken anywhere. A majority of the voters must be up and hear each other."
      - eval_time: 5m
        alertname: FedOneMoreDeathStopsAll
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "No further node can be lost"
              description: "1 members do not answer the leader. With one more voter gone the federation stops taking changes. Bring them back, or replace them: `fed-node leave NODE`, then join a new one."
      - eval_time: 5m
        alertname: FedNodeOrAsteriskNotCounting
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "A node or its Asterisk is not healthy"
              description: "2 of the members have a session: the registrations of the others do not count. `fed-node status` names them."

  - name: a disk that is slow, nearly full, and a leader that does not stay
    interval: 15s
    input_series:
      - { series: 'fed_raft_low_space{instance="n1"}', values: "1x120" }
      - { series: 'fed_raft_fsync_seconds_bucket{instance="n1", le="0.128"}', values: "0x120" }
      - { series: 'fed_raft_fsync_seconds_bucket{instance="n1", le="0.256"}', values: "0+10x120" }
      - { series: 'fed_raft_fsync_seconds_bucket{instance="n1", le="+Inf"}', values: "0+10x120" }
      - { series: 'fed_raft_leader_changes_total{instance="n1"}', values: "0+1x120" }
      - { series: 'fed_node_backups_total{instance="n1", result="failed"}', values: "0x40 1x80" }
    promql_expr_test:
      - expr: max(increase(fed_raft_leader_changes_total[10m])) > bool 4
        eval_time: 20m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertname="FedLowSpace", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertname="FedDiskSlow", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertname="FedLeaderChanges", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{ labels: "{}", value: 1 }]
      - expr: count(ALERTS{alertname="FedBackupFailed", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{ labels: "{}", value: 1 }]

  - name: backups that nobody makes any more
    interval: 1m
    input_series:
      - { series: 'fed_node_backup_interval_seconds{instance="n1"}', values: "3600x120" }
      - { series: 'fed_node_backup_interval_seconds{instance="n2"}', values: "3600x120" }
      - { series: 'fed_node_backup_last_timestamp_seconds{instance="n1"}', values: "600x120" }
      - { series: 'fed_node_backup_last_timestamp_seconds{instance="n2"}', values: "0x120" }
    alert_rule_test:
      - { eval_time: 99m, alertname: FedBackupOverdue, exp_alerts: [] }
      - eval_time: 112m
        alertname: FedBackupOverdue
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "No scheduled backup has been made for 1h 42m 0s"
              description: "That is half as long again as backup.every, or more. The node that leads makes them: its log says why it does not, `fed-node status` whether one leads; at that node, is backup.dir the folder it should be, and backup.every set as at the others?"

  - name: voicemail that is repaired in time, and voicemail that is not
    interval: 1m
    input_series:
      - { series: 'fed_node_voicemail_underreplicated{instance="n1", copies="0"}', values: "2x2 0x27 3x30" }
      - { series: 'fed_node_voicemail_underreplicated{instance="n1", copies="1"}', values: "40x9 0x20 5x30" }
      - { series: 'fed_node_voicemail_underreplicated{instance="n2", copies="0"}', values: "0x61" }
      - { series: 'fed_node_backups_total{instance="n1", result="incomplete"}', values: "0x40 1x20" }
    promql_expr_test:
      - expr: count(ALERTS{alertname=~"FedVoicemail.*|FedBackupIncomplete", alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count(ALERTS{alertname=~"FedVoicemail.*|FedBackupIncomplete", alertstate="firing"})
        eval_time: 55m
        exp_samples: [{ labels: "{}", value: 3 }]

  - name: a federation without scheduled backups
    interval: 1m
    input_series:
      - { series: 'fed_node_backup_interval_seconds{instance="n1"}', values: "0x200" }
      - { series: 'fed_node_backup_last_timestamp_seconds{instance="n1"}', values: "0x200" }
    alert_rule_test:
      - { eval_time: 180m, alertname: FedBackupOverdue, exp_alerts: [] }

  - name: certificates that nobody renewed
    interval: 15s
    input_series:
      - { series: 'fed_node_certificate_expires_timestamp_seconds{instance="n1", authority="built_in"}', values: "172800x120" }
      - { series: 'fed_node_certificate_expires_timestamp_seconds{instance="n2", authority="built_in"}', values: "400000x120" }
      - { series: 'fed_node_certificate_expires_timestamp_seconds{instance="n3", authority="own"}', values: "400000x120" }
    alert_rule_test:
      - eval_time: 20m
        alertname: FedCertificateEnds
        exp_alerts:
          - exp_labels: { severity: warning, instance: n1, authority: built_in }
            exp_annotations:
              summary: "The certificate of n1 ends in 1d 23h 40m 0s"
              description: "When it has ended, neither the other nodes nor clients believe that node. The built-in authority's renew themselves, and this one should have: is the clock right, and a voter reachable? `fed-node doctor` there. With an authority of your own: have a new one signed (tls.cert)."
          - exp_labels: { severity: warning, instance: n3, authority: own }
            exp_annotations:
              summary: "The certificate of n3 ends in 4d 14h 46m 40s"
              description: "When it has ended, neither the other nodes nor clients believe that node. The built-in authority's renew themselves, and this one should have: is the clock right, and a voter reachable? `fed-node doctor` there. With an authority of your own: have a new one signed (tls.cert)."

  - name: two replicas differ while the third voter is absent
    interval: 15s
    input_series:
      - { series: 'fed_raft_differing_peers{instance="n1"}', values: "0x4 1x8" }
    alert_rule_test:
      - { eval_time: 1m, alertname: FedReplicasDiffer, exp_alerts: [] }
      - eval_time: 2m
        alertname: FedReplicasDiffer
        exp_alerts:
          - exp_labels: { severity: critical, instance: n1 }
            exp_annotations:
              summary: "The replica of n1 differs from a peer's"
              description: "No majority has decided which replica continues. Start the absent voters, then run `fed-node doctor`."

  - name: a trunk fails, and a certificate is about to expire
    interval: 1m
    input_series:
      - { series: 'fed_node_failures{instance="n1",check="trunks"}', values: "0 1x20" }
      - { series: 'fed_node_warnings{instance="n1",check="certificates for phones"}', values: "1x20" }
    alert_rule_test:
      - { eval_time: 2m, alertname: FedCallsFail, exp_alerts: [] }
      - eval_time: 4m
        alertname: FedCallsFail
        exp_alerts:
          - exp_labels: { severity: critical, instance: n1, check: trunks }
            exp_annotations:
              summary: "n1 reports a failure: trunks"
              description: "`fed-node doctor` gives the finding and its remedy."
      - eval_time: 16m
        alertname: FedCallsAtRisk
        exp_alerts:
          - exp_labels: { severity: warning, instance: n1, check: certificates for phones }
            exp_annotations:
              summary: "n1 reports a warning: certificates for phones"
              description: "`fed-node doctor` gives the finding and its remedy."
