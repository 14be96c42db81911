# Alerts for a federation. Every node is scraped under the job "fed-node" (metrics.listen, port 7402), with a token and its certificate:
# docs/administration/monitoring.md has the configuration.
#
# Checked by `promtool check rules` and `promtool test rules fed-node.rules.test.yml`. severity: critical wakes somebody, warning can wait.
groups:
  - name: fed-node
    rules:
      - alert: FedNodeDown
        expr: up{job="fed-node"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not answered"
          description: "The fed-node there, or its host, is down. Calls at its Asterisk live on; its users are not looked for there. On that host: systemctl status fed-node."
      - alert: FedNoQuorum
        expr: fed_raft_quorum == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is without a quorum"
          description: "It hears no majority: no changes and no registrations are taken there, calls are located from the last map. Look at the network, then at `fed-node status` on both sides."
      - alert: FedReplicasDiffer
        expr: fed_raft_differing_peers > 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "The replica of {{ $labels.instance }} differs from a peer's"
          description: "No majority has decided which replica continues. Start the absent voters, then run `fed-node doctor`."
      - alert: FedNoLeader
        expr: sum(fed_raft_is_leader) == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "The federation has no leader"
          description: "No change and no registration is taken anywhere. A majority of the voters must be up and hear each other."
      - alert: FedOneMoreDeathStopsAll
        expr: count(fed_raft_peer_silent_seconds > 10) >= on() floor((max(fed_raft_voters) - 1) / 2) and on() max(fed_raft_voters) > 2
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No further node can be lost"
          description: "{{ $value }} members do not answer the leader. With one more voter gone the federation stops taking changes. Bring them back, or replace them: `fed-node leave NODE`, then join a new one."
      - alert: FedLeaderChanges
        expr: max(increase(fed_raft_leader_changes_total[10m])) > 4
        labels: { severity: warning }
        annotations:
          summary: "The leader has changed {{ $value | humanize }} times in ten minutes"
          description: "Elections cost a second each. Look for a slow disk (fsync), a busy processor or a bad link at the nodes that led."
      - alert: FedNodeOrAsteriskNotCounting
        expr: max(fed_raft_sessions) < max(fed_raft_members)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "A node or its Asterisk is not healthy"
          description: "{{ $value }} of the members have a session: the registrations of the others do not count. `fed-node status` names them."
      - alert: FedPeerLags
        expr: fed_raft_peer_lag_entries > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.peer }} is {{ $value | humanize }} log entries behind"
          description: "It answers from an old map. Its disk or its link cannot follow; a node that was away catches up by itself in seconds."
      - alert: FedWritesSlow
        expr: histogram_quantile(0.99, sum by (le) (rate(fed_raft_propose_seconds_bucket{result="applied"}[5m]))) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "One change in a hundred takes longer than half a second"
          description: "Registrations are changes: moves are slow. See whether fsync or commit takes the time."
      - alert: FedOverloaded
        expr: sum by (instance) (rate(fed_raft_propose_seconds_count{result="overloaded"}[5m])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses changes because its queue is full"
          description: "More changes come than the federation can take. Clients are told to try again later; look for a program that writes in a loop."
      - alert: FedOutcomesUnknown
        expr: sum by (instance) (increase(fed_raft_propose_seconds_count{result="unknown"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} could not say what became of changes"
          description: "They may or may not have happened: whoever sent them has to look. Expected around the death of a leader."
      - alert: FedDiskSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(fed_raft_fsync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} to sync"
          description: "Every change waits for the disks of a majority. Move data_dir to a disk of its own, or find what else writes there."
      - alert: FedDiskHangs
        expr: histogram_quantile(1, sum by (instance, le) (rate(fed_raft_disk_probe_seconds_bucket[5m]))) > 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs for more than a second"
          description: "At two seconds the node hands its leadership over, at ten it stops. Look at the kernel's log there."
      - alert: FedLowSpace
        expr: fed_raft_low_space == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} takes only changes that delete something"
          description: "There is less free space around data_dir than disk.min_free_mb."
      - alert: FedSpaceRunsOut
        expr: predict_linear(fed_raft_free_bytes[6h], 24 * 3600) < 1e9 and fed_raft_low_space == 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} will be short of space within a day"
          description: "At the rate of the last six hours. Below disk.min_free_mb it takes no more changes."
      - alert: FedViewsDiffer
        expr: max(fed_raft_members) != min(fed_raft_members)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The nodes do not agree on who is a member"
          description: "A node that was taken out still runs, or one cannot follow. Compare `fed-node node list` at each."
      - alert: FedBackupFailed
        expr: sum by (instance) (increase(fed_node_backups_total{result="failed"}[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A scheduled backup failed at {{ $labels.instance }}"
          description: "Its log says why: backup.dir full or not writable, or no key (backup.key_file). It is tried again; until one is made, the last one is what there is."
      - alert: FedBackupIncomplete
        expr: sum by (instance) (increase(fed_node_backups_total{result="incomplete"}[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A scheduled backup at {{ $labels.instance }} is incomplete"
          description: "It lacks voicemail or sounds, or was made without a quorum. The complete backups are kept. Run `fed-node doctor`."
      - alert: FedVoicemailUnavailable
        expr: max(fed_node_voicemail_underreplicated{copies="0"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "No reachable node has the audio of {{ $value }} voicemail recordings"
          description: "Start the nodes that are down, and keep their data folders. `fed-node doctor` names the users."
      - alert: FedVoicemailSingleCopy
        expr: max(fed_node_voicemail_underreplicated{copies="1"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} voicemail recordings have only one copy"
          description: "A second copy needs another node that is up and above disk.min_free_mb. The log of the node that has the audio says what fails."
      - alert: FedBackupOverdue
        expr: time() - max(fed_node_backup_last_timestamp_seconds) > 1.5 * max(fed_node_backup_interval_seconds) and max(fed_node_backup_interval_seconds) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "No scheduled backup has been made for {{ $value | humanizeDuration }}"
          description: "That is half as long again as backup.every, or more. The node that leads makes them: its log says why it does not, `fed-node status` whether one leads; at that node, is backup.dir the folder it should be, and backup.every set as at the others?"
      - alert: FedCertificateEnds
        expr: fed_node_certificate_expires_timestamp_seconds{authority="built_in"} - time() < 48 * 3600 or fed_node_certificate_expires_timestamp_seconds{authority="own"} - time() < 7 * 24 * 3600
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          description: "When it has ended, neither the other nodes nor clients believe that node. The built-in authority's renew themselves, and this one should have: is the clock right, and a voter reachable? `fed-node doctor` there. With an authority of your own: have a new one signed (tls.cert)."
      - alert: FedCallsFail
        expr: fed_node_failures > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports a failure: {{ $labels.check }}"
          description: "`fed-node doctor` gives the finding and its remedy."
      - alert: FedCallsAtRisk
        expr: fed_node_warnings > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports a warning: {{ $labels.check }}"
          description: "`fed-node doctor` gives the finding and its remedy."
