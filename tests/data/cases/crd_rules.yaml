# Cases of what the API server itself refuses of limits and locks: the CEL rules of crates/api/src/rules.rs and the bounds of
# the schemas. tests/it/crds.rs plays each on a real server, of the newest and of the oldest supported version.
#
#   story    what it shows
#   rule     the rule it is for, by its name in crates/api/src/rules.rs; each has an accepted and a refused case
#   kinds    limit, lock, or both in turn
#   name     name of the object; by default one of its own
#   spec     what it is created with; by default {slots: 4} for a limit, {} for a lock
#   steps    what is written next, each accepted but for the last:
#              {spec: …}                  the spec
#              {status: …}                the status as it stands here
#              {lastToken, leases, adopted, waiting, batch, previousBatch, epoch, leader}   a status in short
#   verdict  accepted, or refused: then 422 with the rule's message and nothing changed
#   message  refused by the schema: the answer contains this
#
# A step that changes leases or adopted holders gets a batch of its own, unless it says one: without, it is refused.
#
# A lease in short is `uid@token`, or `uid=slots@token` of a limit, `uid=mode@token` of a lock; without an amount one
# slot, or Shared. `3 from 10` in place of a list stands for three leases u10, u11 and u12 with token 1.

# === what is held fits ===
- {story: two leases of two, rule: no-overcommit, kinds: [limit], spec: {slots: 2}, verdict: accepted,
   steps: [{lastToken: 2, leases: [a@1, b@2]}]}
- {story: three leases of two, rule: no-overcommit, kinds: [limit], spec: {slots: 2}, verdict: refused,
   steps: [{lastToken: 3, leases: [a@1, b@2, c@3]}]}
- {story: a third lease beside two, rule: no-overcommit, kinds: [limit], spec: {slots: 2}, verdict: refused,
   steps: [{lastToken: 2, leases: [a@1, b@2]}, {lastToken: 3, leases: [a@1, b@2, c@3]}]}
- {story: one lease of too many slots, rule: no-overcommit, kinds: [limit], spec: {slots: 2}, verdict: refused,
   steps: [{lastToken: 1, leases: [a=3@1]}]}
- {story: a lease that grows, rule: no-overcommit, kinds: [limit], spec: {slots: 2}, verdict: refused,
   steps: [{lastToken: 2, leases: [a@1, b@2]}, {lastToken: 2, leases: [a@1, b=2@2]}]}
- {story: a lease where there are no slots, rule: no-overcommit, kinds: [limit], spec: {slots: 0}, verdict: refused,
   steps: [{lastToken: 1, leases: [a@1]}]}
- {story: a release and a grant that fit in one write, rule: no-overcommit, kinds: [limit], spec: {slots: 2},
   steps: [{lastToken: 2, leases: [a@1, b@2]}, {lastToken: 3, leases: [b@2, c@3]}], verdict: accepted}

# === shrinking below what is held ===
- {story: slots lowered below what is held, rule: no-overcommit, kinds: [limit], spec: {slots: 2}, verdict: accepted,
   steps: [{lastToken: 2, leases: [a@1, b@2]}, {spec: {slots: 1}}]}
- {story: then another holder in place of one, rule: no-overcommit, kinds: [limit], spec: {slots: 2}, verdict: refused,
   steps: [{lastToken: 2, leases: [a@1, b@2]}, {spec: {slots: 1}}, {lastToken: 3, leases: [a@1, c@3]}]}
- {story: then one more holder, rule: no-overcommit, kinds: [limit], spec: {slots: 2}, verdict: refused,
   steps: [{lastToken: 2, leases: [a@1, b@2]}, {spec: {slots: 1}}, {lastToken: 3, leases: [a@1, b@2, c@3]}]}
- {story: then only the count of waiting pods, rule: no-overcommit, kinds: [limit], spec: {slots: 2}, verdict: accepted,
   steps: [{lastToken: 2, leases: [a@1, b@2]}, {spec: {slots: 1}}, {lastToken: 2, leases: [a@1, b@2], waiting: 7}]}
- {story: then one holder less, rule: no-overcommit, kinds: [limit], spec: {slots: 3}, verdict: accepted,
   steps: [{lastToken: 3, leases: [a@1, b@2, c@3]}, {spec: {slots: 1}}, {lastToken: 3, leases: [a@1, c@3]}]}

# === adopting ===
- {story: three adopted of two, rule: no-overcommit, kinds: [limit], spec: {slots: 2}, verdict: accepted,
   steps: [{lastToken: 9, adopted: [a@1, b@2, c@3]}]}
- {story: adopting what does not fit beside leases, rule: no-overcommit, kinds: [limit], spec: {slots: 2},
   steps: [{lastToken: 2, leases: [a@1, b@2]}, {lastToken: 2, leases: [a@1, b@2], adopted: [c=5@9]}], verdict: accepted}
- {story: adopting while over, rule: no-overcommit, kinds: [limit], spec: {slots: 2}, verdict: accepted,
   steps: [{lastToken: 2, leases: [a@1, b@2]}, {spec: {slots: 1}}, {lastToken: 2, leases: [a@1, b@2], adopted: [c@9]}]}
- {story: a grant beside adopted ones that fill all, rule: no-overcommit, kinds: [limit], spec: {slots: 2},
   steps: [{lastToken: 2, adopted: [a@1, b@2]}, {lastToken: 3, leases: [c@3], adopted: [a@1, b@2]}], verdict: refused}
- {story: a first write with a lease and one adopted that do not fit, rule: no-overcommit, kinds: [limit],
   spec: {slots: 1}, steps: [{lastToken: 2, leases: [a@1], adopted: [b@2]}], verdict: refused}
- {story: adopted ones that fit become leases, rule: no-overcommit, kinds: [limit], spec: {slots: 2}, verdict: accepted,
   steps: [{lastToken: 2, adopted: [a@1, b@2]}, {lastToken: 2, leases: [a@1, b@2]}]}
- {story: an adopted one that does not fit becomes a lease, rule: no-overcommit, kinds: [limit], spec: {slots: 1},
   steps: [{lastToken: 2, leases: [a@1]}, {lastToken: 2, leases: [a@1], adopted: [b@2]},
           {lastToken: 2, leases: [a@1, b@2]}], verdict: refused}
- {story: the last lease goes while adopted ones are over, rule: no-overcommit, kinds: [limit], spec: {slots: 1},
   steps: [{lastToken: 2, leases: [a@1]}, {lastToken: 2, leases: [a@1], adopted: [b=4@2]},
           {lastToken: 2, adopted: [b=4@2]}], verdict: accepted}

# === an exclusive holder is alone ===
- {story: one exclusive, rule: no-two-exclusive, kinds: [lock], verdict: accepted,
   steps: [{lastToken: 9, leases: [x=Exclusive@1]}]}
- {story: two shared, rule: no-two-exclusive, kinds: [lock], verdict: accepted,
   steps: [{lastToken: 9, leases: [s=Shared@1, t=Shared@2]}]}
- {story: two exclusive, rule: no-two-exclusive, kinds: [lock], verdict: refused,
   steps: [{lastToken: 9, leases: [x=Exclusive@1, y=Exclusive@2]}]}
- {story: a second exclusive, rule: no-two-exclusive, kinds: [lock], verdict: refused,
   steps: [{lastToken: 1, leases: [x=Exclusive@1]}, {lastToken: 2, leases: [x=Exclusive@1, y=Exclusive@2]}]}
- {story: a shared beside an exclusive, rule: no-two-exclusive, kinds: [lock], verdict: refused,
   steps: [{lastToken: 1, leases: [x=Exclusive@1]}, {lastToken: 2, leases: [x=Exclusive@1, s=Shared@2]}]}
- {story: an exclusive beside a shared, rule: no-two-exclusive, kinds: [lock], verdict: refused,
   steps: [{lastToken: 1, leases: [s=Shared@1]}, {lastToken: 2, leases: [s=Shared@1, x=Exclusive@2]}]}
- {story: an exclusive after an exclusive in one write, rule: no-two-exclusive, kinds: [lock], verdict: accepted,
   steps: [{lastToken: 1, leases: [x=Exclusive@1]}, {lastToken: 2, leases: [y=Exclusive@2]}]}
- {story: adopting a second exclusive, rule: no-two-exclusive, kinds: [lock], verdict: accepted,
   steps: [{lastToken: 2, leases: [x=Exclusive@1]}, {lastToken: 2, leases: [x=Exclusive@1], adopted: [y=Exclusive@2]}]}
- {story: two adopted exclusive, rule: no-two-exclusive, kinds: [lock], verdict: accepted,
   steps: [{lastToken: 2, adopted: [x=Exclusive@1, y=Exclusive@2]}]}
- {story: an exclusive adopted beside shared ones; then one shared less, rule: no-two-exclusive, kinds: [lock],
   steps: [{lastToken: 9, leases: [s@1, t@2]}, {lastToken: 9, leases: [s@1, t@2], adopted: [x=Exclusive@3]},
           {lastToken: 9, leases: [t@2], adopted: [x=Exclusive@3]}], verdict: accepted}
- {story: one more shared beside an adopted exclusive, rule: no-two-exclusive, kinds: [lock], verdict: refused,
   steps: [{lastToken: 9, leases: [s@1]}, {lastToken: 9, leases: [s@1], adopted: [x=Exclusive@3]},
           {lastToken: 10, leases: [s@1, t@10], adopted: [x=Exclusive@3]}]}
- {story: another shared in place of one while an exclusive is adopted, rule: no-two-exclusive, kinds: [lock],
   steps: [{lastToken: 9, leases: [s@1]}, {lastToken: 9, leases: [s@1], adopted: [x=Exclusive@3]},
           {lastToken: 10, leases: [t@10], adopted: [x=Exclusive@3]}], verdict: refused}
- {story: a shared beside an adopted exclusive, rule: no-two-exclusive, kinds: [lock], verdict: refused,
   steps: [{lastToken: 9, adopted: [x=Exclusive@1]}, {lastToken: 10, leases: [s@10], adopted: [x=Exclusive@1]}]}
- {story: an exclusive beside an adopted shared, rule: no-two-exclusive, kinds: [lock], verdict: refused,
   steps: [{lastToken: 9, adopted: [s@1]}, {lastToken: 10, leases: [x=Exclusive@10], adopted: [s@1]}]}
- {story: a shared that turns exclusive while over, rule: no-two-exclusive, kinds: [lock], verdict: refused,
   steps: [{lastToken: 9, leases: [s@1]}, {lastToken: 9, leases: [s@1], adopted: [x=Exclusive@3]},
           {lastToken: 9, leases: [s=Exclusive@1], adopted: [x=Exclusive@3]}]}

# === tokens ===
- {story: the token grows, rule: token-never-back, kinds: [limit, lock], verdict: accepted,
   steps: [{lastToken: 5}, {lastToken: 6}]}
- {story: the token stays, rule: token-never-back, kinds: [limit, lock], verdict: accepted,
   steps: [{lastToken: 5}, {lastToken: 5}]}
- {story: the token goes back, rule: token-never-back, kinds: [limit, lock], verdict: refused,
   steps: [{lastToken: 5}, {lastToken: 4}]}
- {story: the status is emptied, rule: token-never-back, kinds: [limit, lock], verdict: refused,
   steps: [{lastToken: 5}, {status: {}}]}
- {story: the status is removed, rule: token-never-back, kinds: [limit, lock], verdict: refused,
   steps: [{lastToken: 5}, {status: null}]}
- {story: a status that was written stays, rule: status-stays, kinds: [limit, lock], verdict: accepted,
   steps: [{lastToken: 5}, {lastToken: 5, waiting: 1}]}
- {story: a status that was written is removed, rule: status-stays, kinds: [limit, lock], verdict: refused,
   steps: [{lastToken: 5}, {status: null}]}
- {story: a lease with the last token, rule: tokens-within-last, kinds: [limit, lock], verdict: accepted,
   steps: [{lastToken: 5, leases: [a@5]}]}
- {story: a lease with a higher token, rule: tokens-within-last, kinds: [limit, lock], verdict: refused,
   steps: [{lastToken: 5, leases: [a@6]}]}
- {story: an adopted one with a higher token, rule: tokens-within-last, kinds: [limit, lock], verdict: accepted,
   steps: [{lastToken: 5, adopted: [a@6]}]}
- {story: the highest token, rule: tokens-within-last, kinds: [limit, lock], verdict: accepted,
   steps: [{lastToken: 4503599627370496, leases: [a@4503599627370496]}]}
- {story: a token above 2^52, kinds: [limit, lock], verdict: refused, message: less than or equal to 4503599627370496,
   steps: [{lastToken: 4503599627370497}]}
- {story: an adopted token above 2^52, kinds: [limit, lock], verdict: refused, message: "status.adopted[0].token",
   steps: [{lastToken: 1, adopted: [a@4503599627370497]}]}

# === each holder once ===
- {story: three holders, rule: one-lease-each, kinds: [limit, lock], verdict: accepted,
   steps: [{lastToken: 2, leases: [a@1, b@2], adopted: [c@1]}]}
- {story: one uid twice in leases, rule: one-lease-each, kinds: [limit, lock], verdict: refused,
   steps: [{lastToken: 2, leases: [a@1, a@2]}]}
- {story: one uid twice in adopted, rule: one-lease-each, kinds: [limit, lock], verdict: refused,
   steps: [{lastToken: 2, adopted: [a@1, a@2]}]}
- {story: one uid in both lists, rule: one-lease-each, kinds: [limit, lock], verdict: refused,
   steps: [{lastToken: 2, leases: [a@1], adopted: [a@1]}]}

# === each write after the one it was computed from ===
- {story: batches in a chain, rule: batch-chain, kinds: [limit, lock], verdict: accepted,
   steps: [{batch: r-1}, {batch: r-2, previousBatch: r-1}, {batch: q-1, previousBatch: r-2}]}
- {story: the same batch again, rule: batch-chain, kinds: [limit, lock], verdict: accepted,
   steps: [{batch: r-1}, {batch: r-1, waiting: 1}]}
- {story: a batch that skips one, rule: batch-chain, kinds: [limit, lock], verdict: refused,
   steps: [{batch: r-1}, {batch: r-2, previousBatch: r-1}, {batch: r-3, previousBatch: r-1}]}
- {story: a batch that names none before it, rule: batch-chain, kinds: [limit, lock], verdict: refused,
   steps: [{batch: r-1}, {batch: r-2}]}
- {story: the batch is removed, rule: batch-chain, kinds: [limit, lock], verdict: refused,
   steps: [{batch: r-1}, {batch: ""}]}

# === only controllers write the lists of holders ===
- {story: a lease goes in a write with a batch of its own, rule: holders-by-batch, kinds: [limit, lock], verdict: accepted,
   steps: [{batch: r-1, lastToken: 2, leases: [a@1, b@2]}, {batch: r-2, previousBatch: r-1, lastToken: 2, leases: [b@2]}]}
- {story: other fields change by hand, rule: holders-by-batch, kinds: [limit, lock], verdict: accepted,
   steps: [{batch: r-1, lastToken: 1, leases: [a@1]}, {batch: r-1, lastToken: 1, leases: [a@1], waiting: 3}]}
- {story: the leases are emptied by hand, rule: holders-by-batch, kinds: [limit, lock], verdict: refused,
   steps: [{batch: r-1, lastToken: 1, leases: [a@1]}, {batch: r-1, lastToken: 1}]}
- {story: an adopted holder is removed by hand, rule: holders-by-batch, kinds: [limit, lock], verdict: refused,
   steps: [{batch: r-1, lastToken: 1, adopted: [a@1]}, {batch: r-1, lastToken: 1}]}
- {story: both lists full and one lease less by hand, rule: holders-by-batch, kinds: [lock], verdict: refused,
   steps: [{batch: r-1, lastToken: 1, leases: 1000 from 0, adopted: 1000 from 1000},
           {batch: r-1, lastToken: 1, leases: 999 from 1, adopted: 1000 from 1000}]}

# === terms of leadership ===
- {story: leaders that follow each other, rule: epoch-never-back, kinds: [limit, lock], verdict: accepted,
   steps: [{epoch: 1, leader: p}, {epoch: 1, leader: p, waiting: 1}, {epoch: 7, leader: q}]}
- {story: a status from before there were epochs, rule: epoch-never-back, kinds: [limit, lock], verdict: accepted,
   steps: [{batch: r-1}, {batch: r-2, previousBatch: r-1, epoch: 1, leader: p}]}
- {story: a deposed leader writes, rule: epoch-never-back, kinds: [limit, lock], verdict: refused,
   steps: [{epoch: 2, leader: q}, {epoch: 1, leader: p}]}
- {story: a writer that knows no epochs, rule: epoch-never-back, kinds: [limit, lock], verdict: refused,
   steps: [{epoch: 2, leader: q}, {waiting: 3}]}
- {story: the same leader in the same epoch, rule: one-leader, kinds: [limit, lock], verdict: accepted,
   steps: [{epoch: 2, leader: q}, {epoch: 2, leader: q, waiting: 3}]}
- {story: two leaders in one epoch, rule: one-leader, kinds: [limit, lock], verdict: refused,
   steps: [{epoch: 2, leader: q}, {epoch: 2, leader: p}]}
- {story: nobody in the same epoch, rule: one-leader, kinds: [limit, lock], verdict: refused,
   steps: [{epoch: 2, leader: q}, {epoch: 2, leader: ""}]}
- {story: an epoch above 2^52, kinds: [limit, lock], verdict: refused, message: status.epoch,
   steps: [{epoch: 4503599627370497, leader: q}]}

# === the largest statuses: the server counts what a rule really costs, and refuses a write that costs too much ===
- {story: both lists full, rule: one-lease-each, kinds: [lock], verdict: accepted,
   steps: [{lastToken: 1, leases: 1000 from 0}, {lastToken: 1, leases: 1000 from 0, adopted: 1000 from 1000}]}
- {story: both lists full and one lease less, rule: no-overcommit, kinds: [limit], spec: {slots: 1000}, verdict: accepted,
   steps: [{lastToken: 1, leases: 1000 from 0}, {lastToken: 1, leases: 1000 from 0, adopted: 1000 from 1000},
           {lastToken: 1, leases: 999 from 1, adopted: 1000 from 1000}]}
- {story: both lists full with one uid twice, rule: one-lease-each, kinds: [limit], spec: {slots: 1000}, verdict: refused,
   steps: [{lastToken: 1, leases: 1000 from 0}, {lastToken: 1, leases: 1000 from 0, adopted: 1000 from 999}]}
- {story: more leases than a status lists, kinds: [limit, lock], verdict: refused, message: must have at most 1000 items,
   steps: [{lastToken: 1, leases: 1001 from 0}]}
- {story: more adopted than a status lists, kinds: [limit, lock], verdict: refused, message: must have at most 1000 items,
   steps: [{lastToken: 1, adopted: 1001 from 0}]}

# === names ===
- {story: a key of several segments, rule: name-is-key, kinds: [limit], name: gpu.a100--worker-1--x, verdict: accepted}
- {story: a limit called shared, rule: name-is-key, kinds: [limit], name: shared, verdict: accepted}
- {story: an empty segment, rule: name-is-key, kinds: [limit], name: a----b, verdict: refused}
- {story: a segment that begins with a dash, rule: name-is-key, kinds: [limit], name: a---b, verdict: refused}
- {story: the key of a worker, rule: name-is-key, kinds: [limit], name: "gpu:worker-1", verdict: refused,
   message: name it gpu and set spec.perWorker}
- {story: a name that is no name of Kubernetes, kinds: [limit, lock], name: a..b, verdict: refused, message: RFC 1123}
- {story: a key of several segments, rule: name-is-lock-key, kinds: [lock], name: tag--etl, verdict: accepted}
- {story: a lock whose first segment is a mode, rule: name-is-lock-key, kinds: [lock], name: shared--x, verdict: accepted}
- {story: a lock called shared, rule: name-is-lock-key, kinds: [lock], name: shared, verdict: refused}
- {story: a lock whose last segment is a mode, rule: name-is-lock-key, kinds: [lock], name: x--exclusive, verdict: refused}
- {story: an empty segment, rule: name-is-lock-key, kinds: [lock], name: a----b, verdict: refused}

# === specs ===
- {story: a selector, rule: selector-given, kinds: [limit], verdict: accepted,
   spec: {slots: 1, allowedNamespaces: {from: Selector, selector: {matchLabels: {team: a}}}}}
- {story: no selector and none needed, rule: selector-given, kinds: [limit], verdict: accepted,
   spec: {slots: 1, allowedNamespaces: {from: All}}}
- {story: no selector, rule: selector-given, kinds: [limit], verdict: refused,
   spec: {slots: 1, allowedNamespaces: {from: Selector}}}
- {story: an empty selector, rule: selector-given, kinds: [lock], verdict: accepted,
   spec: {allowedNamespaces: {from: Selector, selector: {}}}}
- {story: no selector, rule: selector-given, kinds: [lock], verdict: refused, spec: {allowedNamespaces: {from: Selector}}}
- {story: no slots, kinds: [limit], verdict: accepted, spec: {slots: 0}}
- {story: slots not given, kinds: [limit], verdict: accepted, spec: {}}
- {story: negative slots, kinds: [limit], verdict: refused, message: greater than or equal to 0, spec: {slots: -1}}
- {story: too many slots, kinds: [limit], verdict: refused, message: less than or equal to 1000000, spec: {slots: 1000001}}
- {story: a negative override, kinds: [limit], verdict: refused, message: "spec.perWorker.overrides.w",
   spec: {slots: 1, perWorker: {overrides: {w: -1}}}}
- {story: no workers allowed, kinds: [limit], verdict: refused, message: "spec.perWorker.maxWorkers",
   spec: {slots: 1, perWorker: {maxWorkers: 0}}}
- {story: an unknown mode, kinds: [limit], verdict: refused, message: Unsupported value, spec: {slots: 1, mode: "Off"}}
- {story: an unknown order, kinds: [lock], verdict: refused, message: Unsupported value, spec: {order: Random}}
- {story: slots shared fairly, kinds: [limit], verdict: accepted, spec: {slots: 4, sharing: Fair}}
- {story: an unknown way of sharing, kinds: [limit], verdict: refused, message: Unsupported value, spec: {slots: 1, sharing: Even}}
- {story: a timeout for terminating pods, rule: timeout-presumes, kinds: [limit, lock], verdict: accepted,
   spec: {terminatingTimeoutSeconds: 300}}
- {story: a timeout for terminating pods that need proof, rule: timeout-presumes, kinds: [limit, lock], verdict: refused,
   spec: {terminatingTimeoutSeconds: 300, releasePolicy: Confirmed}}
- {story: a startup limit, rule: startup-alone, kinds: [limit], verdict: accepted, spec: {slots: 5, startup: {until: Ready}}}
- {story: a startup limit that needs proof, rule: startup-alone, kinds: [limit], verdict: refused,
   spec: {startup: {until: Ready}, releasePolicy: Confirmed}}
- {story: a startup limit with names, rule: startup-alone, kinds: [limit], verdict: refused,
   spec: {startup: {until: Ready}, slotNames: [a]}}
- {story: a startup limit with a refill rate, rule: startup-alone, kinds: [limit], verdict: refused,
   spec: {startup: {until: Ready}, decay: {slots: 1}}}
- {story: a startup limit per worker, rule: startup-alone, kinds: [limit], verdict: refused,
   spec: {startup: {until: Ready}, perWorker: {}}}
- {story: a startup limit without until, kinds: [limit], verdict: refused, message: spec.startup.until, spec: {startup: {}}}
- {story: a startup timeout of zero, kinds: [limit], verdict: refused, message: spec.startup.timeoutSeconds,
   spec: {startup: {until: Ready, timeoutSeconds: 0}}}
- {story: startup added and edited, rule: startup-stays, kinds: [limit], verdict: accepted,
   steps: [{spec: {slots: 4, startup: {until: Ready}}}, {spec: {slots: 4, startup: {until: Ready, timeoutSeconds: 5}}}]}
- {story: startup removed, rule: startup-stays, kinds: [limit], verdict: refused, spec: {startup: {until: Ready}},
   steps: [{spec: {slots: 4}}]}
- {story: too long a settling time, kinds: [lock], verdict: refused, message: spec.settleSeconds, spec: {settleSeconds: 86401}}

# === paused workers ===
- {story: workers by label value and by segment, rule: paused-workers-valid, kinds: [limit], verdict: accepted,
   spec: {perWorker: {}, pausedWorkers: {worker-1: new driver, Big_co: "", big-co-4322f781: null}}}
- {story: a whole key as a worker, rule: paused-workers-valid, kinds: [limit], verdict: refused,
   spec: {perWorker: {}, pausedWorkers: {"gpu:worker-1": ""}}}
- {story: a worker without a name, rule: paused-workers-valid, kinds: [limit], verdict: refused,
   spec: {perWorker: {}, pausedWorkers: {"": ""}}}
- {story: a label value of 64 characters, rule: paused-workers-valid, kinds: [limit], verdict: refused,
   spec: {perWorker: {}, pausedWorkers: {A234567890123456789012345678901234567890123456789012345678901234: ""}}}
- {story: a paused worker does not prevent disabling its family, rule: paused-workers-apply, kinds: [limit], verdict: accepted,
   spec: {perWorker: {}, pausedWorkers: {w: ""}}, steps: [{spec: {mode: Disabled, perWorker: {}, pausedWorkers: {w: ""}}}]}
- {story: perWorker removed after the last resume, rule: paused-workers-apply, kinds: [limit], verdict: accepted,
   spec: {perWorker: {}, pausedWorkers: {}}, steps: [{spec: {pausedWorkers: {}}}]}
- {story: perWorker removed during a pause, rule: paused-workers-apply, kinds: [limit], verdict: refused,
   spec: {perWorker: {}, pausedWorkers: {w: ""}}, steps: [{spec: {pausedWorkers: {w: ""}}}]}
- {story: a namespace that starts with a digit, rule: share-keys-valid, kinds: [limit], verdict: accepted,
   spec: {namespaceShares: {3d-vision: {maxSlots: 4}, interns: {}}}}
- {story: a pattern of namespaces, rule: share-keys-valid, kinds: [limit], verdict: refused,
   spec: {namespaceShares: {"team-*": {maxSlots: 4}}}}
- {story: a team's name in capitals, rule: share-keys-valid, kinds: [limit], verdict: refused,
   spec: {namespaceShares: {Vision: {maxSlots: 4}}}}
- {story: weights with fair sharing, rule: weights-need-fair, kinds: [limit], verdict: accepted,
   spec: {sharing: Fair, namespaceShares: {vision: {weight: 100}, interns: {weight: 1, maxSlots: 4}}}}
- {story: a maximum on a rate limit, rule: weights-need-fair, kinds: [limit], verdict: accepted,
   spec: {decay: {slots: 1}, namespaceShares: {interns: {maxSlots: 4}}}}
- {story: a weight without fair sharing, rule: weights-need-fair, kinds: [limit], verdict: refused,
   spec: {namespaceShares: {interns: {maxSlots: 4}, vision: {weight: 3}}}}
- {story: decay added beside a weight, rule: weights-need-fair, kinds: [limit], verdict: refused,
   spec: {sharing: Fair, namespaceShares: {vision: {weight: 3}}},
   steps: [{spec: {sharing: Fair, decay: {slots: 1}, namespaceShares: {vision: {weight: 3}}}}]}
- {story: a weight of zero, kinds: [limit], verdict: refused, message: greater than or equal to 1,
   spec: {sharing: Fair, namespaceShares: {vision: {weight: 0}}}}
- {story: a weight above 100, kinds: [limit], verdict: refused, message: less than or equal to 100,
   spec: {sharing: Fair, namespaceShares: {vision: {weight: 101}}}}
- {story: a maximum of zero, kinds: [limit], verdict: refused, message: greater than or equal to 1,
   spec: {namespaceShares: {interns: {maxSlots: 0}}}}
- {story: a reason without a pause, kinds: [limit, lock], verdict: accepted, spec: {pauseReason: backup}}
