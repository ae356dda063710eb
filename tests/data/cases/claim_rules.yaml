# Cases of what the API server itself refuses of claims: the CEL rules of crates/api/src/rules.rs and the bounds of the schema.
# tests/it/crds.rs plays each on a real server, of the newest and of the oldest supported version.
#
#   story    what it shows
#   rule     the rule it is for, by its name in crates/api/src/rules.rs; each has an accepted and a refused case
#   name     name of the object; by default one of its own
#   spec     what it is created with; by default {slots: [{limit: gpu}]}
#   steps    what is written next, each accepted but for the last: {spec: …} or {status: …}, merged into what is there
#            as a JSON merge patch is, so that null takes a field away
#   verdict  accepted, or refused: then 422 with the rule's message and nothing changed
#   message  refused by the schema: the answer contains this

# === what was asked for stays ===
- {story: nothing changes, rule: claim-stays, verdict: accepted, steps: [{spec: {}}]}
- {story: a release of one with every field, rule: claim-stays, verdict: accepted, steps: [{spec: {release: true}}],
   spec: {holder: run 7, slots: [{limit: gpu, slots: 2, worker: w1}], locks: [{lock: deploy, mode: Shared}],
          priority: -1, timeoutSeconds: 0, leaseDurationSeconds: 15, maxHoldSeconds: 9, ifMissing: Wait,
          podRef: {name: p, uid: u}, user: dev, session: s, renew: {seq: 1, time: "2026-11-21T10:00:00.000000Z"}}}
- {story: more slots, rule: claim-stays, verdict: refused, steps: [{spec: {slots: [{limit: gpu, slots: 2}]}}]}
- {story: another limit, rule: claim-stays, verdict: refused, steps: [{spec: {slots: [{limit: db}]}}]}
- {story: another worker, rule: claim-stays, verdict: refused, steps: [{spec: {slots: [{limit: gpu, worker: w1}]}}]}
- {story: no limit any more, rule: claim-stays, verdict: refused, spec: {slots: [{limit: gpu}], locks: [{lock: d}]},
   steps: [{spec: {slots: []}}]}
- {story: one more lock, rule: claim-stays, verdict: refused, steps: [{spec: {locks: [{lock: deploy}]}}]}
- {story: a lock in another mode, rule: claim-stays, verdict: refused, spec: {locks: [{lock: deploy, mode: Shared}]},
   steps: [{spec: {locks: [{lock: deploy}]}}]}
- {story: another kind, rule: claim-stays, verdict: refused, steps: [{spec: {kind: RateLimit}}]}
- {story: another answer to what is missing, rule: claim-stays, verdict: refused, steps: [{spec: {ifMissing: Ignore}}]}
- {story: another holder, rule: claim-stays, verdict: refused, steps: [{spec: {holder: somebody}}]}
- {story: its user hands it over, rule: claim-stays, verdict: accepted, spec: {slots: [{limit: gpu}], user: dev/session-1},
   steps: [{spec: {user: dev/session-2}}]}
- {story: no user any more, rule: claim-stays, verdict: refused, spec: {slots: [{limit: gpu}], user: dev},
   steps: [{spec: {user: ""}}]}
- {story: more than one use, rule: claim-stays, verdict: refused, steps: [{spec: {reusable: true}}]}
- {story: fewer copies while it is granted, rule: claim-stays, verdict: accepted,
   spec: {slots: [{limit: gpu}], reusable: true, copies: 8}, steps: [{status: {phase: Granted, copies: 8}}, {spec: {copies: 7}}]}
- {story: fewer copies while it waits, rule: claim-stays, verdict: refused,
   spec: {slots: [{limit: gpu}], reusable: true, copies: 8}, steps: [{spec: {copies: 7}}]}
- {story: more copies, rule: claim-stays, verdict: refused,
   spec: {slots: [{limit: gpu}], reusable: true, copies: 8}, steps: [{status: {phase: Granted, copies: 8}}, {spec: {copies: 9}}]}
- {story: copies that were not asked for, rule: claim-stays, verdict: refused,
   spec: {slots: [{limit: gpu}], reusable: true}, steps: [{status: {phase: Granted}}, {spec: {copies: 2}}]}
- {story: no copies any more, rule: claim-stays, verdict: refused,
   spec: {slots: [{limit: gpu}], reusable: true, copies: 8}, steps: [{status: {phase: Granted, copies: 8}}, {spec: {copies: null}}]}
- {story: a priority, rule: claim-stays, verdict: refused, steps: [{spec: {priority: 5}}]}
- {story: no priority any more, rule: claim-stays, verdict: refused, spec: {slots: [{limit: gpu}], priority: -5},
   steps: [{spec: {priority: null}}]}
- {story: a pod, rule: claim-stays, verdict: refused, steps: [{spec: {podRef: {name: p, uid: u}}}]}
- {story: another pod, rule: claim-stays, verdict: refused, spec: {slots: [{limit: gpu}], podRef: {name: p, uid: u}},
   steps: [{spec: {podRef: {uid: v}}}]}
- {story: no pod any more, rule: claim-stays, verdict: refused, spec: {slots: [{limit: gpu}], podRef: {name: p, uid: u}},
   steps: [{spec: {podRef: null}}]}
- {story: a longer wait, rule: claim-stays, verdict: refused, spec: {slots: [{limit: gpu}], timeoutSeconds: 9},
   steps: [{spec: {timeoutSeconds: 10}}]}
- {story: another name, rule: claim-stays, verdict: refused, spec: {slots: [{limit: gpu}], onlyLatest: deploy},
   steps: [{spec: {onlyLatest: test}}]}
- {story: a longer lease, rule: claim-stays, verdict: refused, spec: {slots: [{limit: gpu}], leaseDurationSeconds: 60},
   steps: [{spec: {leaseDurationSeconds: 61}}]}
- {story: no end of holding, rule: claim-stays, verdict: refused, spec: {slots: [{limit: gpu}], maxHoldSeconds: 60},
   steps: [{spec: {maxHoldSeconds: null}}]}
- {story: more slots beside a renewal, rule: claim-stays, verdict: refused,
   steps: [{spec: {slots: [{limit: gpu, slots: 2}], renew: {seq: 1}}}]}

# === it asks for something ===
- {story: a limit, rule: claim-asks, verdict: accepted}
- {story: a lock, rule: claim-asks, spec: {locks: [{lock: deploy}]}, verdict: accepted}
- {story: the same limit twice, rule: claim-asks, spec: {slots: [{limit: gpu}, {limit: gpu}]}, verdict: accepted}
- {story: nothing, rule: claim-asks, spec: {}, verdict: refused}
- {story: empty lists, rule: claim-asks, spec: {slots: [], locks: [], holder: somebody}, verdict: refused}

# === rate limits ===
- {story: a rate limit, rule: claim-rate-has-no-locks, spec: {kind: RateLimit, slots: [{limit: api, slots: 3}]},
   verdict: accepted}
- {story: a rate limit and a lock, rule: claim-rate-has-no-locks, verdict: refused,
   spec: {kind: RateLimit, slots: [{limit: api}], locks: [{lock: deploy}]}}

- {story: a flexible take, rule: claim-min-slots, verdict: accepted,
   spec: {kind: RateLimit, slots: [{limit: api, slots: 3, minSlots: 3}]}}
- {story: a minimum above the slots, rule: claim-min-slots, verdict: refused,
   spec: {kind: RateLimit, slots: [{limit: api, slots: 3, minSlots: 4}]}}
- {story: a minimum for held slots, rule: claim-min-slots, verdict: refused, spec: {slots: [{limit: gpu, minSlots: 1}]}}
- {story: a minimum for an allotment, rule: claim-min-slots, verdict: refused,
   spec: {kind: RateLimit, reusable: true, slots: [{limit: api, minSlots: 1}]}}
- {story: a back-off, rule: claim-back-off, verdict: accepted, spec: {kind: BackOff, slots: [{limit: api}]}}
- {story: a back-off of a lock, rule: claim-back-off, verdict: refused, spec: {kind: BackOff, locks: [{lock: deploy}]}}
- {story: a reusable back-off, rule: claim-back-off, verdict: refused, spec: {kind: BackOff, reusable: true, slots: [{limit: api}]}}
- {story: a back-off that is never renewed, rule: claim-back-off, verdict: refused,
   spec: {kind: BackOff, slots: [{limit: api}], renew: {seq: 0, until: "2030-01-01T00:00:00Z"}}}

# === several acquisitions at once ===
- {story: copies of a reusable claim, rule: claim-copies-reusable, verdict: accepted,
   spec: {slots: [{limit: gpu}], reusable: true, copies: 8}}
- {story: copies of another claim, rule: claim-copies-reusable, verdict: refused, spec: {slots: [{limit: gpu}], copies: 8}}
- {story: copies of a rate, rule: claim-copies-reusable, verdict: refused,
   spec: {slots: [{limit: api}], kind: RateLimit, reusable: true, copies: 8}}
- {story: copies with a lock, rule: claim-copies-reusable, verdict: refused,
   spec: {slots: [{limit: gpu}], locks: [{lock: deploy}], reusable: true, copies: 8}}

# === renewals ===
- {story: a first renewal, rule: claim-renews-forward, verdict: accepted, steps: [{spec: {renew: {seq: 1}}}]}
- {story: the largest step, rule: claim-renews-forward, verdict: accepted, steps: [{spec: {renew: {seq: 1000}}}]}
- {story: a larger step, rule: claim-renews-forward, verdict: refused, steps: [{spec: {renew: {seq: 1001}}}]}
- {story: a step back, rule: claim-renews-forward, verdict: refused,
   steps: [{spec: {renew: {seq: 2}}}, {spec: {renew: {seq: 1}}}]}
- {story: no renewal any more, rule: claim-renews-forward, verdict: refused,
   steps: [{spec: {renew: {seq: 2}}}, {spec: {renew: null}}]}
- {story: a renewal that is sent again with another time, rule: claim-renews-forward, verdict: refused,
   steps: [{spec: {renew: {seq: 2, time: "2026-11-21T10:00:00.000000Z"}}},
           {spec: {renew: {seq: 2, time: "2026-11-21T10:00:01.000000Z"}}}]}
- {story: a hold that is extended, rule: claim-renews-forward, verdict: accepted,
   steps: [{spec: {renew: {seq: 1, until: "2026-11-21T10:00:00Z"}}}, {spec: {renew: {seq: 2, until: "2026-11-21T11:00:00Z"}}}]}
- {story: another end without a renewal, rule: claim-renews-forward, verdict: refused,
   steps: [{spec: {renew: {seq: 1, until: "2026-11-21T10:00:00Z"}}}, {spec: {renew: {seq: 1, until: "2026-11-21T11:00:00Z"}}}]}
- {story: an end removed without a renewal, rule: claim-renews-forward, verdict: refused,
   steps: [{spec: {renew: {seq: 1, until: "2026-11-21T10:00:00Z"}}}, {spec: {renew: {until: null}}}]}
- {story: the last number, rule: claim-renews-forward, spec: {slots: [{limit: gpu}], renew: {seq: 4503599627370495}},
   steps: [{spec: {renew: {seq: 4503599627370496}}}], verdict: accepted}
- {story: a renewal while it holds, rule: claim-renews-forward, verdict: accepted,
   steps: [{status: {phase: Granted}}, {spec: {renew: {seq: 1}}}]}
- {story: a renewal together with the release, rule: claim-renews-forward, verdict: accepted,
   steps: [{status: {phase: Granted}}, {spec: {renew: {seq: 1}, release: true}}]}
- {story: a renewal after the release, rule: claim-renews-forward, verdict: refused,
   steps: [{spec: {release: true}}, {spec: {renew: {seq: 1}}}]}
- {story: a renewal after the revoke, rule: claim-renews-forward, verdict: refused,
   steps: [{status: {phase: Granted}}, {status: {phase: Revoked}}, {spec: {renew: {seq: 1}}}]}
- {story: a renewal after a denial, rule: claim-renews-forward, verdict: refused,
   steps: [{status: {phase: Denied}}, {spec: {renew: {seq: 1}}}]}
- {story: a renewal after the timeout, rule: claim-renews-forward, verdict: refused,
   steps: [{status: {phase: TimedOut}}, {spec: {renew: {seq: 1}}}]}

# === sessions ===
- {story: another session while it waits, rule: claim-renews-forward, verdict: accepted,
   spec: {slots: [{limit: gpu}], session: a}, steps: [{spec: {session: b, renew: {seq: 1}}}]}
- {story: another session while it holds, rule: claim-renews-forward, verdict: accepted,
   spec: {slots: [{limit: gpu}], session: a}, steps: [{status: {phase: Granted}}, {spec: {session: b, renew: {seq: 1}}}]}
- {story: another session without a renewal, rule: claim-renews-forward, verdict: refused,
   spec: {slots: [{limit: gpu}], session: a}, steps: [{spec: {session: b}}]}
- {story: another session together with the release, rule: claim-renews-forward, verdict: refused,
   spec: {slots: [{limit: gpu}], session: a}, steps: [{spec: {session: b, renew: {seq: 1}, release: true}}]}
- {story: another session after the release, rule: claim-renews-forward, verdict: refused,
   spec: {slots: [{limit: gpu}], session: a}, steps: [{spec: {release: true}}, {spec: {session: b, renew: {seq: 1}}}]}
- {story: another session after the revoke, rule: claim-renews-forward, verdict: refused,
   spec: {slots: [{limit: gpu}], session: a},
   steps: [{status: {phase: Granted}}, {status: {phase: Revoked}}, {spec: {session: b, renew: {seq: 1}}}]}

# === the release ===
- {story: a release while it waits, rule: claim-released-for-good, verdict: accepted, steps: [{spec: {release: true}}]}
- {story: a release after the revoke, rule: claim-released-for-good, verdict: accepted,
   steps: [{status: {phase: Granted}}, {status: {phase: Revoked}}, {spec: {release: true}}]}
- {story: a release that is said twice, rule: claim-released-for-good, verdict: accepted,
   steps: [{spec: {release: true}}, {spec: {release: true}}]}
- {story: created as released, rule: claim-released-for-good, verdict: accepted,
   spec: {slots: [{limit: gpu}], release: true}}
- {story: a release that is taken back, rule: claim-released-for-good, verdict: refused,
   steps: [{spec: {release: true}}, {spec: {release: false}}]}
- {story: a release that is left out, rule: claim-released-for-good, verdict: refused,
   steps: [{spec: {release: true}}, {spec: {release: null}}]}

# === phases ===
- {story: a grant, rule: claim-final, verdict: accepted,
   steps: [{status: {phase: Granted, leaseDurationSeconds: 60, lockDelaySeconds: 0, grantedAt: "2026-11-21T10:00:00Z",
     expiresAt: "2026-11-21T10:01:00Z", grants: [{kind: Lock, namespace: a, key: d, uid: u, mode: Shared, token: 1}]}}]}
- {story: a denial, rule: claim-final, verdict: accepted,
   steps: [{status: {phase: Denied, attempt: 4294967296, reason: NotFound, message: no limit gpu}}]}
- {story: a timeout, rule: claim-final, verdict: accepted, steps: [{status: {phase: TimedOut, attempt: 4294967296}}]}
- {story: given back while it waited, rule: claim-final, verdict: accepted, steps: [{status: {phase: Released}}]}
- {story: given back, rule: claim-final, verdict: accepted,
   steps: [{status: {phase: Granted, leaseDurationSeconds: 60}}, {status: {phase: Released}}]}
- {story: taken away, rule: claim-final, verdict: accepted,
   steps: [{status: {phase: Granted, leaseDurationSeconds: 60}}, {status: {phase: Revoked, reason: Expired}}]}
- {story: asked for, rule: claim-final, verdict: accepted,
   steps: [{status: {phase: Granted, uses: 100}}, {status: {allowedCopies: 0}}, {status: {phase: Released}}]}
- {story: asked for in part, rule: claim-final, verdict: accepted,
   steps: [{status: {phase: Granted, uses: 100, copies: 8}}, {status: {allowedCopies: 7}}, {status: {allowedCopies: 5}}]}
- {story: not asked for any more, rule: claim-final, verdict: refused,
   steps: [{status: {phase: Granted, allowedCopies: 0}}, {status: {allowedCopies: null}}]}
- {story: asked for less than before, rule: claim-final, verdict: refused,
   steps: [{status: {phase: Granted, copies: 8, allowedCopies: 5}}, {status: {allowedCopies: 6}}]}
- {story: asked for with other uses, rule: claim-final, verdict: refused,
   steps: [{status: {phase: Granted, uses: 100}}, {status: {allowedCopies: 0, uses: 101}}]}
- {story: asked for with more copies, rule: claim-final, verdict: refused,
   steps: [{status: {phase: Granted, uses: 100, copies: 4}}, {status: {allowedCopies: 2, copies: 5}}]}
- {story: a grant that waits again, rule: claim-final, verdict: refused,
   steps: [{status: {phase: Granted}}, {status: {phase: Pending}}]}
- {story: a grant that is denied, rule: claim-final, verdict: refused,
   steps: [{status: {phase: Granted}}, {status: {phase: Denied}}]}
- {story: a grant that times out, rule: claim-final, verdict: refused,
   steps: [{status: {phase: Granted}}, {status: {phase: TimedOut}}]}
- {story: a grant that changes, rule: claim-final, verdict: refused,
   steps: [{status: {phase: Granted}}, {status: {grants: [{kind: Lock, namespace: a, key: d, uid: u, token: 2}]}}]}
- {story: a grant with another attempt, rule: claim-final, verdict: refused,
   steps: [{status: {phase: Granted}}, {status: {attempt: 1}}]}
- {story: a revoke that forgets what was granted, rule: claim-final, verdict: refused,
   steps: [{status: {phase: Granted, grants: [{kind: Lock, namespace: a, key: d, uid: u, token: 2}]}},
           {status: {phase: Revoked, grants: null}}]}
- {story: a revoke with another lease, rule: claim-final, verdict: refused,
   steps: [{status: {phase: Granted, leaseDurationSeconds: 60}}, {status: {phase: Revoked, leaseDurationSeconds: 15}}]}
- {story: a revoke without the lock delay, rule: claim-final, verdict: refused,
   steps: [{status: {phase: Granted, lockDelaySeconds: 60}}, {status: {phase: Revoked, lockDelaySeconds: null}}]}
- {story: given back after the revoke, rule: claim-final, verdict: refused,
   steps: [{status: {phase: Granted}}, {status: {phase: Revoked}}, {status: {phase: Released}}]}
- {story: granted after the release, rule: claim-final, verdict: refused,
   steps: [{status: {phase: Released}}, {status: {phase: Granted}}]}
- {story: waiting after a denial, rule: claim-final, verdict: refused,
   steps: [{status: {phase: Denied}}, {status: {phase: Pending}}]}
- {story: another reason of a timeout, rule: claim-final, verdict: refused,
   steps: [{status: {phase: TimedOut, reason: TimedOut}}, {status: {reason: Other}}]}

# === attempts ===
- {story: the next attempt, rule: claim-attempt-never-back, verdict: accepted,
   steps: [{status: {attempt: 1}}, {status: {attempt: 2}}]}
- {story: an attempt that goes back, rule: claim-attempt-never-back, verdict: refused,
   steps: [{status: {attempt: 2}}, {status: {attempt: 1}}]}
- {story: the status is removed, rule: claim-attempt-never-back, verdict: refused,
   steps: [{status: {attempt: 2}}, {status: null}]}

# === bounds of the schema ===
- {story: an entry that asks for no slots, spec: {slots: [{limit: gpu, slots: 0}]}, verdict: refused,
   message: should be greater than or equal to 1}
- {story: an entry without a limit, spec: {slots: [{slots: 1}]}, verdict: refused, message: "spec.slots[0].limit: Required"}
- {story: a lease that is too short, spec: {slots: [{limit: gpu}], leaseDurationSeconds: 14}, verdict: refused,
   message: should be greater than or equal to 15}
- {story: a lease that is too long, spec: {slots: [{limit: gpu}], leaseDurationSeconds: 86401}, verdict: refused,
   message: should be less than or equal to 86400}
- {story: a negative timeout, spec: {slots: [{limit: gpu}], timeoutSeconds: -1}, verdict: refused,
   message: should be greater than or equal to 0}
- {story: a kind that is none, spec: {slots: [{limit: gpu}], kind: Slots}, verdict: refused, message: 'supported values: "Concurrency", "RateLimit"'}
- {story: a mode that is none, spec: {locks: [{lock: d, mode: None}]}, verdict: refused, message: 'supported values: "Shared", "Exclusive"'}
- {story: a session that is no label, verdict: refused, message: may not be more than 63,
   spec: {slots: [{limit: gpu}], session: "0123456789012345678901234567890123456789012345678901234567890123"}}
- {story: a phase that is none, steps: [{status: {phase: Lost}}], verdict: refused, message: supported values}
