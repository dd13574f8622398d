# promtool test rules alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 10s
tests:
  - interval: 10s
    input_series:
      - {series: 'trireme_raft_leads{instance="m1"}', values: '1x5 0x60'}
      - {series: 'trireme_raft_leads{instance="m2"}', values: '0x65'}
      - {series: 'trireme_ready{instance="m1"}', values: '1x65'}
      - {series: 'trireme_ready{instance="m2"}', values: '1x65'}
      - {series: 'trireme_ready{instance="m3"}', values: '0x65'}
      - {series: 'trireme_raft_voters{instance="m1"}', values: '3x65'}
      - {series: 'trireme_backup_interval_seconds{instance="m1"}', values: '60x90'}
      - {series: 'trireme_backup_last_success_timestamp_seconds{instance="m1"}', values: '0x90'}
      - {series: 'trireme_backup_last_success_timestamp_seconds{instance="m2"}', values: '60x90'}
      - {series: 'trireme_certificate_expiration_timestamp_seconds{instance="m1", certificate="peer"}', values: '864000x65'}
      - {series: 'trireme_other_cluster{instance="m1", relation="successor"}', values: '0x5 1x30 0x30'}
      - {series: 'trireme_setting_differs{instance="m1"}', values: '0x90'}
      - {series: 'trireme_setting_differs{instance="m1", setting="controllers"}', values: '1x90'}
    alert_rule_test:
      - {eval_time: 5m, alertname: TriremeSettingDiffers, exp_alerts: []}
      - eval_time: 11m
        alertname: TriremeSettingDiffers
        exp_alerts:
          - exp_labels: {severity: warning, setting: controllers}
            exp_annotations: {summary: The masters disagree on controllers, runbook: 'docs/operate/alerts.md#triremesettingdiffers'}
      - eval_time: 3m
        alertname: TriremeOtherCluster
        exp_alerts:
          - exp_labels: {severity: critical, relation: successor}
            exp_annotations: {summary: "A second cluster (successor) has this cluster's CA", runbook: 'docs/operate/alerts.md#triremeothercluster'}
      - {eval_time: 8m, alertname: TriremeOtherCluster, exp_alerts: []}
      - {eval_time: 40s, alertname: TriremeNoLeader, exp_alerts: []}
      - eval_time: 2m
        alertname: TriremeNoLeader
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: 'No master leads, so nothing can be written', runbook: 'docs/operate/alerts.md#triremenoleader'}
      - eval_time: 6m
        alertname: TriremeLastQuorum
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: 'One more lost master stops all writes', runbook: 'docs/operate/alerts.md#triremelastquorum'}
      - {eval_time: 12m, alertname: TriremeBackupOld, exp_alerts: []}
      - eval_time: 14m
        alertname: TriremeBackupOld
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: 'The last good backup is 13m 0s old', runbook: 'docs/operate/alerts.md#triremebackupold'}
      - eval_time: 11m
        alertname: TriremeCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, instance: m1, certificate: peer}
            exp_annotations: {summary: 'Certificate peer of m1 expires in 9d 23h 49m 0s', runbook: 'docs/operate/alerts.md#triremecertificateexpires'}
  # A cluster that is well: nothing of this is an alert.
  - interval: 1m
    input_series:
      - {series: 'up{job="trireme-masters", instance="m1"}', values: '1x40'}
      - {series: 'trireme_raft_leads{instance="m1"}', values: '1x40'}
      - {series: 'trireme_raft_leads{instance="m2"}', values: '0x40'}
      - {series: 'trireme_ready{instance="m1"}', values: '1x40'}
      - {series: 'trireme_ready{instance="m2"}', values: '1x40'}
      - {series: 'trireme_ready{instance="m3"}', values: '1x40'}
      - {series: 'trireme_raft_voters{instance="m1"}', values: '3x40'}
      - {series: 'trireme_raft_leader_changes_total{instance="m1"}', values: '2x40'}
      - {series: 'trireme_raft_replication_lag_entries{instance="m1", peer="m2"}', values: '12x40'}
      - {series: 'trireme_scrub_failures_total{instance="m1"}', values: '0x40'}
      - {series: 'trireme_raft_snapshots_refused_total{instance="m1"}', values: '0x40'}
      - {series: 'trireme_raft_fsync_seconds_bucket{instance="m1", le="0.01"}', values: '0+60x40'}
      - {series: 'trireme_raft_fsync_seconds_bucket{instance="m1", le="+Inf"}', values: '0+60x40'}
      - {series: 'trireme_raft_commit_seconds_bucket{instance="m1", le="0.01"}', values: '0+60x40'}
      - {series: 'trireme_raft_commit_seconds_bucket{instance="m1", le="+Inf"}', values: '0+60x40'}
      - {series: 'trireme_raft_propose_timeouts_total{instance="m1"}', values: '0x40'}
      - {series: 'trireme_data_disk_free_bytes{instance="m1"}', values: '50x40'}
      - {series: 'trireme_data_disk_size_bytes{instance="m1"}', values: '100x40'}
      - {series: 'apiserver_request_total{instance="m1", code="201"}', values: '0+1000x40'}
      - {series: 'apiserver_request_total{instance="m1", code="504"}', values: '0+1x40'}
      - {series: 'apiserver_request_duration_seconds_bucket{instance="m1", verb="GET", le="0.01"}', values: '0+60x40'}
      - {series: 'apiserver_request_duration_seconds_bucket{instance="m1", verb="GET", le="+Inf"}', values: '0+60x40'}
      - {series: 'trireme_watch_lag_revisions{instance="m1", resource="pods"}', values: '10x40'}
      - {series: 'trireme_manager_in_office{instance="m1"}', values: '1x40'}
      - {series: 'workqueue_depth{instance="m1", name="deployment-controller", state="failing"}', values: '0x40'}
      - {series: 'scheduler_pending_pods{instance="m1", queue="unschedulable"}', values: '0x40'}
      - {series: 'trireme_backup_failing{instance="m1"}', values: '0x40'}
      - {series: 'trireme_backup_lag_seconds{instance="m1"}', values: '4x40'}
      - {series: 'trireme_backup_interval_seconds{instance="m1"}', values: '3600x40'}
      - {series: 'trireme_backup_last_success_timestamp_seconds{instance="m1"}', values: '0x40'}
      - {series: 'trireme_certificate_expiration_timestamp_seconds{instance="m1", certificate="peer"}', values: '31536000x40'}
      - {series: 'trireme_panics_total{instance="m1", part="request"}', values: '0x40'}
      - {series: 'process_open_fds{job="trireme-masters", instance="m1"}', values: '100x40'}
      - {series: 'process_max_fds{job="trireme-masters", instance="m1"}', values: '1024x40'}
      - {series: 'trireme_front_turned_away_connections_total{instance="front"}', values: '0x40'}
      - {series: 'trireme_agent_lease_renewals_total{instance="nodes", result="failed"}', values: '0x40'}
      - {series: 'trireme_agent_lease_renewals_total{instance="nodes", result="done"}', values: '0+60x40'}
    alert_rule_test:
      - {eval_time: 35m, alertname: TriremeNoLeader, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeMasterDown, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeMasterNotReady, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeLastQuorum, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeLeaderChanges, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeReplicationLag, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeDamage, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeSlowDisk, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeSlowCommits, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeProposalTimeouts, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeDiskFilling, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeApiErrors, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeApiSlow, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeWatchLag, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeNoManager, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeControllerFailing, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremePodsPending, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeBackupFailing, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeBackupLagging, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeBackupOld, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeCertificateExpires, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeDescriptorsRunOut, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeFrontDoorTurnsAway, exp_alerts: []}
      - {eval_time: 35m, alertname: TriremeNodeLeasesFail, exp_alerts: []}
  # One that is not: what the first test does not show.
  - interval: 1m
    input_series:
      - {series: 'up{job="trireme-masters", instance="m3"}', values: '0x40'}
      - {series: 'trireme_raft_leads{instance="m1"}', values: '0x40'}
      - {series: 'trireme_ready{instance="m3"}', values: '0x40'}
      - {series: 'trireme_raft_leader_changes_total{instance="m1"}', values: '0+1x40'}
      - {series: 'trireme_raft_replication_lag_entries{instance="m1", peer="m3"}', values: '20000x40'}
      - {series: 'trireme_scrub_failures_total{instance="m3"}', values: '0x20 1x20'}
      - {series: 'trireme_raft_snapshots_refused_total{instance="m2"}', values: '0x20 1x20'}
      - {series: 'trireme_state_damage_found_total{instance="m4"}', values: '1x40'}
      - {series: 'process_start_time_seconds{instance="m4"}', values: '0x40'}
      - {series: 'trireme_raft_fsync_seconds_bucket{instance="m3", le="0.25"}', values: '0x40'}
      - {series: 'trireme_raft_fsync_seconds_bucket{instance="m3", le="0.5"}', values: '0+60x40'}
      - {series: 'trireme_raft_fsync_seconds_bucket{instance="m3", le="+Inf"}', values: '0+60x40'}
      - {series: 'trireme_raft_commit_seconds_bucket{instance="m1", le="0.5"}', values: '0x40'}
      - {series: 'trireme_raft_commit_seconds_bucket{instance="m1", le="1"}', values: '0+60x40'}
      - {series: 'trireme_raft_commit_seconds_bucket{instance="m1", le="+Inf"}', values: '0+60x40'}
      - {series: 'trireme_raft_propose_timeouts_total{instance="m1"}', values: '0x32 1x8'}
      - {series: 'trireme_data_disk_free_bytes{instance="m1"}', values: '5x40'}
      - {series: 'trireme_data_disk_free_bytes{instance="m2"}', values: '90-1x40'}
      - {series: 'trireme_data_disk_size_bytes{instance="m1"}', values: '100x40'}
      - {series: 'trireme_data_disk_size_bytes{instance="m2"}', values: '100x40'}
      - {series: 'apiserver_request_total{instance="m1", code="201"}', values: '0+98x40'}
      - {series: 'apiserver_request_total{instance="m1", code="504"}', values: '0+2x40'}
      - {series: 'apiserver_request_duration_seconds_bucket{instance="m1", verb="GET", le="1"}', values: '0x40'}
      - {series: 'apiserver_request_duration_seconds_bucket{instance="m1", verb="GET", le="2"}', values: '0+60x40'}
      - {series: 'apiserver_request_duration_seconds_bucket{instance="m1", verb="GET", le="+Inf"}', values: '0+60x40'}
      - {series: 'apiserver_request_duration_seconds_bucket{instance="m1", verb="LIST", le="1"}', values: '0x40'}
      - {series: 'apiserver_request_duration_seconds_bucket{instance="m1", verb="LIST", le="+Inf"}', values: '0+60x40'}
      - {series: 'trireme_watch_lag_revisions{instance="m1", resource="pods"}', values: '6000x40'}
      - {series: 'trireme_manager_in_office{instance="m1"}', values: '0x40'}
      - {series: 'workqueue_depth{instance="m1", name="deployment-controller", state="failing"}', values: '3x40'}
      - {series: 'scheduler_pending_pods{instance="m1", queue="unschedulable"}', values: '7x40'}
      - {series: 'trireme_backup_failing{instance="m1"}', values: '1x40'}
      - {series: 'trireme_backup_lag_seconds{instance="m1"}', values: '90x40'}
      - {series: 'trireme_panics_total{instance="m1", part="request"}', values: '0x32 1x8'}
      - {series: 'process_open_fds{job="trireme-masters", instance="m1"}', values: '900x40'}
      - {series: 'process_max_fds{job="trireme-masters", instance="m1"}', values: '1000x40'}
      - {series: 'trireme_front_turned_away_connections_total{instance="front"}', values: '0x32 4x8'}
      - {series: 'trireme_agent_lease_renewals_total{instance="nodes", result="failed"}', values: '0+1x40'}
    alert_rule_test:
      - eval_time: 35m
        alertname: TriremeMasterDown
        exp_alerts:
          - exp_labels: {severity: warning, instance: m3, job: trireme-masters}
            exp_annotations: {summary: 'Master m3 does not answer', runbook: 'docs/operate/alerts.md#trirememasterdown'}
      - eval_time: 35m
        alertname: TriremeMasterNotReady
        exp_alerts:
          - exp_labels: {severity: warning, instance: m3}
            exp_annotations: {summary: 'Master m3 runs but does not serve', runbook: 'docs/operate/alerts.md#trirememasternotready'}
      - eval_time: 35m
        alertname: TriremeLeaderChanges
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: 'The leader changed 15 times within a quarter of an hour', runbook: 'docs/operate/alerts.md#triremeleaderchanges'}
      - eval_time: 35m
        alertname: TriremeReplicationLag
        exp_alerts:
          - exp_labels: {severity: warning, peer: m3}
            exp_annotations: {summary: 'm3 lacks 20k entries of the log', runbook: 'docs/operate/alerts.md#triremereplicationlag'}
      - eval_time: 35m
        alertname: TriremeDamage
        exp_alerts:
          - exp_labels: {severity: critical, instance: m3}
            exp_annotations: {summary: 'Damage on a disk, found at m3', runbook: 'docs/operate/alerts.md#triremedamage'}
          - exp_labels: {severity: critical, instance: m2}
            exp_annotations: {summary: 'Damage on a disk, found at m2', runbook: 'docs/operate/alerts.md#triremedamage'}
          - exp_labels: {severity: critical, instance: m4}
            exp_annotations: {summary: 'Damage on a disk, found at m4', runbook: 'docs/operate/alerts.md#triremedamage'}
      - eval_time: 35m
        alertname: TriremeSlowDisk
        exp_alerts:
          - exp_labels: {severity: warning, instance: m3}
            exp_annotations: {summary: 'One in a hundred syncs at m3 takes longer than 497.5ms', runbook: 'docs/operate/alerts.md#triremeslowdisk'}
      - eval_time: 35m
        alertname: TriremeSlowCommits
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: 'One in a hundred writes takes longer than 995ms to commit', runbook: 'docs/operate/alerts.md#triremeslowcommits'}
      - eval_time: 35m
        alertname: TriremeProposalTimeouts
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: 'Writes missed their deadline', runbook: 'docs/operate/alerts.md#triremeproposaltimeouts'}
      - eval_time: 35m
        alertname: TriremeDiskFilling
        exp_alerts:
          - exp_labels: {severity: warning, instance: m1}
            exp_annotations: {summary: 'The data disk of m1 is filling up', runbook: 'docs/operate/alerts.md#triremediskfilling'}
          - exp_labels: {severity: warning, instance: m2}
            exp_annotations: {summary: 'The data disk of m2 is filling up', runbook: 'docs/operate/alerts.md#triremediskfilling'}
      - eval_time: 35m
        alertname: TriremeApiErrors
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: '2% of the requests end in a 5xx', runbook: 'docs/operate/alerts.md#triremeapierrors'}
      - eval_time: 35m
        alertname: TriremeApiSlow
        exp_alerts:
          - exp_labels: {severity: warning, verb: GET}
            exp_annotations: {summary: 'One in a hundred GET requests takes longer than 1.99s', runbook: 'docs/operate/alerts.md#triremeapislow'}
      - eval_time: 35m
        alertname: TriremeWatchLag
        exp_alerts:
          - exp_labels: {severity: warning, instance: m1, resource: pods}
            exp_annotations: {summary: 'A watch of pods at m1 is 6k revisions behind', runbook: 'docs/operate/alerts.md#triremewatchlag'}
      - eval_time: 35m
        alertname: TriremeNoManager
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: 'No manager runs, so controllers and scheduler stand still', runbook: 'docs/operate/alerts.md#triremenomanager'}
      - eval_time: 35m
        alertname: TriremeControllerFailing
        exp_alerts:
          - exp_labels: {severity: warning, name: deployment-controller}
            exp_annotations: {summary: 'deployment-controller cannot carry out 3 of its plans', runbook: 'docs/operate/alerts.md#triremecontrollerfailing'}
      - eval_time: 35m
        alertname: TriremePodsPending
        exp_alerts:
          - exp_labels: {severity: info}
            exp_annotations: {summary: '7 pods fit on no node', runbook: 'docs/operate/alerts.md#triremepodspending'}
      - eval_time: 35m
        alertname: TriremeBackupFailing
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: 'Backups cannot be made', runbook: 'docs/operate/alerts.md#triremebackupfailing'}
      - eval_time: 35m
        alertname: TriremeBackupLagging
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: 'The cluster is restorable only up to 1m 30s ago', runbook: 'docs/operate/alerts.md#triremebackuplagging'}
      - eval_time: 35m
        alertname: TriremePanics
        exp_alerts:
          - exp_labels: {severity: warning, instance: m1, part: request}
            exp_annotations: {summary: 'm1 has contained a panic in the part request', runbook: 'docs/operate/alerts.md#triremepanics'}
      - eval_time: 35m
        alertname: TriremeDescriptorsRunOut
        exp_alerts:
          - exp_labels: {severity: warning, instance: m1, job: trireme-masters}
            exp_annotations: {summary: 'm1 has used 90% of its descriptors', runbook: 'docs/operate/alerts.md#triremedescriptorsrunout'}
      - eval_time: 35m
        alertname: TriremeFrontDoorTurnsAway
        exp_alerts:
          - exp_labels: {severity: warning, instance: front}
            exp_annotations: {summary: 'The front door found no master for 4 connections', runbook: 'docs/operate/alerts.md#triremefrontdoorturnsaway'}
      - eval_time: 35m
        alertname: TriremeNodeLeasesFail
        exp_alerts:
          - exp_labels: {severity: warning, instance: nodes}
            exp_annotations: {summary: 'Nodes at nodes cannot renew their leases', runbook: 'docs/operate/alerts.md#triremenodeleasesfail'}
  # A client leaks watches for ten minutes.
  - interval: 1m
    input_series:
      - {series: 'trireme_memory_shortage_client_bytes{instance="m1", client="jane at 10.0.0.1"}', values: '104857600x10'}
    alert_rule_test:
      - eval_time: 5m
        alertname: TriremeClientMemoryShort
        exp_alerts:
          - exp_labels: {severity: warning, client: jane at 10.0.0.1}
            exp_annotations: {summary: 'Memory for clients is short, and jane at 10.0.0.1 holds 100MiB', runbook: 'docs/operate/alerts.md#triremeclientmemoryshort'}
      - {eval_time: 20m, alertname: TriremeClientMemoryShort, exp_alerts: []}
  # One namespace fills the store, beside a larger one that does not grow.
  - interval: 1m
    input_series:
      - {series: 'trireme_store_memory_budget_bytes{instance="m1"}', values: '102400x100'}
      - {series: 'trireme_store_size_bytes{instance="m1"}', values: '51200+512x100'}
      - {series: 'trireme_store_resource_bytes{instance="m1", resource="pods", namespace="shop"}', values: '51200x100'}
      - {series: 'trireme_store_resource_bytes{instance="m1", resource="secrets", namespace="ci"}', values: '0+512x100'}
      - {series: 'trireme_raft_lease_lapses_total{instance="m1"}', values: '0x50 1+1x50'}
    alert_rule_test:
      - {eval_time: 50m, alertname: TriremeLeaseLapses, exp_alerts: []}
      - {eval_time: 50m, alertname: TriremeStoreNearBudget, exp_alerts: []}
      - {eval_time: 50m, alertname: TriremeStoreGrowing, exp_alerts: []}
      - {eval_time: 80m, alertname: TriremeStoreFull, exp_alerts: []}
      - eval_time: 80m
        alertname: TriremeLeaseLapses
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: 'The leader lost contact with its quorum 15 times in 15 minutes', runbook: 'docs/operate/alerts.md#triremeleaselapses'}
      - eval_time: 80m
        alertname: TriremeStoreNearBudget
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: 'The store uses 90% of its memory budget', runbook: 'docs/operate/alerts.md#triremestorenearbudget'}
      - eval_time: 80m
        alertname: TriremeStoreGrowing
        exp_alerts:
          - exp_labels: {severity: warning, resource: secrets, namespace: ci}
            exp_annotations: {summary: 'The store is near its memory budget, and secrets in namespace "ci" grew by 30kiB in an hour', runbook: 'docs/operate/alerts.md#triremestoregrowing'}
      - eval_time: 100m
        alertname: TriremeStoreFull
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: 'The store is at its memory budget, and refuses writes that grow it', runbook: 'docs/operate/alerts.md#triremestorefull'}
