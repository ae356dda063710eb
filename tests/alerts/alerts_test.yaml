# Checks that each alert fires when it should, and only then: promtool test rules tests/alerts/alerts_test.yaml
# tests/it/metrics.rs runs this, and checks that a real controller exports these series.
rule_files: [../../charts/sluice/files/alerts.yaml]
evaluation_interval: 1m
tests:
- name: a quiet cluster, with a full limit, fires nothing
  interval: 1m
  input_series:
  - {series: 'sluice_leader{pod="a"}', values: '1x120'}
  - {series: 'sluice_leader{pod="b"}', values: '0x120'}
  - {series: 'sluice_slots_capacity{kind="limit",namespace="render",name="gpu"}', values: '8x120'}
  - {series: 'sluice_slots_in_use{kind="limit",namespace="render",name="gpu"}', values: '8x120'}
  - {series: 'sluice_slots_wanted{kind="limit",namespace="render",name="gpu"}', values: '21x120'}
  - {series: 'sluice_quarantined{kind="limit",namespace="render",name="gpu"}', values: '0x120'}
  - {series: 'sluice_mode{kind="limit",namespace="render",name="gpu",mode="Active"}', values: '1x120'}
  - {series: 'sluice_unguarded', values: '0x120'}
  - {series: 'sluice_releases_total{kind="presumed"}', values: '0x120'}
  - {series: 'sluice_releases_total{kind="expired"}', values: '0+1x120'}
  - {series: 'sluice_requests_beyond_bound_total', values: '0x120'}
  - {series: 'sluice_api_writes_total{kind="status",outcome="applied"}', values: '0+10x120'}
  - {series: 'sluice_refusals_total{by=""}', values: '0x120'}
  alert_rule_test:
  - {eval_time: 1h, alertname: SluiceNoLeader, exp_alerts: []}
  - {eval_time: 1h, alertname: SluicePodsCannotStart, exp_alerts: []}
  - {eval_time: 1h, alertname: SluiceQuarantined, exp_alerts: []}
  - {eval_time: 1h, alertname: SluicePresumedReleases, exp_alerts: []}
  - {eval_time: 1h, alertname: SluiceWritesRefused, exp_alerts: []}
  - {eval_time: 1h, alertname: SluiceRefusedByPolicy, exp_alerts: []}
  - {eval_time: 1h, alertname: SluiceReportOld, exp_alerts: []}
  - {eval_time: 1h, alertname: SluiceUnguarded, exp_alerts: []}
  - {eval_time: 1h, alertname: SluiceRequestsBeyondBound, exp_alerts: []}
  - {eval_time: 1h, alertname: SluiceWaitsForADay, exp_alerts: []}
  - {eval_time: 1h, alertname: SluicePausedForADay, exp_alerts: []}
- name: a leader change does not fire, but a missing leader does
  interval: 1m
  input_series:
  - {series: 'sluice_leader{pod="a"}', values: '1x10 0x60'}
  - {series: 'sluice_leader{pod="b"}', values: '0x11 1x20 0x40'}
  alert_rule_test:
  - {eval_time: 13m, alertname: SluiceNoLeader, exp_alerts: []}
  - eval_time: 40m
    alertname: SluiceNoLeader
    exp_alerts:
    - exp_labels: {severity: critical, namespace: sluice-system}
      exp_annotations:
        summary: "No Sluice leader is elected. No slots are being granted."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluicenoleader
- name: pods that name a limit that does not exist
  interval: 1m
  input_series:
  - {series: 'sluice_stuck_requests{namespace="data",reason="LimitNotFound"}', values: '4x60'}
  alert_rule_test:
  - {eval_time: 10m, alertname: SluicePodsCannotStart, exp_alerts: []}
  - eval_time: 20m
    alertname: SluicePodsCannotStart
    exp_alerts:
    - exp_labels: {severity: warning, namespace: data, reason: LimitNotFound}
      exp_annotations:
        summary: "Pods or clients in data are blocked and need user or administrator action: LimitNotFound (4)."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluicepodscannotstart
- name: the blocked pods alert keeps firing after the leader is lost
  interval: 1m
  input_series:
  - {series: 'sluice_leader{pod="a"}', values: '1x30 0x60'}
  - {series: 'sluice_stuck_requests{namespace="data",reason="LimitNotFound"}', values: '4x30'}
  alert_rule_test:
  - eval_time: 38m
    alertname: SluicePodsCannotStart
    exp_alerts:
    - exp_labels: {severity: warning, namespace: data, reason: LimitNotFound}
      exp_annotations:
        summary: "Pods or clients in data are blocked and need user or administrator action: LimitNotFound (4)."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluicepodscannotstart
  - eval_time: 38m
    alertname: SluiceNoLeader
    exp_alerts:
    - exp_labels: {severity: critical, namespace: sluice-system}
      exp_annotations:
        summary: "No Sluice leader is elected. No slots are being granted."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluicenoleader
  - {eval_time: 60m, alertname: SluicePodsCannotStart, exp_alerts: []}
- name: a quarantined limit during a leader change
  interval: 1m
  input_series:
  - {series: 'sluice_quarantined{pod="a",kind="limit",namespace="render",name="nuke"}', values: '1x3'}
  - {series: 'sluice_quarantined{pod="b",kind="limit",namespace="render",name="nuke"}', values: '_x4 1x20'}
  alert_rule_test:
  - eval_time: 7m
    alertname: SluiceQuarantined
    exp_alerts:
    - exp_labels: {severity: warning, kind: limit, namespace: render, name: nuke}
      exp_annotations:
        summary: "limit render/nuke is quarantined and is not granting requests."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluicequarantined
- name: a client has waited for 25 hours
  interval: 1m
  input_series:
  - {series: 'sluice_oldest_request_timestamp_seconds{kind="limit",namespace="licences",name="matlab"}', values: '0x1600'}
  alert_rule_test:
  - {eval_time: 23h, alertname: SluiceWaitsForADay, exp_alerts: []}
  - eval_time: 25h
    alertname: SluiceWaitsForADay
    exp_alerts:
    - exp_labels: {severity: info, kind: limit, namespace: licences, name: matlab}
      exp_annotations:
        summary: "A pod or client has been waiting for limit licences/matlab for 1d 1h 0m 0s."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluicewaitsforaday
- name: a holder that is stuck from minute 5 fires once it has blocked a request for ten minutes
  interval: 1m
  input_series:
  - {series: 'sluice_stuck_holder_timestamp_seconds{kind="lock",namespace="ci",name="backup",reason="NodeLost"}', values: '_x5 300x55'}
  - {series: 'sluice_oldest_request_timestamp_seconds{kind="lock",namespace="ci",name="backup"}', values: '0x60'}
  # No request is waiting for this limit.
  - {series: 'sluice_stuck_holder_timestamp_seconds{kind="limit",namespace="ci",name="idle",reason="ImagePull"}', values: '0x60'}
  # The other slots of this limit keep its queue moving.
  - {series: 'sluice_stuck_holder_timestamp_seconds{kind="limit",namespace="ci",name="large",reason="ImagePull"}', values: '0x60'}
  - {series: 'sluice_oldest_request_timestamp_seconds{kind="limit",namespace="ci",name="large"}', values: '0+60x60'}
  # Each holder of this limit waits briefly for a new node.
  - {series: 'sluice_stuck_holder_timestamp_seconds{kind="limit",namespace="ci",name="gpu",reason="Unschedulable"}', values: '0+60x60'}
  - {series: 'sluice_oldest_request_timestamp_seconds{kind="limit",namespace="ci",name="gpu"}', values: '0x60'}
  alert_rule_test:
  - {eval_time: 15m, alertname: SluiceHolderStuck, exp_alerts: []}
  - eval_time: 16m
    alertname: SluiceHolderStuck
    exp_alerts:
    - exp_labels: {severity: warning, kind: lock, namespace: ci, name: backup, reason: NodeLost}
      exp_annotations:
        summary: "A stuck holder of lock ci/backup is blocking its queue: NodeLost."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluiceholderstuck
- name: the remaining alerts fire
  interval: 1m
  input_series:
  - {series: 'sluice_unguarded', values: '1x60'}
  - {series: 'sluice_requests_beyond_bound_total', values: '0x10 7x60'}
  - {series: 'sluice_releases_total{kind="presumed"}', values: '0x10 1x60'}
  - {series: 'sluice_api_writes_total{kind="status",outcome="applied"}', values: '0+9x60'}
  - {series: 'sluice_api_writes_total{kind="status",outcome="refused"}', values: '0+1x60'}
  alert_rule_test:
  - eval_time: 20m
    alertname: SluiceUnguarded
    exp_alerts:
    - exp_labels: {severity: warning, namespace: sluice-system}
      exp_annotations:
        summary: "A Sluice admission policy is missing. Pods may run without their slots."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluiceunguarded
  - eval_time: 20m
    alertname: SluicePresumedReleases
    exp_alerts:
    - exp_labels: {severity: warning, namespace: sluice-system}
      exp_annotations:
        summary: "Slots were released without confirmation that the pod terminated. Check the nodes, unless the controller was recently down."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluicepresumedreleases
  - eval_time: 40m
    alertname: SluiceWritesRefused
    exp_alerts:
    - exp_labels: {severity: warning, namespace: sluice-system, kind: status}
      exp_annotations:
        summary: "10% of Sluice's API writes (status) are rejected or get no response."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluicewritesrefused
  - eval_time: 15m
    alertname: SluiceRequestsBeyondBound
    exp_alerts:
    - exp_labels: {severity: warning, namespace: sluice-system}
      exp_annotations:
        summary: "More pods are waiting than the controller can track."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluicerequestsbeyondbound
- name: pods wait for a full limit, and also name an idle one
  interval: 1m
  input_series:
  - {series: 'sluice_slots_capacity{kind="limit",namespace="render",name="arnold"}', values: '50x120'}
  - {series: 'sluice_slots_in_use{kind="limit",namespace="render",name="arnold"}', values: '0x120'}
  - {series: 'sluice_waiting{kind="limit",namespace="render",name="arnold"}', values: '0x120'}
  - {series: 'sluice_waiting{kind="limit",namespace="render",name="gpu"}', values: '14x120'}
  - {series: 'sluice_slots_wanted{kind="limit",namespace="render",name="gpu"}', values: '14x120'}
  - {series: 'sluice_waiting_requests{reason="WaitingForSlots"}', values: '14x120'}
  alert_rule_test:
  - {eval_time: 2h, alertname: SluicePodsCannotStart, exp_alerts: []}
  - {eval_time: 2h, alertname: SluicePausedForADay, exp_alerts: []}
  - {eval_time: 2h, alertname: SluiceWaitsForADay, exp_alerts: []}
- name: the webhook of a mesh is down
  interval: 1m
  input_series:
  - {series: 'sluice_refusals_total{by="injector.example.com"}', values: '1+2x60'}
  alert_rule_test:
  - {eval_time: 5m, alertname: SluiceRefusedByPolicy, exp_alerts: []}
  - eval_time: 20m
    alertname: SluiceRefusedByPolicy
    exp_alerts:
    - exp_labels: {severity: warning, namespace: sluice-system, by: injector.example.com}
      exp_annotations:
        summary: "The admission policy or webhook injector.example.com is denying Sluice's writes, which prevents pods from starting."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluicerefusedbypolicy
- name: a reporter has stopped
  interval: 1m
  input_series:
  - {series: 'sluice_outside_reported_timestamp_seconds{kind="limit",namespace="licences",name="matlab"}', values: '0+60x30 1800x60'}
  alert_rule_test:
  - {eval_time: 40m, alertname: SluiceReportOld, exp_alerts: []}
  - eval_time: 50m
    alertname: SluiceReportOld
    exp_alerts:
    - exp_labels: {severity: warning, namespace: licences, name: matlab}
      exp_annotations:
        summary: "External usage of licences/matlab was last reported 20m 0s ago. The stale value still counts against the limit."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluicereportold
- name: a healthy limit does not hide one of the same name in another namespace, and does not fire with it
  interval: 1m
  input_series:
  - {series: 'sluice_outside_reported_timestamp_seconds{kind="limit",namespace="team-a",name="db"}', values: '0x30'}
  - {series: 'sluice_outside_reported_timestamp_seconds{kind="limit",namespace="team-b",name="db"}', values: '0+60x30'}
  # One limit has a stuck holder, and only the other has a queue.
  - {series: 'sluice_stuck_holder_timestamp_seconds{kind="limit",namespace="team-a",name="db",reason="NodeLost"}', values: '0x30'}
  - {series: 'sluice_oldest_request_timestamp_seconds{kind="limit",namespace="team-b",name="db"}', values: '0x30'}
  alert_rule_test:
  - {eval_time: 30m, alertname: SluiceHolderStuck, exp_alerts: []}
  - eval_time: 30m
    alertname: SluiceReportOld
    exp_alerts:
    - exp_labels: {severity: warning, namespace: team-a, name: db}
      exp_annotations:
        summary: "External usage of team-a/db was last reported 30m 0s ago. The stale value still counts against the limit."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluicereportold
- name: only repeated startup timeouts fire
  interval: 1m
  input_series:
  - {series: 'sluice_releases_total{kind="timeout"}', values: '0x9 5x49 10x9 15x20'}
  alert_rule_test:
  - {eval_time: 27m, alertname: SluiceStartupTimeouts, exp_alerts: []}
  - eval_time: 78m
    alertname: SluiceStartupTimeouts
    exp_alerts:
    - exp_labels: {severity: warning, namespace: sluice-system}
      exp_annotations:
        summary: "Pods repeatedly reach the timeout of a startup limit without becoming Ready, which delays other workloads."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluicestartuptimeouts
- name: a pause and a disabled lock are named after a day, despite an outage in hour 20
  interval: 1m
  input_series:
  - {series: 'sluice_mode_timestamp_seconds{pod="a",kind="limit",namespace="ops",name="warehouse",mode="Paused"}', values: '0x1200 stale'}
  - {series: 'sluice_mode_timestamp_seconds{pod="b",kind="limit",namespace="ops",name="warehouse",mode="Paused"}', values: '_x1260 0x300'}
  - {series: 'sluice_mode_timestamp_seconds{pod="a",kind="lock",namespace="ops",name="deploy",mode="Disabled"}', values: '0x1200 stale'}
  - {series: 'sluice_mode_timestamp_seconds{pod="b",kind="lock",namespace="ops",name="deploy",mode="Disabled"}', values: '_x1260 0x300'}
  # This limit was resumed long ago.
  - {series: 'sluice_mode_timestamp_seconds{pod="b",kind="limit",namespace="ops",name="gpu",mode="Active"}', values: '_x1260 0x300'}
  alert_rule_test:
  - {eval_time: 23h, alertname: SluicePausedForADay, exp_alerts: []}
  - {eval_time: 23h, alertname: SluiceDisabledForADay, exp_alerts: []}
  - eval_time: 25h
    alertname: SluicePausedForADay
    exp_alerts:
    - exp_labels: {severity: info, kind: limit, namespace: ops, name: warehouse}
      exp_annotations:
        summary: "limit ops/warehouse has been paused for 1d 1h 0m 0s and is not granting requests."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluicepausedforaday
  - eval_time: 25h
    alertname: SluiceDisabledForADay
    exp_alerts:
    - exp_labels: {severity: info, kind: lock, namespace: ops, name: deploy}
      exp_annotations:
        summary: "lock ops/deploy has been disabled for 1d 1h 0m 0s and is not enforced."
        runbook_url: https://github.com/sluice-dev/sluice/blob/main/docs/runbook.md#sluicedisabledforaday
