# Cases for the CRD rules of limits with slot names (crates/api/src/rules/named.rs), in the format of crd_rules.yaml. The kind
# is always a limit. `uid@token+amber+birch` is a lease with the names amber and birch, and a status in short form may set
# `schema` (default 1). If a case has both `rule` and `message`, the response must contain `message`.
#
# tests/it/crds/named.rs also checks that the clients' validation gives the same verdict for every case without steps.

# === names ===
- {story: a list, rule: names-valid, verdict: accepted, spec: {slots: 3, slotNames: [amber, birch, cedar]}}
- {story: all separators and both cases, rule: names-valid, verdict: accepted, spec: {slotNames: [GPU-0_a.B, "007", a, A]}}
- {story: a name of 63 characters, rule: names-valid, verdict: accepted,
   spec: {slotNames: [a23456789012345678901234567890123456789012345678901234567890123]}}
- {story: a name of 64 characters, verdict: refused, message: "spec.slotNames[0]: Too long",
   spec: {slotNames: [a234567890123456789012345678901234567890123456789012345678901234]}}
- {story: a name with a space, rule: names-valid, verdict: refused, message: invalid entry "old birch",
   spec: {slotNames: [amber, old birch]}}
- {story: a name with a comma, rule: names-valid, verdict: refused, message: 'invalid entry "a,b"', spec: {slotNames: ["a,b"]}}
- {story: a name with a colon, rule: names-valid, verdict: refused, message: 'invalid entry "a:b"', spec: {slotNames: ["a:b"]}}
- {story: an empty name, rule: names-valid, verdict: refused, message: invalid entry "", spec: {slotNames: [amber, ""]}}
- {story: a trailing separator, rule: names-valid, verdict: refused, message: invalid entry "a-", spec: {slotNames: [a-]}}
- {story: two separators, rule: names-valid, verdict: refused, message: invalid entry "a-_b", spec: {slotNames: [a-_b]}}
- {story: a letter outside ASCII, rule: names-valid, verdict: refused, message: invalid entry "é", spec: {slotNames: [é]}}
- {story: a trailing newline, rule: names-valid, verdict: refused, spec: {slotNames: ["a\n"]}}
- {story: an empty list, verdict: refused, message: have at least 1 item, steps: [{spec: {slotNames: []}}]}
- {story: distinct names, rule: names-distinct, verdict: accepted, spec: {slotNames: [amber, birch]}}
- {story: a name twice, rule: names-distinct, verdict: refused, spec: {slotNames: [amber, birch, amber]}}
- {story: the duplicate is in the message, rule: names-distinct, verdict: refused, message: key birch already exists,
   spec: {slotNames: [amber, birch, birch]}}

# === ranges ===
- {story: a range, rule: names-range-bounded, verdict: accepted, spec: {slots: 4, slotNames: ["0..3"]}}
- {story: a range of one name, rule: names-range-bounded, verdict: accepted, spec: {slotNames: ["7..7"]}}
- {story: the largest range, rule: names-range-bounded, verdict: accepted, spec: {slots: 1000, slotNames: ["999999000..999999999"]}}
- {story: a range of 1001 names, rule: names-range-bounded, verdict: refused, message: range "0..1000" has 1001 names,
   spec: {slotNames: ["0..1000"]}}
- {story: a reversed range, rule: names-range-bounded, verdict: refused, message: range "3..2" is reversed,
   spec: {slotNames: ["3..2"]}}
- {story: a bound that overflows, rule: names-valid, verdict: refused, message: invalid entry "0..99999999999999999999",
   spec: {slotNames: ["0..99999999999999999999"]}}
- {story: leading zeros, rule: names-valid, verdict: refused, message: invalid entry "00..03", spec: {slotNames: ["00..03"]}}
- {story: a range of letters, rule: names-valid, verdict: refused, message: invalid entry "a..c", spec: {slotNames: [a..c]}}
- {story: a range and a name, rule: names-valid, verdict: refused, message: invalid entry "0..3", spec: {slotNames: [a, "0..3"]}}

# === every slot has a name ===
- {story: fewer slots than names, rule: slots-within-names, verdict: accepted, spec: {slots: 0, slotNames: [amber, birch]}}
- {story: more slots than names, rule: slots-within-names, verdict: refused, spec: {slots: 3, slotNames: [amber, birch]},
   message: "spec.slots is 3, but spec.slotNames has only 2"}
- {story: more slots than a range has, rule: slots-within-names, verdict: refused, spec: {slots: 5, slotNames: ["1..4"]},
   message: "spec.slots is 5, but spec.slotNames has only 4"}
- {story: an override that uses all names, rule: slots-within-names, verdict: accepted,
   spec: {slots: 4, slotNames: ["0..7"], perWorker: {overrides: {big: 8}}}}
- {story: an override above the names, rule: slots-within-names, verdict: refused, message: gives worker "big" more slots than the 8,
   spec: {slots: 4, slotNames: ["0..7"], perWorker: {overrides: {small: 2, big: 9}}}}
- {story: the list shrinks below the slots, rule: slots-within-names, verdict: refused, message: spec.slots is 2,
   spec: {slots: 2, slotNames: [amber, birch]}, steps: [{spec: {slots: 2, slotNames: [amber]}}]}

# === other fields ===
- {story: a paused limit, rule: names-need-holders, verdict: accepted, spec: {slotNames: [amber], mode: Paused}}
- {story: a rate limit, rule: names-need-holders, verdict: refused, spec: {slotNames: [amber], decay: {slots: 1}}}
- {story: a disabled limit, rule: names-need-holders, verdict: refused, spec: {slotNames: [amber], mode: Disabled}}
- {story: names are added and then replaced while held, rule: names-stay, verdict: accepted, spec: {slots: 1},
   steps: [{spec: {slotNames: [amber]}}, {schema: 3, lastToken: 1, leases: [a@1+amber]}, {spec: {slotNames: [birch]}}]}
- {story: names are removed, rule: names-stay, verdict: refused, spec: {slotNames: [amber]}, steps: [{spec: {slots: 1}}]}
- {story: a first segment of 52 characters, rule: named-segment-fits, verdict: accepted, spec: {slotNames: [amber]},
   name: a234567890123456789012345678901234567890123456789012}
- {story: the same with a worker, rule: named-segment-fits, verdict: accepted, spec: {slotNames: [amber]},
   name: a234567890123456789012345678901234567890123456789012--worker-1}
- {story: a first segment of 53 characters, rule: named-segment-fits, verdict: refused, spec: {slotNames: [amber]},
   name: a2345678901234567890123456789012345678901234567890123--w}
- {story: the same without names, rule: named-segment-fits, verdict: accepted, spec: {slots: 1},
   name: a2345678901234567890123456789012345678901234567890123}

# === paused names ===
- {story: paused names with and without a reason, rule: paused-keys-valid, verdict: accepted,
   spec: {slots: 2, slotNames: [amber, birch], pausedNames: {amber: "", birch: disk full}}}
- {story: a paused name that is not listed, rule: paused-keys-valid, verdict: accepted,
   spec: {slotNames: [amber], pausedNames: {birch: retired}}}
- {story: an invalid key, rule: paused-keys-valid, verdict: refused, message: invalid key "a b",
   spec: {slotNames: [amber], pausedNames: {amber: x, a b: x}}}
- {story: an invalid worker, rule: paused-keys-valid, verdict: refused, message: 'invalid key "_w:0"',
   spec: {slotNames: ["0..3"], perWorker: {}, pausedNames: {"_w:0": x}}}
- {story: two workers in a key, rule: paused-keys-valid, verdict: refused, message: 'invalid key "v:w:0"',
   spec: {slotNames: ["0..3"], perWorker: {}, pausedNames: {"v:w:0": x}}}
- {story: a key with a name of 64 characters, rule: paused-keys-valid, verdict: refused, message: invalid key "a234,
   spec: {slotNames: [amber], pausedNames: {a234567890123456789012345678901234567890123456789012345678901234: x}}}
- {story: a name paused for one worker and for all, rule: paused-keys-apply, verdict: accepted,
   spec: {slots: 4, slotNames: ["0..3"], perWorker: {}, pausedNames: {"worker-1:2": ECC errors, "Big_co:1": x, "3": reserved}}}
- {story: a worker without a family, rule: paused-keys-apply, verdict: refused,
   spec: {slotNames: ["0..3"], pausedNames: {"worker-1:2": x}}}
- {story: paused names without names, rule: paused-keys-apply, verdict: refused, spec: {pausedNames: {amber: x}}}
- {story: an empty map without names, rule: paused-keys-apply, verdict: accepted, spec: {pausedNames: {}}}

# === a controller that does not know names ===
- {story: a write in format 3, rule: names-need-format, verdict: accepted, spec: {slotNames: [amber]},
   steps: [{schema: 3, batch: r-1}]}
- {story: a first write in format 1, rule: names-need-format, verdict: refused, spec: {slotNames: [amber]}, steps: [{batch: r-1}]}
- {story: names are added to a limit in use, rule: names-need-format, verdict: accepted, spec: {slots: 2},
   steps: [{lastToken: 1, leases: [a@1]}, {spec: {slots: 2, slotNames: [amber, birch]}}]}
- {story: then a grant in format 2, rule: names-need-format, verdict: refused, spec: {slots: 2},
   steps: [{lastToken: 1, leases: [a@1]}, {spec: {slots: 2, slotNames: [amber, birch]}},
           {schema: 2, lastToken: 2, leases: [a@1, b@2]}]}
- {story: then the unnamed holder in format 3, rule: names-need-format, verdict: accepted, spec: {slots: 2},
   steps: [{lastToken: 1, leases: [a@1]}, {spec: {slots: 2, slotNames: [amber, birch]}},
           {schema: 3, batch: r-1, previousBatch: +, lastToken: 1, leases: [a@1]}]}

# === no two leases share a name ===
- {story: leases with distinct names, rule: one-lease-per-name, verdict: accepted, spec: {slots: 3, slotNames: [amber, birch, cedar]},
   steps: [{schema: 3, lastToken: 2, leases: [a=2@1+amber+cedar, b@2+birch]}]}
- {story: two leases with one name, rule: one-lease-per-name, verdict: refused, spec: {slots: 3, slotNames: [amber, birch, cedar]},
   steps: [{schema: 3, lastToken: 2, leases: [a=2@1+amber+cedar, b@2+cedar]}]}
- {story: one lease with a name twice, rule: one-lease-per-name, verdict: refused, message: key amber already exists,
   spec: {slots: 2, slotNames: [amber, birch]}, steps: [{schema: 3, lastToken: 1, leases: [a=2@1+amber+amber]}]}
- {story: a name passes to the next holder in one write, rule: one-lease-per-name, verdict: accepted, spec: {slotNames: [amber]},
   steps: [{schema: 3, lastToken: 1, leases: [a@1+amber]}, {schema: 3, lastToken: 2, leases: [b@2+amber]}]}
- {story: an adopted holder of a leased name, rule: one-lease-per-name, verdict: accepted, spec: {slots: 2, slotNames: [amber, birch]},
   steps: [{schema: 3, lastToken: 2, leases: [a@1+amber], adopted: [b@2+amber]}]}
- {story: that holder becomes a lease, rule: one-lease-per-name, verdict: refused, spec: {slots: 2, slotNames: [amber, birch]},
   steps: [{schema: 3, lastToken: 2, leases: [a@1+amber], adopted: [b@2+amber]},
           {schema: 3, lastToken: 2, leases: [a@1+amber, b@2+amber]}]}
