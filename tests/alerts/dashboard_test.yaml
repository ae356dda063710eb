# Checks the result of every dashboard query. Each `expr` is a panel's title and the refId of its query.
# tests/it/metrics.rs substitutes the queries, runs `promtool test rules`, and checks that a real controller exports these
# series.
evaluation_interval: 5m
tests:
- name: five incidents across a failover, in which both leaders report at minute 70
  interval: 1m
  input_series:
  - {series: 'sluice_leader{pod="a"}', values: '1x70 stale'}
  - {series: 'sluice_leader{pod="b"}', values: '0x69 1x10'}
  # gpu has 4 slots, of which 3 are held by a stuck pod. Two requests need 7 slots.
  - {series: 'sluice_slots_capacity{pod="a",kind="limit",namespace="ci",name="gpu"}', values: '4x70 stale'}
  - {series: 'sluice_slots_capacity{pod="b",kind="limit",namespace="ci",name="gpu"}', values: '_x70 4x10'}
  - {series: 'sluice_slots_in_use{pod="a",kind="limit",namespace="ci",name="gpu"}', values: '3x70 stale'}
  - {series: 'sluice_slots_in_use{pod="b",kind="limit",namespace="ci",name="gpu"}', values: '_x70 3x10'}
  - {series: 'sluice_slots_wanted{pod="a",kind="limit",namespace="ci",name="gpu"}', values: '6x70 stale'}
  - {series: 'sluice_slots_wanted{pod="b",kind="limit",namespace="ci",name="gpu"}', values: '_x70 6x10'}
  - {series: 'sluice_slots_held{pod="a",kind="limit",namespace="ci",name="gpu",holder_namespace="ml"}', values: '3x70 stale'}
  - {series: 'sluice_slots_held{pod="b",kind="limit",namespace="ci",name="gpu",holder_namespace="ml"}', values: '_x70 3x10'}
  - {series: 'sluice_oldest_grant_timestamp_seconds{pod="a",kind="limit",namespace="ci",name="gpu"}', values: '200x70 stale'}
  - {series: 'sluice_oldest_grant_timestamp_seconds{pod="b",kind="limit",namespace="ci",name="gpu"}', values: '_x70 200x10'}
  - {series: 'sluice_oldest_request_timestamp_seconds{pod="a",kind="limit",namespace="ci",name="gpu"}', values: '600x70 stale'}
  - {series: 'sluice_oldest_request_timestamp_seconds{pod="b",kind="limit",namespace="ci",name="gpu"}', values: '_x70 600x10'}
  - {series: 'sluice_stuck_holders{pod="a",kind="limit",namespace="ci",name="gpu",reason="ImagePull"}', values: '1x70 stale'}
  - {series: 'sluice_stuck_holders{pod="b",kind="limit",namespace="ci",name="gpu",reason="ImagePull"}', values: '_x70 1x10'}
  - {series: 'sluice_waiting_requests{pod="a",reason="WaitingForSlots"}', values: '2x70 stale'}
  - {series: 'sluice_waiting_requests{pod="b",reason="WaitingForSlots"}', values: '_x70 2x10'}
  # db has 10 slots, of which 2 are held and 3 are used outside Sluice. It is paused and quarantined.
  - {series: 'sluice_slots_capacity{pod="a",kind="limit",namespace="ci",name="db"}', values: '10x70 stale'}
  - {series: 'sluice_slots_capacity{pod="b",kind="limit",namespace="ci",name="db"}', values: '_x70 10x10'}
  - {series: 'sluice_slots_in_use{pod="a",kind="limit",namespace="ci",name="db"}', values: '2x70 stale'}
  - {series: 'sluice_slots_in_use{pod="b",kind="limit",namespace="ci",name="db"}', values: '_x70 2x10'}
  - {series: 'sluice_slots_outside{pod="a",kind="limit",namespace="ci",name="db"}', values: '3x70 stale'}
  - {series: 'sluice_slots_outside{pod="b",kind="limit",namespace="ci",name="db"}', values: '_x70 3x10'}
  - {series: 'sluice_slots_wanted{pod="a",kind="limit",namespace="ci",name="db"}', values: '0x70 stale'}
  - {series: 'sluice_slots_wanted{pod="b",kind="limit",namespace="ci",name="db"}', values: '_x70 0x10'}
  - {series: 'sluice_quarantined{pod="a",kind="limit",namespace="ci",name="db"}', values: '1x70 stale'}
  - {series: 'sluice_quarantined{pod="b",kind="limit",namespace="ci",name="db"}', values: '_x70 1x10'}
  - {series: 'sluice_mode_timestamp_seconds{pod="a",kind="limit",namespace="ci",name="db",mode="Paused"}', values: '1200x70 stale'}
  - {series: 'sluice_mode_timestamp_seconds{pod="b",kind="limit",namespace="ci",name="db",mode="Paused"}', values: '_x70 1200x10'}
  - {series: 'sluice_mode_timestamp_seconds{pod="a",kind="limit",namespace="ci",name="gpu",mode="Active"}', values: '60x70 stale'}
  - {series: 'sluice_mode_timestamp_seconds{pod="b",kind="limit",namespace="ci",name="gpu",mode="Active"}', values: '_x70 60x10'}
  # Three pods name a limit that does not exist.
  - {series: 'sluice_stuck_requests{pod="a",namespace="data",reason="LimitNotFound"}', values: '3x70 stale'}
  - {series: 'sluice_stuck_requests{pod="b",namespace="data",reason="LimitNotFound"}', values: '_x70 3x10'}
  - {series: 'sluice_waiting_requests{pod="a",reason="LimitNotFound"}', values: '3x70 stale'}
  - {series: 'sluice_waiting_requests{pod="b",reason="LimitNotFound"}', values: '_x70 3x10'}
  promql_expr_test:
  - {expr: Leader elected A, eval_time: 70m, exp_samples: [{value: 1}]}
  - {expr: Cannot start A, eval_time: 70m, exp_samples: [{value: 3}]}
  - {expr: Quarantined limits A, eval_time: 70m, exp_samples: [{value: 1}]}
  - {expr: Waiting A, eval_time: 70m, exp_samples: [{value: 5}]}
  - {expr: Waiting A, eval_time: 75m, exp_samples: [{value: 5}]}
  - {expr: Longest wait A, eval_time: 70m, exp_samples: [{value: 3600}]}
  - expr: Requests that cannot start A
    eval_time: 70m
    exp_samples:
    - {labels: '{namespace="data",reason="LimitNotFound"}', value: 3}
  - expr: Stuck holders A
    eval_time: 70m
    exp_samples:
    - {labels: '{kind="limit",namespace="ci",name="gpu",reason="ImagePull"}', value: 1}
  - expr: Paused and disabled A
    eval_time: 70m
    exp_samples:
    - {labels: '{kind="limit",namespace="ci",name="db",mode="Paused"}', value: 3000}
  - expr: All limits and locks A
    eval_time: 70m
    exp_samples:
    - {labels: '{kind="limit",namespace="ci",name="gpu"}', value: 4}
    - {labels: '{kind="limit",namespace="ci",name="db"}', value: 10}
  - expr: All limits and locks B
    eval_time: 70m
    exp_samples:
    - {labels: '{kind="limit",namespace="ci",name="gpu"}', value: 3}
    - {labels: '{kind="limit",namespace="ci",name="db"}', value: 2}
  - expr: All limits and locks C
    eval_time: 70m
    exp_samples:
    - {labels: '{kind="limit",namespace="ci",name="gpu"}', value: 0.75}
    - {labels: '{kind="limit",namespace="ci",name="db"}', value: 0.2}
  - expr: All limits and locks D
    eval_time: 70m
    exp_samples:
    - {labels: '{kind="limit",namespace="ci",name="gpu"}', value: 6}
  - expr: All limits and locks E
    eval_time: 70m
    exp_samples:
    - {labels: '{kind="limit",namespace="ci",name="gpu"}', value: 3600}
  - expr: All limits and locks F
    eval_time: 70m
    exp_samples:
    - {labels: '{kind="limit",namespace="ci",name="gpu"}', value: 4000}
  - expr: All limits and locks G
    eval_time: 70m
    exp_samples:
    - {labels: '{kind="limit",namespace="ci",name="gpu"}', value: 1}
    - {labels: '{kind="limit",namespace="ci",name="db"}', value: 0}
  - expr: Demand A
    eval_time: 70m
    exp_samples:
    - {labels: '{namespace="ci",name="gpu"}', value: 2.5}
    - {labels: '{namespace="ci",name="db"}', value: 0.5}
  - expr: By namespace A
    eval_time: 70m
    exp_samples:
    - {labels: '{holder_namespace="ml"}', value: 3}
  - expr: Time with requests waiting for slots, last 7 days A
    eval_time: 70m
    exp_samples:
    - {labels: '{kind="limit",namespace="ci",name="gpu"}', value: 1}
  - expr: Additional slots needed to avoid waiting 90% of the time A
    eval_time: 70m
    exp_samples:
    - {labels: '{kind="limit",namespace="ci",name="gpu"}', value: 6}
- name: an idle cluster displays zero while it has a leader, and no data afterwards
  interval: 1m
  input_series:
  - {series: 'sluice_leader{pod="a"}', values: '1x10 stale'}
  - {series: 'sluice_leader{pod="b"}', values: '0x20 stale'}
  promql_expr_test:
  - {expr: Cannot start A, eval_time: 5m, exp_samples: [{value: 0}]}
  - {expr: Cannot start A, eval_time: 15m, exp_samples: []}
  - {expr: Cannot start A, eval_time: 25m, exp_samples: []}
  - {expr: Quarantined limits A, eval_time: 5m, exp_samples: [{value: 0}]}
  - {expr: Quarantined limits A, eval_time: 15m, exp_samples: []}
  - {expr: Quarantined limits A, eval_time: 25m, exp_samples: []}
  - {expr: Waiting A, eval_time: 5m, exp_samples: [{value: 0}]}
  - {expr: Waiting A, eval_time: 15m, exp_samples: []}
  - {expr: Waiting A, eval_time: 25m, exp_samples: []}
  - {expr: Longest wait A, eval_time: 5m, exp_samples: [{value: 0}]}
  - {expr: Longest wait A, eval_time: 15m, exp_samples: []}
  - {expr: Longest wait A, eval_time: 25m, exp_samples: []}
  - {expr: Leader elected A, eval_time: 15m, exp_samples: [{value: 0}]}
  - {expr: Leader elected A, eval_time: 25m, exp_samples: [{value: 0}]}
- name: two releases, of which one loses its leader
  interval: 1m
  input_series:
  - {series: 'sluice_leader{job="a"}', values: '1x20'}
  - {series: 'sluice_leader{job="b"}', values: '1x10 0x9'}
  - {series: 'sluice_waiting_requests{job="a",reason="WaitingForSlots"}', values: '2x20'}
  - {series: 'sluice_waiting_requests{job="b",reason="WaitingForSlots"}', values: '3x10 stale'}
  promql_expr_test:
  - {expr: Waiting A, eval_time: 5m, exp_samples: [{value: 5}]}
  - {expr: Leader elected A, eval_time: 15m, exp_samples: [{value: 0}]}
- name: workers appear and disappear during the 400 samples since the installation
  interval: 5m
  input_series:
  - {series: 'sluice_leader{pod="a"}', values: '1x199 stale'}
  - {series: 'sluice_leader{pod="b"}', values: '0x199 1x199'}
  # This worker exists for half an hour, and lacks 40 slots for 20 minutes.
  - {series: 'sluice_slots_wanted{pod="a",kind="limit",namespace="ci",name="gpu--burst"}', values: '_x100 40x3 0x1 stale'}
  # This one lacks 40 slots for 5% of the time, and one slot for another 10%.
  - {series: 'sluice_slots_wanted{pod="b",kind="limit",namespace="ci",name="gpu--busy"}', values: '_x240 40x19 1x39 stale'}
  # This limit lacks two slots for a quarter of the time, before and after the failover.
  - {series: 'sluice_slots_wanted{pod="a",kind="limit",namespace="ci",name="db"}', values: '0x149 2x49 stale'}
  - {series: 'sluice_slots_wanted{pod="b",kind="limit",namespace="ci",name="db"}', values: '_x200 2x49 0x149'}
  promql_expr_test:
  - expr: Time with requests waiting for slots, last 7 days A
    eval_time: 1995m
    exp_samples: &saturation
    - {labels: '{kind="limit",namespace="ci",name="gpu--burst"}', value: 0.01}
    - {labels: '{kind="limit",namespace="ci",name="gpu--busy"}', value: 0.15}
    - {labels: '{kind="limit",namespace="ci",name="db"}', value: 0.25}
  - {expr: All limits and locks G, eval_time: 1995m, exp_samples: *saturation}
  - expr: Additional slots needed to avoid waiting 90% of the time A
    eval_time: 1995m
    exp_samples:
    - {labels: '{kind="limit",namespace="ci",name="gpu--busy"}', value: 1}
    - {labels: '{kind="limit",namespace="ci",name="db"}', value: 2}
- name: counters restart with a failover at minute 90
  interval: 1m
  input_series:
  - {series: 'sluice_grants_total{pod="a"}', values: '0+60x90 5400x30'}
  - {series: 'sluice_grants_total{pod="b"}', values: '0x89 0+60x30'}
  - {series: 'sluice_api_writes_total{pod="a",kind="status",outcome="applied"}', values: '0+120x90 10800x30'}
  - {series: 'sluice_api_writes_total{pod="b",kind="status",outcome="applied"}', values: '0x89 0+120x30'}
  - {series: 'sluice_releases_total{pod="a",kind="confirmed"}', values: '0+60x90 5400x30'}
  - {series: 'sluice_releases_total{pod="b",kind="confirmed"}', values: '0x89 0+60x30'}
  # Every wait takes between 60 and 300 seconds, and every hold between 900 and 3,600.
  - {series: 'sluice_wait_seconds_bucket{pod="a",le="60.0"}', values: '0x120'}
  - {series: 'sluice_wait_seconds_bucket{pod="b",le="60.0"}', values: '0x120'}
  - {series: 'sluice_wait_seconds_bucket{pod="a",le="300.0"}', values: '0+60x90 5400x30'}
  - {series: 'sluice_wait_seconds_bucket{pod="b",le="300.0"}', values: '0x89 0+60x30'}
  - {series: 'sluice_wait_seconds_bucket{pod="a",le="+Inf"}', values: '0+60x90 5400x30'}
  - {series: 'sluice_wait_seconds_bucket{pod="b",le="+Inf"}', values: '0x89 0+60x30'}
  - {series: 'sluice_limit_wait_seconds_bucket{pod="a",kind="limit",namespace="ci",name="gpu",le="60.0"}', values: '0x120'}
  - {series: 'sluice_limit_wait_seconds_bucket{pod="b",kind="limit",namespace="ci",name="gpu",le="60.0"}', values: '0x120'}
  - {series: 'sluice_limit_wait_seconds_bucket{pod="a",kind="limit",namespace="ci",name="gpu",le="300.0"}', values: '0+60x90 5400x30'}
  - {series: 'sluice_limit_wait_seconds_bucket{pod="b",kind="limit",namespace="ci",name="gpu",le="300.0"}', values: '0x89 0+60x30'}
  - {series: 'sluice_limit_wait_seconds_bucket{pod="a",kind="limit",namespace="ci",name="gpu",le="+Inf"}', values: '0+60x90 5400x30'}
  - {series: 'sluice_limit_wait_seconds_bucket{pod="b",kind="limit",namespace="ci",name="gpu",le="+Inf"}', values: '0x89 0+60x30'}
  - {series: 'sluice_limit_hold_seconds_bucket{pod="a",kind="limit",namespace="ci",name="gpu",le="900.0"}', values: '0x120'}
  - {series: 'sluice_limit_hold_seconds_bucket{pod="b",kind="limit",namespace="ci",name="gpu",le="900.0"}', values: '0x120'}
  - {series: 'sluice_limit_hold_seconds_bucket{pod="a",kind="limit",namespace="ci",name="gpu",le="3600.0"}', values: '0+60x90 5400x30'}
  - {series: 'sluice_limit_hold_seconds_bucket{pod="b",kind="limit",namespace="ci",name="gpu",le="3600.0"}', values: '0x89 0+60x30'}
  - {series: 'sluice_limit_hold_seconds_bucket{pod="a",kind="limit",namespace="ci",name="gpu",le="+Inf"}', values: '0+60x90 5400x30'}
  - {series: 'sluice_limit_hold_seconds_bucket{pod="b",kind="limit",namespace="ci",name="gpu",le="+Inf"}', values: '0x89 0+60x30'}
  promql_expr_test:
  - {expr: Grants in the last hour A, eval_time: 2h, exp_samples: [{value: 3600}]}
  - {expr: Writes to the API server A, eval_time: 2h, exp_samples: [{labels: '{outcome="applied"}', value: 2}]}
  - {expr: Releases A, eval_time: 2h, exp_samples: [{labels: '{kind="confirmed"}', value: 60}]}
  - {expr: Time until slots are granted A, eval_time: 2h, exp_samples: [{value: 180}]}
  - {expr: Time until slots are granted B, eval_time: 2h, exp_samples: [{value: 288}]}
  - expr: Wait time, 95th percentile of the last hour A
    eval_time: 2h
    exp_samples: [{labels: '{kind="limit",namespace="ci",name="gpu"}', value: 288}]
  - expr: Hold time, 95th percentile of the last hour A
    eval_time: 2h
    exp_samples: [{labels: '{kind="limit",namespace="ci",name="gpu"}', value: 3465}]
