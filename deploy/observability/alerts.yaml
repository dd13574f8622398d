# Alert rules for Prometheus. Each names the part of docs/operate/alerts.md that says what to do.
groups:
  - name: trireme
    rules:
      - alert: TriremeNoLeader
        expr: max(trireme_raft_leads) < 1 or absent(trireme_raft_leads)
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: No master leads, so nothing can be written
          runbook: docs/operate/alerts.md#triremenoleader
      - alert: TriremeMasterDown
        expr: up{job="trireme-masters"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Master {{ $labels.instance }} does not answer
          runbook: docs/operate/alerts.md#trirememasterdown
      - alert: TriremeMasterNotReady
        expr: trireme_ready == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Master {{ $labels.instance }} runs but does not serve
          runbook: docs/operate/alerts.md#trirememasternotready
      - alert: TriremeLastQuorum
        expr: count(trireme_ready == 1) <= floor(max(trireme_raft_voters) / 2) + 1 and max(trireme_raft_voters) > 1 and count(trireme_ready == 1) < max(trireme_raft_voters)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: One more lost master stops all writes
          runbook: docs/operate/alerts.md#triremelastquorum
      - alert: TriremeOtherCluster
        expr: max by (relation) (trireme_other_cluster) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A second cluster ({{ $labels.relation }}) has this cluster's CA
          runbook: docs/operate/alerts.md#triremeothercluster
      - alert: TriremeSettingDiffers
        expr: max by (setting) (trireme_setting_differs) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The masters disagree on {{ $labels.setting }}
          runbook: docs/operate/alerts.md#triremesettingdiffers
      - alert: TriremeLeaderChanges
        expr: max(increase(trireme_raft_leader_changes_total[15m])) > 6
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The leader changed {{ $value | humanize }} times within a quarter of an hour
          runbook: docs/operate/alerts.md#triremeleaderchanges
      - alert: TriremeLeaseLapses
        expr: sum(increase(trireme_raft_lease_lapses_total[15m])) > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The leader lost contact with its quorum {{ $value | humanize }} times in 15 minutes
          runbook: docs/operate/alerts.md#triremeleaselapses
      - alert: TriremeReplicationLag
        expr: max by (peer) (trireme_raft_replication_lag_entries) > 10000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.peer }} lacks {{ $value | humanize }} entries of the log'
          runbook: docs/operate/alerts.md#triremereplicationlag
      - alert: TriremeDamage
        # Damage that a start finds is counted before the first scrape, so that counter shows no increase.
        expr: >-
          increase(trireme_scrub_failures_total[1h]) > 0 or increase(trireme_raft_snapshots_refused_total[1h]) > 0
          or increase(trireme_state_damage_found_total[1h]) > 0
          or (trireme_state_damage_found_total > 0 and on (instance) time() - process_start_time_seconds < 3600)
          or trireme_state_damaged > 0
        labels: {severity: critical}
        annotations:
          summary: Damage on a disk, found at {{ $labels.instance }}
          runbook: docs/operate/alerts.md#triremedamage
      - alert: TriremeSlowDisk
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(trireme_raft_fsync_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: One in a hundred syncs at {{ $labels.instance }} takes longer than {{ $value | humanizeDuration }}
          runbook: docs/operate/alerts.md#triremeslowdisk
      - alert: TriremeSlowCommits
        expr: histogram_quantile(0.99, sum by (le) (rate(trireme_raft_commit_seconds_bucket[5m]))) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: One in a hundred writes takes longer than {{ $value | humanizeDuration }} to commit
          runbook: docs/operate/alerts.md#triremeslowcommits
      - alert: TriremeProposalTimeouts
        expr: sum(increase(trireme_raft_propose_timeouts_total[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Writes missed their deadline
          runbook: docs/operate/alerts.md#triremeproposaltimeouts
      - alert: TriremeDiskFilling
        expr: trireme_data_disk_free_bytes / trireme_data_disk_size_bytes < 0.1 or predict_linear(trireme_data_disk_free_bytes[1h], 6 * 3600) < 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The data disk of {{ $labels.instance }} is filling up
          runbook: docs/operate/alerts.md#triremediskfilling
      - alert: TriremeClientMemoryShort
        expr: max by (client) (trireme_memory_shortage_client_bytes) > 0
        labels: {severity: warning}
        annotations:
          summary: Memory for clients is short, and {{ $labels.client }} holds {{ $value | humanize1024 }}B
          runbook: docs/operate/alerts.md#triremeclientmemoryshort
      - alert: TriremeStoreNearBudget
        expr: max(trireme_store_size_bytes / trireme_store_memory_budget_bytes) > 0.75
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The store uses {{ $value | humanizePercentage }} of its memory budget
          runbook: docs/operate/alerts.md#triremestorenearbudget
      # A series that is younger than an hour counts with its whole size.
      - alert: TriremeStoreGrowing
        expr: topk(3, max by (resource, namespace) (trireme_store_resource_bytes - trireme_store_resource_bytes offset 1h or trireme_store_resource_bytes)) > scalar(min(trireme_store_memory_budget_bytes)) / 1000 and on () max(trireme_store_size_bytes / trireme_store_memory_budget_bytes) > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The store is near its memory budget, and {{ $labels.resource }} in namespace "{{ $labels.namespace }}" grew by {{ $value | humanize1024 }}B in an hour
          runbook: docs/operate/alerts.md#triremestoregrowing
      - alert: TriremeStoreFull
        expr: max(trireme_store_size_bytes / trireme_store_memory_budget_bytes) >= 1
        labels: {severity: critical}
        annotations:
          summary: The store is at its memory budget, and refuses writes that grow it
          runbook: docs/operate/alerts.md#triremestorefull
      - alert: TriremeApiErrors
        expr: sum(rate(apiserver_request_total{code=~"5.."}[5m])) / sum(rate(apiserver_request_total[5m])) > 0.01
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests end in a 5xx'
          runbook: docs/operate/alerts.md#triremeapierrors
      - alert: TriremeApiSlow
        expr: histogram_quantile(0.99, sum by (verb, le) (rate(apiserver_request_duration_seconds_bucket{verb!~"LIST|DELETECOLLECTION"}[5m]))) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: One in a hundred {{ $labels.verb }} requests takes longer than {{ $value | humanizeDuration }}
          runbook: docs/operate/alerts.md#triremeapislow
      - alert: TriremeWatchLag
        expr: max by (instance, resource) (trireme_watch_lag_revisions) > 5000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A watch of {{ $labels.resource }} at {{ $labels.instance }} is {{ $value | humanize }} revisions behind
          runbook: docs/operate/alerts.md#triremewatchlag
      - alert: TriremeNoManager
        expr: max(trireme_manager_in_office) < 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: No manager runs, so controllers and scheduler stand still
          runbook: docs/operate/alerts.md#triremenomanager
      - alert: TriremeControllerFailing
        expr: max by (name) (workqueue_depth{state="failing"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.name }} cannot carry out {{ $value | humanize }} of its plans'
          runbook: docs/operate/alerts.md#triremecontrollerfailing
      - alert: TriremePodsPending
        expr: max(scheduler_pending_pods{queue="unschedulable"}) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: '{{ $value | humanize }} pods fit on no node'
          runbook: docs/operate/alerts.md#triremepodspending
      - alert: TriremeBackupFailing
        expr: max(trireme_backup_failing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Backups cannot be made
          runbook: docs/operate/alerts.md#triremebackupfailing
      - alert: TriremeBackupLagging
        expr: max(trireme_backup_lag_seconds) > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The cluster is restorable only up to {{ $value | humanizeDuration }} ago
          runbook: docs/operate/alerts.md#triremebackuplagging
      - alert: TriremeBackupOld
        expr: time() - max(trireme_backup_last_success_timestamp_seconds) > 2 * max(trireme_backup_interval_seconds) and max(trireme_backup_interval_seconds) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The last good backup is {{ $value | humanizeDuration }} old
          runbook: docs/operate/alerts.md#triremebackupold
      - alert: TriremeCertificateExpires
        expr: trireme_certificate_expiration_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Certificate {{ $labels.certificate }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
          runbook: docs/operate/alerts.md#triremecertificateexpires
      - alert: TriremePanics
        expr: increase(trireme_panics_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has contained a panic in the part {{ $labels.part }}'
          runbook: docs/operate/alerts.md#triremepanics
      - alert: TriremeDescriptorsRunOut
        expr: process_open_fds{job=~"trireme-.*"} / process_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has used {{ $value | humanizePercentage }} of its descriptors'
          runbook: docs/operate/alerts.md#triremedescriptorsrunout
      - alert: TriremeFrontDoorTurnsAway
        expr: increase(trireme_front_turned_away_connections_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The front door found no master for {{ $value | humanize }} connections
          runbook: docs/operate/alerts.md#triremefrontdoorturnsaway
      - alert: TriremeNodeLeasesFail
        expr: sum by (instance) (rate(trireme_agent_lease_renewals_total{result="failed"}[5m])) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Nodes at {{ $labels.instance }} cannot renew their leases
          runbook: docs/operate/alerts.md#triremenodeleasesfail
