# Cases of the annotations that users write on pods. One table drives the parser (crates/api/src/request.rs) and the
# admission policy of the chart, so that the two cannot drift apart.
#
#   annotation  name of the annotation
#   value       its value; with `times` it is repeated so often, and `end` comes after it
#   ok          accepted: what was understood, in one canonical form
#                 slots, rate-limits: "[namespace/]key=weight, …"   locks: "[namespace/]key:mode, …"
#                 timeout: milliseconds
#   error       refused: the parser's message contains this (the policy must refuse too, in its own words)
#   advice      rejected: the messages of both the parser and the policy contain this
#   policy      false: refused, but never reaches the policy (the server itself refuses it, or a policy's
#               expression cannot see it); such a pod waits with BadAnnotation. Default true.
#
# A case of another annotation than slots or locks stands beside `sluice.dev/slots: gpu`.

# === slots: accepted ===
- {annotation: sluice.dev/slots, value: "gpu", ok: "gpu=1"}
- {annotation: sluice.dev/slots, value: "gpu=1", ok: "gpu=1"}
- {annotation: sluice.dev/slots, value: "gpu=1000000", ok: "gpu=1000000"}
- {annotation: sluice.dev/slots, value: "gpu=1, db=2, licences/matlab", ok: "gpu=1, db=2, licences/matlab=1"}
- {annotation: sluice.dev/slots, value: "gpu=1,db=2", ok: "gpu=1, db=2"}
- {annotation: sluice.dev/slots, value: "  gpu=1\t,\n db  \n", ok: "gpu=1, db=1"}
- {annotation: sluice.dev/slots, value: "gpu:worker-1=2", ok: "gpu:worker-1=2"}
- {annotation: sluice.dev/slots, value: "a:b:c", ok: "a:b:c=1"}
- {annotation: sluice.dev/slots, value: "schema:shared", ok: "schema:shared=1"}
- {annotation: sluice.dev/slots, value: "shared", ok: "shared=1"}
- {annotation: sluice.dev/slots, value: "licences/matlab=3", ok: "licences/matlab=3"}
- {annotation: sluice.dev/slots, value: "a--b/gpu", ok: "a--b/gpu=1"}
- {annotation: sluice.dev/slots, value: "climit/gpu=2", ok: "gpu=2"}
- {annotation: sluice.dev/slots, value: "0/0=10", ok: "0/0=10"}
- {annotation: sluice.dev/slots, value: "gpu,gpu", ok: "gpu=1, gpu=1"}
- {annotation: sluice.dev/slots, value: "gpu=2, gpu=3", ok: "gpu=2, gpu=3"}
- {annotation: sluice.dev/slots, value: "v1.2-rc.3", ok: "v1.2-rc.3=1"}
- {annotation: sluice.dev/slots, value: "1", ok: "1=1"}
- {annotation: sluice.dev/slots, value: "g,", times: 63, end: "g",
   ok: "g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1"}
- {annotation: sluice.dev/slots, value: " ", times: 4093, end: "gpu", ok: "gpu=1"}

# === slots: refused ===
- {annotation: sluice.dev/slots, value: "", error: "is empty"}
- {annotation: sluice.dev/slots, value: "   ", error: "is empty"}
- {annotation: sluice.dev/slots, value: ",", error: "entry 1 is empty"}
- {annotation: sluice.dev/slots, value: "gpu,", error: "entry 2 is empty", advice: "remove the comma"}
- {annotation: sluice.dev/slots, value: ",gpu", error: "entry 1 is empty"}
- {annotation: sluice.dev/slots, value: "gpu,,db", error: "entry 2 is empty"}
- {annotation: sluice.dev/slots, value: "GPU=1", error: "entry \"GPU=1\": 'G' is not allowed"}
- {annotation: sluice.dev/slots, value: "db=1, gPu", error: "entry \"gPu\": 'P' is not allowed"}
- {annotation: sluice.dev/slots, value: "gpu_1", error: "'_' is not allowed", advice: "a-z"}
- {annotation: sluice.dev/slots, value: "gpu--worker-1", error: "\"gpu--worker-1\"", advice: "write gpu:worker-1"}
- {annotation: sluice.dev/slots, value: "a--b/gpu--w=2", error: "\"gpu--w\"", advice: "gpu:w"}
- {annotation: sluice.dev/slots, value: "a..b", error: "between two letters or digits"}
- {annotation: sluice.dev/slots, value: "a.-b", error: "between two letters or digits"}
- {annotation: sluice.dev/slots, value: "-gpu", error: "between two letters or digits"}
- {annotation: sluice.dev/slots, value: "gpu-", error: "between two letters or digits"}
- {annotation: sluice.dev/slots, value: ".gpu", error: "between two letters or digits"}
- {annotation: sluice.dev/slots, value: "gpu:", error: "a segment of the key is empty"}
- {annotation: sluice.dev/slots, value: ":gpu", error: "a segment of the key is empty"}
- {annotation: sluice.dev/slots, value: "gpu::a", error: "a segment of the key is empty"}
- {annotation: sluice.dev/slots, value: "=1", error: "a segment of the key is empty"}
- {annotation: sluice.dev/slots, value: "gpu=", error: "entry \"gpu=\": after '='"}
- {annotation: sluice.dev/slots, value: "gpu=0", error: "from 1 to 1000000", advice: "expected a whole number of slots"}
- {annotation: sluice.dev/slots, value: "gpu=01", error: "without leading zeros"}
- {annotation: sluice.dev/slots, value: "gpu=-1", error: "after '='"}
- {annotation: sluice.dev/slots, value: "gpu=+1", error: "after '='"}
- {annotation: sluice.dev/slots, value: "gpu=1.5", error: "after '='"}
- {annotation: sluice.dev/slots, value: "gpu=1e3", error: "after '='"}
- {annotation: sluice.dev/slots, value: "gpu=1000001", error: "entry \"gpu=1000001\": after '='"}
- {annotation: sluice.dev/slots, value: "gpu=99999999999999999999", error: "after '='"}
- {annotation: sluice.dev/slots, value: "gpu=1=2", error: "after '='"}
- {annotation: sluice.dev/slots, value: "gpu=1;db=2", error: "after '='"}
- {annotation: sluice.dev/slots, value: "gpu = 1", error: "' ' is not allowed"}
- {annotation: sluice.dev/slots, value: "gpu db", error: "' ' is not allowed"}
- {annotation: sluice.dev/slots, value: "/gpu", error: "\"\" is not a valid namespace"}
- {annotation: sluice.dev/slots, value: "licences/", error: "a segment of the key is empty"}
- {annotation: sluice.dev/slots, value: "a/b/c", error: "'/' is not allowed"}
- {annotation: sluice.dev/slots, value: "Licences/matlab", error: "\"Licences\" is not a valid namespace"}
- {annotation: sluice.dev/slots, value: "a.b/matlab", error: "is not a valid namespace"}
- {annotation: sluice.dev/slots, value: "nvidia.com/gpu=1", error: "\"nvidia.com\" is not a valid namespace", advice: "use resources.limits in the container"}
- {annotation: sluice.dev/slots, value: "db, cpu=500m", error: "after '='", advice: "use resources.limits in the container"}
- {annotation: sluice.dev/slots, value: "memory=1Gi", error: "after '='", advice: "use resources.limits in the container"}
- {annotation: sluice.dev/slots, value: "a:b/matlab", error: "is not a valid namespace"}
- {annotation: sluice.dev/slots, value: "n", times: 64, end: "/gpu", error: "at most 63 characters"}
- {annotation: sluice.dev/slots, value: "g", times: 254, error: "too long"}
# One segment more than its length shows: each ':' is two characters of the object's name.
- {annotation: sluice.dev/slots, value: "ab:", times: 63, end: "abc", error: "too long"}
# Look-alikes: Cyrillic a, full-width g, Arabic-Indic one, en dash, full-width comma, zero width space.
- {annotation: sluice.dev/slots, value: "g\u0430", error: "is not allowed"}
- {annotation: sluice.dev/slots, value: "\uff47pu", error: "is not allowed"}
- {annotation: sluice.dev/slots, value: "gpu=\u0661", error: "after '='"}
- {annotation: sluice.dev/slots, value: "gpu\u2013a", error: "is not allowed"}
- {annotation: sluice.dev/slots, value: "gpu\uff0cdb", error: "is not allowed"}
- {annotation: sluice.dev/slots, value: "gpu\u200b", error: "'\\u{200b}' is not allowed"}
- {annotation: sluice.dev/slots, value: "gp\0u", error: "'\\0' is not allowed"}
- {annotation: sluice.dev/slots, value: "gpu\0", error: "'\\0' is not allowed"}
- {annotation: sluice.dev/slots, value: "\e[31mgpu", error: "entry \"\\u{1b}[31mgpu\""}
- {annotation: sluice.dev/slots, value: "{\"gpu\": 1}", error: "is not allowed"}
- {annotation: sluice.dev/slots, value: "g,", times: 64, end: "g", error: "has 65 entries"}
- {annotation: sluice.dev/slots, value: "gpu=1,", times: 299, end: "gpu=1", error: "has 300 entries"}
- {annotation: sluice.dev/slots, value: " ", times: 4094, end: "gpu", error: "at most 4096 bytes are allowed"}
- {annotation: sluice.dev/slots, value: "gpu=1,", times: 20000, end: "gpu=1", error: "at most 4096 bytes are allowed"}

# === locks: accepted ===
- {annotation: sluice.dev/locks, value: "deploy-db", ok: "deploy-db:exclusive"}
- {annotation: sluice.dev/locks, value: "deploy-db, schema:shared", ok: "deploy-db:exclusive, schema:shared"}
- {annotation: sluice.dev/locks, value: "schema:exclusive", ok: "schema:exclusive"}
- {annotation: sluice.dev/locks, value: "tag:etl", ok: "tag:etl:exclusive"}
- {annotation: sluice.dev/locks, value: "tag:etl:shared", ok: "tag:etl:shared"}
- {annotation: sluice.dev/locks, value: "infra/schema:shared", ok: "infra/schema:shared"}
# As commands print it: the kind before the name.
- {annotation: sluice.dev/locks, value: "lock/deploy, lock/schema:shared", ok: "deploy:exclusive, schema:shared"}
- {annotation: sluice.dev/locks, value: "lock/infra/schema", error: "'/' is not allowed"}
# An unknown mode is a segment like any other.
- {annotation: sluice.dev/locks, value: "schema:sharing", ok: "schema:sharing:exclusive"}
- {annotation: sluice.dev/locks, value: "schema:shared, schema", ok: "schema:shared, schema:exclusive"}
- {annotation: sluice.dev/locks, value: "shared:a", ok: "shared:a:exclusive"}

# === locks: refused ===
- {annotation: sluice.dev/locks, value: "", error: "specify at least one lock"}
- {annotation: sluice.dev/locks, value: "a,", error: "entry 2 is empty", advice: "remove the comma"}
- {annotation: sluice.dev/locks, value: "shared", error: "these are modes"}
- {annotation: sluice.dev/locks, value: "infra/exclusive", error: "these are modes"}
- {annotation: sluice.dev/locks, value: "a:shared:shared", error: "these are modes", advice: "these are modes"}
- {annotation: sluice.dev/locks, value: "a:exclusive:shared", error: "these are modes"}
- {annotation: sluice.dev/locks, value: "exclusive:shared", error: "these are modes"}
- {annotation: sluice.dev/locks, value: ":shared", error: "a segment of the key is empty"}
- {annotation: sluice.dev/locks, value: "schema:Shared", error: "'S' is not allowed"}
- {annotation: sluice.dev/locks, value: "schema=1", error: "a lock takes no slot count", advice: "use the name alone"}
- {annotation: sluice.dev/locks, value: "amd.com/gpu", error: "is not a valid namespace", advice: "use resources.limits in the container"}
- {annotation: sluice.dev/locks, value: "schema:shared=1", error: "a lock takes no slot count"}
- {annotation: sluice.dev/locks, value: "a--b", error: "\"a--b\"", advice: "write a:b"}
- {annotation: sluice.dev/locks, value: "a:", times: 253, end: "a", error: "too long", advice: "at most 253 characters"}
- {annotation: sluice.dev/locks, value: "a,", times: 64, end: "a", error: "has 65 entries"}

# === rate-limits: accepted (each beside sluice.dev/slots: gpu) ===
- {annotation: sluice.dev/rate-limits, value: "api=3", ok: "api=3"}
- {annotation: sluice.dev/rate-limits, value: "api", ok: "api=1"}
- {annotation: sluice.dev/rate-limits, value: "api=1000000, billing/api=2", ok: "api=1000000, billing/api=2"}
- {annotation: sluice.dev/rate-limits, value: " api:worker-1=2 ,\n db", ok: "api:worker-1=2, db=1"}
- {annotation: sluice.dev/rate-limits, value: "api=2, api=3", ok: "api=2, api=3"}
# Another limit than gpu: of another namespace, of a worker, of a longer name.
- {annotation: sluice.dev/rate-limits, value: "other/gpu, gpu:w1, gpu2", ok: "other/gpu=1, gpu:w1=1, gpu2=1"}
- {annotation: sluice.dev/rate-limits, value: "g,", times: 60, end: "h",
   ok: "g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, g=1, h=1"}

# === rate-limits: refused ===
- {annotation: sluice.dev/rate-limits, value: "", error: "specify at least one limit"}
- {annotation: sluice.dev/rate-limits, value: "api,", error: "entry 2 is empty"}
- {annotation: sluice.dev/rate-limits, value: "API=3", error: "entry \"API=3\": 'A' is not allowed"}
- {annotation: sluice.dev/rate-limits, value: "api=0", error: "from 1 to 1000000"}
- {annotation: sluice.dev/rate-limits, value: "api=1.5", error: "after '='"}
- {annotation: sluice.dev/rate-limits, value: "api=3/s", error: "after '='", advice: "set the rate in spec.decay of the limit"}
- {annotation: sluice.dev/rate-limits, value: "nvidia.com/gpu", error: "is not a valid namespace", advice: "use resources.limits in the container"}
- {annotation: sluice.dev/rate-limits, value: "a/b/c", error: "'/' is not allowed"}
- {annotation: sluice.dev/rate-limits, value: "a--b", error: "\"a--b\"", advice: "write a:b"}
- {annotation: sluice.dev/rate-limits, value: "a,", times: 64, end: "a", error: "has 65 entries"}
- {annotation: sluice.dev/rate-limits, value: " ", times: 4094, end: "api", error: "at most 4096 bytes are allowed"}
# Both ways: held, and taken for a rate.
- {annotation: sluice.dev/rate-limits, value: "gpu", error: "entry \"gpu\": the limit is also listed in sluice.dev/slots"}
- {annotation: sluice.dev/rate-limits, value: "api=2, gpu=3", error: "entry \"gpu=3\": the limit is also listed in sluice.dev/slots"}

# === timeout ===
- {annotation: sluice.dev/timeout, value: "10m", ok: "600000ms"}
- {annotation: sluice.dev/timeout, value: "1h30m", ok: "5400000ms"}
- {annotation: sluice.dev/timeout, value: "90s", ok: "90000ms"}
- {annotation: sluice.dev/timeout, value: "500ms", ok: "500ms"}
- {annotation: sluice.dev/timeout, value: "1h1m1s1ms", ok: "3661001ms"}
- {annotation: sluice.dev/timeout, value: "8760h", ok: "31536000000ms"}
- {annotation: sluice.dev/timeout, value: "", error: "is not a duration"}
- {annotation: sluice.dev/timeout, value: "10", error: "needs a unit, as in 10s"}
- {annotation: sluice.dev/timeout, value: "m", error: "is not a duration"}
- {annotation: sluice.dev/timeout, value: "10 m", error: "is not a duration"}
- {annotation: sluice.dev/timeout, value: " 10m", error: "is not a duration"}
- {annotation: sluice.dev/timeout, value: "10M", error: "is not a duration"}
- {annotation: sluice.dev/timeout, value: "10d", error: "is not a duration"}
- {annotation: sluice.dev/timeout, value: "1.5h", error: "is not a duration"}
- {annotation: sluice.dev/timeout, value: "-5m", error: "is not a duration"}
- {annotation: sluice.dev/timeout, value: "100000s", error: "at most five digits"}
- {annotation: sluice.dev/timeout, value: "1h1m1s1ms1ms", error: "up to four numbers"}
- {annotation: sluice.dev/timeout, value: "0s", error: "longer than 0s"}
- {annotation: sluice.dev/timeout, value: "8760h1ms", error: "at most 8760h"}
- {annotation: sluice.dev/timeout, value: "99999h99999h99999h99999h", error: "at most 8760h"}
- {annotation: sluice.dev/timeout, value: "1\u0661m", error: "is not a duration"}
- {annotation: sluice.dev/timeout, value: "1", times: 5000, error: "at most 4096 bytes are allowed"}

# === on-timeout, if-missing ===
- {annotation: sluice.dev/on-timeout, value: "Fail", ok: "Fail"}
- {annotation: sluice.dev/on-timeout, value: "Wait", ok: "Wait"}
- {annotation: sluice.dev/on-timeout, value: "fail", error: "\"fail\" is neither Wait nor Fail"}
- {annotation: sluice.dev/on-timeout, value: "", error: "is neither Wait nor Fail"}
- {annotation: sluice.dev/on-timeout, value: "Fail ", error: "is neither Wait nor Fail"}
- {annotation: sluice.dev/if-missing, value: "Wait", ok: "Wait"}
- {annotation: sluice.dev/if-missing, value: "Ignore", ok: "Ignore"}
- {annotation: sluice.dev/if-missing, value: "ignore", error: "is neither Wait nor Ignore"}
- {annotation: sluice.dev/if-missing, value: "Fail", error: "is neither Wait nor Ignore"}
- {annotation: sluice.dev/if-missing, value: "", error: "is neither Wait nor Ignore"}

# === only-latest; the templates of workloads may not have it ===
- {annotation: sluice.dev/only-latest, value: "deploy-shop", ok: "deploy-shop"}
- {annotation: sluice.dev/only-latest, value: "v1.2-x", ok: "v1.2-x"}
- {annotation: sluice.dev/only-latest, value: "a", times: 64, error: "is not a valid name"}
- {annotation: sluice.dev/only-latest, value: "", error: "is not a valid name"}
- {annotation: sluice.dev/only-latest, value: "Deploy", error: "is not a valid name"}
- {annotation: sluice.dev/only-latest, value: "a:b", error: "is not a valid name"}
- {annotation: sluice.dev/only-latest, value: "a--b", error: "is not a valid name"}
- {annotation: sluice.dev/only-latest, value: " a", error: "is not a valid name"}

# === priority ===
- {annotation: sluice.dev/priority, value: "0", ok: "0"}
- {annotation: sluice.dev/priority, value: "100", ok: "100"}
- {annotation: sluice.dev/priority, value: "-5", ok: "-5"}
- {annotation: sluice.dev/priority, value: "2147483647", ok: "2147483647"}
- {annotation: sluice.dev/priority, value: "-2147483648", ok: "-2147483648"}
- {annotation: sluice.dev/priority, value: "", error: "is not a whole number"}
- {annotation: sluice.dev/priority, value: "high", error: "is not a whole number"}
- {annotation: sluice.dev/priority, value: "+1", error: "is not a whole number"}
- {annotation: sluice.dev/priority, value: "-0", error: "is not a whole number"}
- {annotation: sluice.dev/priority, value: "007", error: "is not a whole number"}
- {annotation: sluice.dev/priority, value: " 1", error: "is not a whole number"}
- {annotation: sluice.dev/priority, value: "1.0", error: "is not a whole number"}
- {annotation: sluice.dev/priority, value: "-", error: "is not a whole number"}
- {annotation: sluice.dev/priority, value: "2147483648", error: "is not a whole number"}
- {annotation: sluice.dev/priority, value: "-2147483649", error: "is not a whole number"}
