# Sluice, for Kubernetes 1.36 and later. For 1.33 to 1.35 there is install-before-1.36.yaml.
# Generated from charts/sluice by release/install-yaml.
#
#   sed 's,replace-with-your-registry.invalid,YOUR-REGISTRY,' install.yaml | kubectl apply -f -
#
# The policies contain the names in this file, and the namespace sluice-system. To change either, use the chart:
# helm template NAME charts/sluice --no-hooks -n NAMESPACE
#
# On GKE, remove the RoleBinding sluice-lease-reader from this file, or name your own group in it. GKE can reject a binding to
# system:authenticated, which there includes every Google account. If it rejects the two FlowSchemas, remove them too.
#
# To uninstall, delete everything, with all limits and locks. Then start all waiting pods and Jobs:
#
#   kubectl delete -f install.yaml
#   sluice ungate-all
apiVersion: v1
kind: Namespace
metadata:
  name: sluice-system
---
# A drain evicts one replica at a time, so that another can take over immediately.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: sluice
  namespace: sluice-system
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: sluice
      app.kubernetes.io/instance: sluice
      app.kubernetes.io/component: controller
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: sluice
  namespace: sluice-system
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
automountServiceAccountToken: false
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/name: sluice
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/version: 0.1.0
  name: concurrencylimits.sluice.dev
spec:
  group: sluice.dev
  names:
    categories:
    - sluice
    kind: ConcurrencyLimit
    plural: concurrencylimits
    shortNames:
    - climit
    singular: concurrencylimit
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.slots
      name: Slots
      type: integer
    - jsonPath: .status.taken
      name: In-Use
      type: integer
    - jsonPath: .status.waiting
      name: Waiting
      type: integer
    - jsonPath: .spec.mode
      name: Mode
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .spec.perWorker.podLabel
      name: Per-Worker
      type: string
    - jsonPath: .metadata.annotations.sluice\.dev/outside
      name: Outside
      priority: 1
      type: string
    - jsonPath: .spec.slotNames
      name: Names
      priority: 1
      type: string
    - jsonPath: .spec.pausedNames
      name: Paused-Names
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      priority: 1
      type: string
    - jsonPath: .metadata.labels.sluice\.dev/worker
      name: Worker
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: ConcurrencyLimit is a pool of slots shared by pods. A pod that
          requests slots is not scheduled until they are granted. Annotations refer
          to the limit `gpu--worker-1` as `gpu:worker-1`.
        properties:
          spec:
            default: {}
            description: Desired configuration of a `ConcurrencyLimit`.
            properties:
              allowedNamespaces:
                default:
                  from: Same
                description: Namespaces whose pods can use this limit. Defaults to
                  the limit's namespace only.
                properties:
                  from:
                    default: Same
                    description: How namespaces are selected. `Same` (default) allows
                      only the object's namespace. `All` allows every namespace. `Selector`
                      allows the object's namespace and those whose labels match `selector`.
                    enum:
                    - Same
                    - All
                    - Selector
                    type: string
                  selector:
                    description: 'Label selector for the allowed namespaces. Required
                      with `from: Selector` and denied otherwise. An empty selector
                      matches every namespace.'
                    properties:
                      matchExpressions:
                        description: matchExpressions is a list of label selector
                          requirements. The requirements are ANDed.
                        items:
                          description: A label selector requirement is a selector
                            that contains values, a key, and an operator that relates
                            the key and values.
                          properties:
                            key:
                              description: key is the label key that the selector
                                applies to.
                              type: string
                            operator:
                              description: operator represents a key's relationship
                                to a set of values. Valid operators are In, NotIn,
                                Exists and DoesNotExist.
                              type: string
                            values:
                              description: values is an array of string values. If
                                the operator is In or NotIn, the values array must
                                be non-empty. If the operator is Exists or DoesNotExist,
                                the values array must be empty. This array is replaced
                                during a strategic merge patch.
                              items:
                                type: string
                              type: array
                          required:
                          - key
                          - operator
                          type: object
                        type: array
                      matchLabels:
                        additionalProperties:
                          type: string
                        description: matchLabels is a map of {key,value} pairs. A
                          single {key,value} in the matchLabels map is equivalent
                          to an element of matchExpressions, whose key field is "key",
                          the operator is "In", and the values array contains only
                          "value". The requirements are ANDed.
                        type: object
                    type: object
                type: object
              decay:
                description: Refill rate. If set, this is a rate limit. Held slots
                  start to refill after they are released.
                properties:
                  perSeconds:
                    default: 1
                    description: Length of the period in seconds.
                    format: int32
                    maximum: 86400
                    minimum: 1
                    type: integer
                  slots:
                    description: Number of slots refilled per period.
                    format: int32
                    maximum: 1000000
                    minimum: 1
                    type: integer
                required:
                - slots
                type: object
              leaseDurationSeconds:
                description: Maximum and default number of seconds that a claim's
                  grant lasts without a renewal. A dead client blocks others for that
                  long, unless it requested a shorter lease. If unset, a claim gets
                  60 and can request up to 3600.
                format: int32
                maximum: 86400
                minimum: 15
                nullable: true
                type: integer
              lockDelaySeconds:
                default: 0
                description: Seconds that slots remain in use after a claim's lease
                  expires, so that the holder's in-flight requests can complete.
                format: int32
                maximum: 86400
                minimum: 0
                type: integer
              maxSlotsPerNamespace:
                description: Maximum number of slots that the pods and claims of one
                  namespace can hold in total. Defaults to all slots.
                format: int32
                maximum: 1000000
                minimum: 1
                nullable: true
                type: integer
              mode:
                default: Active
                description: Operating mode. `Active` (default) grants free slots.
                  `Paused` stops new grants; holders keep their slots. `Disabled`
                  lets every pod start and does not count holders.
                enum:
                - Active
                - Paused
                - Disabled
                type: string
              namespaceShares:
                additionalProperties:
                  description: Weight and maximum of one namespace.
                  properties:
                    maxSlots:
                      description: Maximum number of slots that the namespace can
                        hold. Replaces `maxSlotsPerNamespace`, and can be higher or
                        lower.
                      format: int32
                      maximum: 1000000
                      minimum: 1
                      nullable: true
                      type: integer
                    weight:
                      description: 'Weight of the namespace. Defaults to 1. A free
                        slot goes to the waiting namespace with the fewest held slots
                        per weight. Nothing is reserved or preempted. Requires `sharing:
                        Fair`, and is not allowed with `decay`.'
                      format: int32
                      maximum: 100
                      minimum: 1
                      nullable: true
                      type: integer
                  type: object
                description: Weights and maximums of individual namespaces, by name.
                  They do not allow a namespace to use the limit; see `allowedNamespaces`.
                  With `perWorker`, they apply to each worker.
                maxProperties: 64
                type: object
                x-kubernetes-validations:
                - message: a key of spec.namespaceShares must be the name of one namespace,
                    such as team-a
                  rule: self.all(k, k.size() <= 63 && k.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'))
              order:
                default: Backfill
                description: Queueing policy among waiting pods of equal priority.
                  With `Backfill` (default), a pod that fits can overtake a blocked
                  pod until that pod has waited `reserveAfterSeconds`. With `Strict`,
                  no pod overtakes another.
                enum:
                - Strict
                - Backfill
                type: string
              pauseReason:
                description: Reason for the pause, which is displayed to the users
                  who wait for this limit. Ignored unless `mode` is `Paused`.
                maxLength: 200
                type: string
              pausedNames:
                additionalProperties:
                  default: ""
                  maxLength: 200
                  type: string
                description: Slot names that are not granted, each with a reason.
                  The current holder keeps a paused name. With `perWorker`, the key
                  `WORKER:NAME` pauses a name for one worker, and `NAME` for all.
                maxProperties: 1000
                type: object
                x-kubernetes-validations:
                - message: a key of spec.pausedNames must be a slot name or WORKER:NAME
                  messageExpression: '''invalid key "%s": expected a slot name or
                    WORKER:NAME''.format([self.filter(k, !((k.size() > 127 ? k.matches(''^[a-z0-9]+([-.][a-z0-9]+)*:[A-Za-z0-9]+([-_.][A-Za-z0-9]+)*$'')
                    : k.matches(''^([a-z0-9]+([-.][a-z0-9]+)*:|[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?:)?[A-Za-z0-9]+([-_.][A-Za-z0-9]+)*$''))
                    && !k.matches(''^[^:]{254}|[^:]{64}$'')))[0]])'
                  rule: 'self.all(k, ((k.size() > 127 ? k.matches(''^[a-z0-9]+([-.][a-z0-9]+)*:[A-Za-z0-9]+([-_.][A-Za-z0-9]+)*$'')
                    : k.matches(''^([a-z0-9]+([-.][a-z0-9]+)*:|[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?:)?[A-Za-z0-9]+([-_.][A-Za-z0-9]+)*$''))
                    && !k.matches(''^[^:]{254}|[^:]{64}$'')))'
              pausedWorkers:
                additionalProperties:
                  default: ""
                  maxLength: 200
                  type: string
                description: 'Workers that get no new grants, by the value of the
                  pod label, each with a reason. Holders keep their slots. Requires
                  `perWorker`, and has no effect with `mode: Disabled`. Omit it from
                  manifests, so that applying them retains the entries of `sluice
                  pause`.'
                maxProperties: 1000
                type: object
                x-kubernetes-validations:
                - message: 'a key of spec.pausedWorkers must be a worker''s name:
                    use only the value of the pod label, such as worker-1'
                  rule: 'self.all(k, k.size() > 63 ? k.size() <= 253 && k.matches(''^[a-z0-9]+([-.][a-z0-9]+)*$'')
                    : k.matches(''^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$''))'
              perWorker:
                description: If set, each worker gets a separate limit with `slots`
                  slots.
                properties:
                  idleSeconds:
                    default: 600
                    description: Seconds without holders or waiting pods after which
                      a worker's limit is deleted.
                    format: int32
                    maximum: 86400
                    minimum: 0
                    type: integer
                  maxWorkers:
                    default: 100
                    description: Maximum number of active workers. A new worker replaces
                      the one that has been idle longest, or waits if none is idle.
                    format: int32
                    maximum: 1000
                    minimum: 1
                    type: integer
                  overrides:
                    additionalProperties:
                      format: int32
                      maximum: 1000000
                      minimum: 0
                      type: integer
                    description: Number of slots for individual workers, by the value
                      of the pod label. Overrides `spec.slots`.
                    maxProperties: 1000
                    type: object
                  podLabel:
                    default: sluice.dev/worker
                    description: Pod label whose value is the worker's name. A pod
                      without this label keeps waiting.
                    maxLength: 317
                    minLength: 1
                    type: string
                type: object
              releasePolicy:
                default: Presumed
                description: Policy for a pod that is gone, although its termination
                  is unconfirmed, as after a force deletion. `Presumed` (default)
                  releases its slots after `settleSeconds`. `Confirmed` retains them
                  until termination is confirmed or an administrator releases them.
                  A pod on a lost node is not gone yet, and retains its slots; see
                  `terminatingTimeoutSeconds`.
                enum:
                - Presumed
                - Confirmed
                type: string
              reserveAfterSeconds:
                default: 60
                description: 'Seconds after which a blocked pod can no longer be overtaken
                  and free slots are reserved for it. Applies only to `order: Backfill`.'
                format: int32
                maximum: 604800
                minimum: 0
                type: integer
              settleSeconds:
                default: 10
                description: 'Seconds to wait before releasing the slots of a pod
                  that is gone, if its termination is unconfirmed. If the pod was
                  already terminating, they start when its grace period ends, or after
                  one hour. Applies only to `releasePolicy: Presumed`.'
                format: int32
                maximum: 86400
                minimum: 0
                type: integer
              sharing:
                default: FirstCome
                description: Fairness policy among waiting pods of equal priority.
                  With `FirstCome` (default), the oldest pod is next. With `Fair`,
                  the next pod is from the namespace that holds the fewest slots per
                  weight. Namespaces that hold equally many take turns. With `decay`,
                  they share the rate equally.
                enum:
                - FirstCome
                - Fair
                type: string
              slotNames:
                description: 'Names of the slots: a list of distinct names, or one
                  inclusive range such as `0..3`. Each granted slot has one name,
                  and no two holders share a name. The first `slots` names are in
                  service, so set `slots` too. A name consists of letters and digits,
                  separated by a single `-`, `_` or `.`. Once set, this field can
                  be edited but not removed.'
                items:
                  maxLength: 63
                  type: string
                maxItems: 1000
                minItems: 1
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: spec.slotNames must contain names of letters and digits
                    separated by a single '-', '_' or '.', or only one range without
                    leading zeros, such as 0..3
                  messageExpression: '''invalid entry "%s": expected letters and digits
                    separated by a single -, _ or ., or a range without leading zeros
                    such as 0..3, which must be the only entry''.format([self.filter(n,
                    !n.matches(''^[A-Za-z0-9]+([-_.][A-Za-z0-9]+)*$''))[0]])'
                  rule: self.all(n, n.matches('^[A-Za-z0-9]+([-_.][A-Za-z0-9]+)*$'))
                    || (self.size() == 1 && self[0].matches('^(0|[1-9][0-9]{0,8})[.][.](0|[1-9][0-9]{0,8})$'))
                - message: a range in spec.slotNames must start with the lower number
                    and have at most 1000 names
                  messageExpression: 'int(self[0].split(''..'')[1]) - int(self[0].split(''..'')[0])
                    + 1 < 1 ? ''range "%s" is reversed: put the lower number first''.format([self[0]])
                    : ''range "%s" has %d names: specify at most 1000''.format([self[0],
                    int(self[0].split(''..'')[1]) - int(self[0].split(''..'')[0])
                    + 1])'
                  rule: self.size() != 1 || !self[0].matches('^(0|[1-9][0-9]{0,8})[.][.](0|[1-9][0-9]{0,8})$')
                    || [int(self[0].split('..')[1]) - int(self[0].split('..')[0])
                    + 1].all(count, count >= 1 && count <= 1000)
                - message: spec.slotNames must not list a name twice
                  rule: 'self.transformMapEntry(i, n, {n: i}).size() == self.size()'
              slots:
                default: 1
                description: Number of slots. Defaults to 1. Lowering it never evicts
                  running pods; new grants stop until usage is within the limit. Omit
                  it from manifests if an autoscaler sets it.
                format: int32
                maximum: 1000000
                minimum: 0
                type: integer
              startup:
                description: 'If set, this is a startup limit: a pod releases its
                  slots when it first becomes Ready, and is not counted again. Not
                  allowed with `decay`, `perWorker`, `slotNames` or `releasePolicy:
                  Confirmed`. Once set, this field can be edited but not removed.'
                properties:
                  timeoutSeconds:
                    default: 600
                    description: Seconds after its grant at which a pod that is not
                      Ready releases its slots. The pod is not stopped.
                    format: int32
                    maximum: 86400
                    minimum: 1
                    type: integer
                  until:
                    description: State in which a pod releases its slots. The only
                      value is `Ready`.
                    enum:
                    - Ready
                    type: string
                required:
                - until
                type: object
              terminatingTimeoutSeconds:
                description: 'Seconds after its grace period at which a pod that is
                  still terminating, as on a lost node, is presumed dead and released.
                  The pod may still be running. If unset, it holds until it terminates
                  or its Node is deleted. Does not apply to whole Jobs, and is not
                  allowed with `releasePolicy: Confirmed`.'
                format: int32
                maximum: 86400
                minimum: 0
                type: integer
            type: object
            x-kubernetes-validations:
            - message: spec.slots and spec.perWorker.overrides must not exceed the
                number of names in spec.slotNames
              messageExpression: '[(self.slotNames.size() != 1 || !self.slotNames[0].contains(''..'')
                ? self.slotNames.size() : self.slotNames[0].matches(''^(0|[1-9][0-9]{0,8})[.][.](0|[1-9][0-9]{0,8})$'')
                ? int(self.slotNames[0].split(''..'')[1]) - int(self.slotNames[0].split(''..'')[0])
                + 1 : 0)].map(count, self.slots > count ? ''spec.slots is %d, but
                spec.slotNames has only %d: add names or lower spec.slots''.format([self.slots,
                count]) : ''spec.perWorker.overrides gives worker "%s" more slots
                than the %d in spec.slotNames: add names or lower the override''.format([self.perWorker.overrides.filter(w,
                self.perWorker.overrides[w] > count)[0], count]))[0]'
              rule: '!has(self.slotNames) || [(self.slotNames.size() != 1 || !self.slotNames[0].contains(''..'')
                ? self.slotNames.size() : self.slotNames[0].matches(''^(0|[1-9][0-9]{0,8})[.][.](0|[1-9][0-9]{0,8})$'')
                ? int(self.slotNames[0].split(''..'')[1]) - int(self.slotNames[0].split(''..'')[0])
                + 1 : 0)].all(count, count < 1 || (self.slots <= count && (!has(self.perWorker)
                || !has(self.perWorker.overrides) || self.perWorker.overrides.all(worker,
                slots, slots <= count))))'
            - message: 'spec.slotNames cannot be combined with spec.decay or mode:
                Disabled, because only held and counted slots have names; to stop
                grants, use mode: Paused'
              rule: '!has(self.slotNames) || (!has(self.decay) && self.mode != ''Disabled'')'
            - message: spec.slotNames must not be removed; to stop using names, delete
                the limit and create it again
              rule: '!has(oldSelf.slotNames) || has(self.slotNames)'
            - message: spec.pausedNames requires spec.slotNames, and a key WORKER:NAME
                requires spec.perWorker
              rule: '!has(self.pausedNames) || self.pausedNames.size() == 0 || (has(self.slotNames)
                && (has(self.perWorker) || self.pausedNames.all(k, !k.contains('':''))))'
            - message: 'terminatingTimeoutSeconds presumes that a pod is dead, so
                it requires releasePolicy: Presumed'
              rule: '!has(self.terminatingTimeoutSeconds) || !has(self.releasePolicy)
                || self.releasePolicy != ''Confirmed'''
            - message: 'spec.startup cannot be combined with decay, perWorker, slotNames
                or releasePolicy: Confirmed'
              rule: '!has(self.startup) || !has(self.decay) && !has(self.perWorker)
                && !has(self.slotNames) && (!has(self.releasePolicy) || self.releasePolicy
                != ''Confirmed'')'
            - message: spec.startup must not be removed; to count running pods, delete
                the limit and create it again
              rule: '!has(oldSelf.startup) || has(self.startup)'
            - message: spec.pausedWorkers requires spec.perWorker; resume the workers
                before you remove it
              rule: '!has(self.pausedWorkers) || self.pausedWorkers.size() == 0 ||
                has(self.perWorker)'
            - message: 'a weight in spec.namespaceShares requires sharing: Fair, and
                cannot be combined with decay'
              rule: '!has(self.namespaceShares) || (has(self.sharing) && self.sharing
                == ''Fair'' && !has(self.decay)) || self.namespaceShares.all(k, !has(self.namespaceShares[k].weight))'
          status:
            description: Current state of a `ConcurrencyLimit`. Written by the controller.
            nullable: true
            properties:
              adopted:
                default: []
                description: Holders that were found running but exceed the capacity.
                  Nothing is granted while this list is not empty.
                items:
                  description: A record of the slots or lock granted to one holder.
                  properties:
                    attempt:
                      description: Attempt of the request that the lease belongs to.
                        Omitted for the first attempt, 0.
                      format: int64
                      minimum: 0
                      type: integer
                    comesBack:
                      description: 'Share of the limit''s rate that is allotted to
                        the holder: the rate at which the holder''s slots refill.'
                      nullable: true
                      properties:
                        perSeconds:
                          default: 1
                          description: Length of the period in seconds.
                          format: int32
                          maximum: 86400
                          minimum: 1
                          type: integer
                        slots:
                          description: Number of slots refilled per period.
                          format: int32
                          maximum: 1000000
                          minimum: 1
                          type: integer
                      required:
                      - slots
                      type: object
                    grantedAt:
                      description: Time at which the lease was granted.
                      format: date-time
                      type: string
                    kind:
                      description: Kind of the holder. Omitted for pods, to keep a
                        status with up to 1000 leases small.
                      enum:
                      - Pod
                      - Claim
                      - Job
                      type: string
                    lingerSeconds:
                      description: Seconds that the slots remain in use after the
                        claim is deleted without being released, or after a terminating
                        pod is force-deleted. Once the holder is gone, the number
                        of seconds remaining.
                      format: int32
                      maximum: 259200
                      minimum: 0
                      nullable: true
                      type: integer
                    name:
                      description: Name of the holder.
                      maxLength: 253
                      minLength: 1
                      type: string
                    namespace:
                      description: Namespace of the holder. Omitted if it is the namespace
                        of the limit or lock.
                      maxLength: 63
                      nullable: true
                      type: string
                    rate:
                      description: Whether the slots are consumed from a limit with
                        `decay` rather than held. They are moved to `level` after
                        the request is granted.
                      type: boolean
                    slotNames:
                      description: Names of the slots, one for each. Set only for
                        a limit with `slotNames`.
                      items:
                        maxLength: 63
                        type: string
                      maxItems: 256
                      type: array
                      x-kubernetes-list-type: atomic
                    slots:
                      description: Number of slots.
                      format: int32
                      maximum: 64000000
                      minimum: 1
                      type: integer
                    token:
                      description: Fencing token. Higher than the token of every earlier
                        lease for this key.
                      format: int64
                      maximum: 4503599627370496
                      minimum: 0
                      type: integer
                    uid:
                      description: UID of the holder. This identifies the holder;
                        the name is informational.
                      maxLength: 64
                      minLength: 1
                      type: string
                    uses:
                      description: Number of consecutive acquisitions that the client
                        can use this lease for; `token` belongs to the last one. Omitted
                        if 1.
                      format: int32
                      maximum: 1000000
                      minimum: 1
                      type: integer
                  required:
                  - grantedAt
                  - name
                  - slots
                  - token
                  - uid
                  type: object
                maxItems: 1000
                type: array
                x-kubernetes-list-type: atomic
              batch:
                default: ""
                description: ID of the write that produced this status.
                maxLength: 64
                type: string
              conditions:
                default: []
                description: 'Current conditions: `Ready` (true even if all slots
                  are in use), `Saturated`, `OverCommitted`, `Quarantined`, `Unguarded`
                  and `Inactive`.'
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              epoch:
                default: 0
                description: Number of the leadership term in which this status was
                  written. Never decreases.
                format: int64
                maximum: 4503599627370496
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - message: status.epoch must not decrease
                  rule: self >= oldSelf
              fenced:
                default: false
                description: Whether the initial recount of already running pods is
                  complete. Nothing is granted until it is.
                type: boolean
              inUse:
                default: 0
                description: Number of slots in use for a limit, or number of holders
                  for a lock. Includes adopted holders. For a family, the total over
                  its workers.
                format: int32
                minimum: 0
                type: integer
              lastToken:
                default: 0
                description: Highest fencing token issued so far. Never decreases.
                format: int64
                maximum: 4503599627370496
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - message: status.lastToken must not decrease, and the status must
                    not be removed
                  rule: self >= oldSelf
              leader:
                default: ""
                description: Identity of the controller process that was the leader
                  in that term.
                maxLength: 64
                type: string
              leases:
                default: []
                description: Leases of the current holders.
                items:
                  description: A record of the slots or lock granted to one holder.
                  properties:
                    attempt:
                      description: Attempt of the request that the lease belongs to.
                        Omitted for the first attempt, 0.
                      format: int64
                      minimum: 0
                      type: integer
                    comesBack:
                      description: 'Share of the limit''s rate that is allotted to
                        the holder: the rate at which the holder''s slots refill.'
                      nullable: true
                      properties:
                        perSeconds:
                          default: 1
                          description: Length of the period in seconds.
                          format: int32
                          maximum: 86400
                          minimum: 1
                          type: integer
                        slots:
                          description: Number of slots refilled per period.
                          format: int32
                          maximum: 1000000
                          minimum: 1
                          type: integer
                      required:
                      - slots
                      type: object
                    grantedAt:
                      description: Time at which the lease was granted.
                      format: date-time
                      type: string
                    kind:
                      description: Kind of the holder. Omitted for pods, to keep a
                        status with up to 1000 leases small.
                      enum:
                      - Pod
                      - Claim
                      - Job
                      type: string
                    lingerSeconds:
                      description: Seconds that the slots remain in use after the
                        claim is deleted without being released, or after a terminating
                        pod is force-deleted. Once the holder is gone, the number
                        of seconds remaining.
                      format: int32
                      maximum: 259200
                      minimum: 0
                      nullable: true
                      type: integer
                    name:
                      description: Name of the holder.
                      maxLength: 253
                      minLength: 1
                      type: string
                    namespace:
                      description: Namespace of the holder. Omitted if it is the namespace
                        of the limit or lock.
                      maxLength: 63
                      nullable: true
                      type: string
                    rate:
                      description: Whether the slots are consumed from a limit with
                        `decay` rather than held. They are moved to `level` after
                        the request is granted.
                      type: boolean
                    slotNames:
                      description: Names of the slots, one for each. Set only for
                        a limit with `slotNames`.
                      items:
                        maxLength: 63
                        type: string
                      maxItems: 256
                      type: array
                      x-kubernetes-list-type: atomic
                    slots:
                      description: Number of slots.
                      format: int32
                      maximum: 64000000
                      minimum: 1
                      type: integer
                    token:
                      description: Fencing token. Higher than the token of every earlier
                        lease for this key.
                      format: int64
                      maximum: 4503599627370496
                      minimum: 0
                      type: integer
                    uid:
                      description: UID of the holder. This identifies the holder;
                        the name is informational.
                      maxLength: 64
                      minLength: 1
                      type: string
                    uses:
                      description: Number of consecutive acquisitions that the client
                        can use this lease for; `token` belongs to the last one. Omitted
                        if 1.
                      format: int32
                      maximum: 1000000
                      minimum: 1
                      type: integer
                  required:
                  - grantedAt
                  - name
                  - slots
                  - token
                  - uid
                  type: object
                maxItems: 1000
                type: array
                x-kubernetes-list-type: atomic
              level:
                description: Consumed capacity that has not been refilled yet. Set
                  only for a limit with `decay`.
                nullable: true
                properties:
                  units:
                    description: Consumed capacity in fixed-point units, which avoid
                      rounding errors. One slot is `unitsPerSlot` units.
                    format: int64
                    maximum: 4503599627370496
                    minimum: 0
                    type: integer
                  unitsPerSlot:
                    description: Number of units per slot.
                    format: int64
                    maximum: 4503599627370496
                    minimum: 1
                    type: integer
                required:
                - units
                - unitsPerSlot
                type: object
              nextName:
                description: Index in the slot names at which the search for the next
                  free name starts, so that names are granted round-robin. Set only
                  for a limit with `slotNames`.
                format: int32
                maximum: 1000
                minimum: 0
                nullable: true
                type: integer
              observedGeneration:
                description: Generation of the spec that the conditions describe.
                format: int64
                nullable: true
                type: integer
              open:
                default: false
                description: 'Whether pods may have started without being counted
                  because of `mode: Disabled`. Nothing is granted until they are counted.'
                type: boolean
              pausedWorkers:
                description: Entries of `spec.pausedWorkers` that the controller enforces.
                  Absent if there are none.
                nullable: true
                properties:
                  observedGeneration:
                    description: Generation of the spec that `since` describes. If
                      it differs from `status.observedGeneration`, the status was
                      written by an older controller, which does not pause workers.
                    format: int64
                    type: integer
                  since:
                    additionalProperties:
                      description: Time is a wrapper around time.Time which supports
                        correct marshaling to YAML and JSON.  Wrappers are provided
                        for many of the factory methods that the time package offers.
                      format: date-time
                      type: string
                    description: Time at which a controller first observed each pause,
                      by the last segment of the worker's key.
                    maxProperties: 1000
                    type: object
                required:
                - observedGeneration
                - since
                type: object
              previousBatch:
                default: ""
                description: ID of the preceding write.
                maxLength: 64
                type: string
              schema:
                default: 0
                description: Schema version of this status; 0 before the first write.
                  A controller does not modify objects with a newer version than it
                  supports.
                format: int32
                minimum: 0
                type: integer
              selector:
                default: sluice.dev/none,!sluice.dev/none
                description: Label selector that matches no pod. Autoscalers require
                  a selector to scale the number of slots.
                maxLength: 253
                nullable: true
                type: string
              slots:
                description: 'Effective number of slots: the value of `spec.slots`
                  when this status was written.'
                format: int32
                maximum: 1000000
                minimum: 0
                nullable: true
                type: integer
              taken:
                description: Number of slots that were held or not yet refilled when
                  this status was written. Without `decay`, it equals `inUse`. Displayed
                  by `kubectl get`.
                format: int32
                minimum: 0
                nullable: true
                type: integer
              waiting:
                default: 0
                description: Number of waiting requests. Can lag by five seconds,
                  or longer when many limits change. For a family, the total over
                  its workers.
                format: int32
                minimum: 0
                type: integer
              workers:
                description: Workers whose limits exist or are being created.
                items:
                  description: A worker of a family.
                  properties:
                    worker:
                      description: 'Name of the worker: the last segment of its limit''s
                        key.'
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                  - worker
                  type: object
                maxItems: 1000
                type: array
                x-kubernetes-list-type: atomic
            type: object
            x-kubernetes-validations:
            - message: a lease's token must not exceed status.lastToken
              rule: '[self.lastToken].all(last, self.leases.all(l, l.token <= last))'
            - message: a holder's uid must appear only once in leases and adopted
              rule: '(self.leases.map(l, l.uid) + self.adopted.map(l, l.uid)).transformMapEntry(i,
                uid, {uid: i}).size() == self.leases.size() + self.adopted.size()'
            - message: when status.batch changes, status.previousBatch must be its
                previous value
              rule: self.previousBatch == oldSelf.batch || self.batch == oldSelf.batch
                || oldSelf.batch == ''
            - message: status.leases and status.adopted are written by the controller
                only; to free the slots of a holder, use `sluice release`
              rule: self.batch != oldSelf.batch || (self.leases == oldSelf.leases
                && self.adopted == oldSelf.adopted)
            - message: status.leader may change only with a higher status.epoch
              rule: self.leader == oldSelf.leader || self.epoch != oldSelf.epoch
            - message: a slot name must appear only once in leases
              rule: 'self.schema < 3 || self.leases.transformMapEntry(i, l, has(l.slotNames),
                l.slotNames.transformMapEntry(j, n, {n: i})).size() >= 0'
        title: ConcurrencyLimit
        type: object
        x-kubernetes-validations:
        - message: 'the name must be a valid key: segments of a-z and 0-9 separated
            by a single ''-'' or ''.'', joined by ''--'''
          messageExpression: 'self.metadata.name.contains('':'') ? "a name cannot
            contain \":\". For a limit per worker, such as gpu:worker-1, name it gpu
            and set spec.perWorker. For a single limit with that key, write -- in
            place of the colon" : "the name must be a valid key: segments of a-z and
            0-9 separated by a single ''-'' or ''.'', joined by ''--''"'
          rule: self.metadata.name.matches('^[a-z0-9]+([-.][a-z0-9]+)*(--[a-z0-9]+([-.][a-z0-9]+)*)*$')
        - message: spec.allowedNamespaces.selector is required when spec.allowedNamespaces.from
            is Selector
          rule: self.spec.allowedNamespaces.from != 'Selector' || has(self.spec.allowedNamespaces.selector)
        - message: leases and adopted holders must not exceed spec.slots; no slots
            can be granted while they do
          rule: '!has(self.status) || self.status.leases.size() == 0 || self.status.leases.map(l,
            l.slots).sum() + self.status.adopted.map(l, l.slots).sum() <= self.spec.slots
            || (has(oldSelf.status) && self.status.lastToken == oldSelf.status.lastToken
            && self.status.leases.map(l, l.slots).sum() <= oldSelf.status.leases.map(l,
            l.slots).sum())'
        - message: status.lastToken must not decrease, and the status must not be
            removed
          rule: '!has(oldSelf.status) || has(self.status)'
        - message: with spec.slotNames, the name must have at most 52 characters before
            its first '--', because they become part of the annotation sluice.dev/slot-names.SEGMENT
          rule: '!has(self.spec.slotNames) || self.metadata.name.matches(''^.{1,52}(--|$)'')'
        - message: a limit with spec.slotNames requires status.schema 3 or later;
            upgrade the Sluice controller
          rule: '!has(self.spec.slotNames) || !has(self.status) || self.status.schema
            >= 3 || self.status.batch == (has(oldSelf.status) ? oldSelf.status.batch
            : '''')'
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.slots
        statusReplicasPath: .status.slots
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/name: sluice
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/version: 0.1.0
  name: locks.sluice.dev
spec:
  group: sluice.dev
  names:
    categories:
    - sluice
    kind: Lock
    plural: locks
    shortNames:
    - slock
    singular: lock
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.inUse
      name: In-Use
      type: integer
    - jsonPath: .status.waiting
      name: Waiting
      type: integer
    - jsonPath: .spec.mode
      name: Mode
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Lock is a lock that one pod holds exclusively or several pods
          share. Annotations refer to the lock `tag--etl` as `tag:etl`.
        properties:
          spec:
            default: {}
            description: Desired configuration of a `Lock`.
            properties:
              allowedNamespaces:
                default:
                  from: Same
                description: Namespaces whose pods can use this lock. Defaults to
                  the lock's namespace only.
                properties:
                  from:
                    default: Same
                    description: How namespaces are selected. `Same` (default) allows
                      only the object's namespace. `All` allows every namespace. `Selector`
                      allows the object's namespace and those whose labels match `selector`.
                    enum:
                    - Same
                    - All
                    - Selector
                    type: string
                  selector:
                    description: 'Label selector for the allowed namespaces. Required
                      with `from: Selector` and denied otherwise. An empty selector
                      matches every namespace.'
                    properties:
                      matchExpressions:
                        description: matchExpressions is a list of label selector
                          requirements. The requirements are ANDed.
                        items:
                          description: A label selector requirement is a selector
                            that contains values, a key, and an operator that relates
                            the key and values.
                          properties:
                            key:
                              description: key is the label key that the selector
                                applies to.
                              type: string
                            operator:
                              description: operator represents a key's relationship
                                to a set of values. Valid operators are In, NotIn,
                                Exists and DoesNotExist.
                              type: string
                            values:
                              description: values is an array of string values. If
                                the operator is In or NotIn, the values array must
                                be non-empty. If the operator is Exists or DoesNotExist,
                                the values array must be empty. This array is replaced
                                during a strategic merge patch.
                              items:
                                type: string
                              type: array
                          required:
                          - key
                          - operator
                          type: object
                        type: array
                      matchLabels:
                        additionalProperties:
                          type: string
                        description: matchLabels is a map of {key,value} pairs. A
                          single {key,value} in the matchLabels map is equivalent
                          to an element of matchExpressions, whose key field is "key",
                          the operator is "In", and the values array contains only
                          "value". The requirements are ANDed.
                        type: object
                    type: object
                type: object
              idleSeconds:
                description: Seconds without holders or waiting requests after which
                  the controller deletes the lock. Intended for locks that clients
                  create on demand. By default, a lock is never deleted.
                format: int32
                maximum: 86400
                minimum: 1
                nullable: true
                type: integer
              leaseDurationSeconds:
                description: Maximum and default number of seconds that a claim's
                  grant lasts without a renewal. A dead client blocks others for that
                  long, unless it requested a shorter lease. If unset, a claim gets
                  60 and can request up to 3600.
                format: int32
                maximum: 86400
                minimum: 15
                nullable: true
                type: integer
              lockDelaySeconds:
                default: 0
                description: Seconds that the lock remains held after a claim's lease
                  expires, so that the holder's in-flight requests can complete.
                format: int32
                maximum: 86400
                minimum: 0
                type: integer
              mode:
                default: Active
                description: Operating mode. `Active` (default) grants the lock when
                  it is available. `Paused` stops new grants; holders keep the lock.
                  `Disabled` lets every pod start and does not count holders.
                enum:
                - Active
                - Paused
                - Disabled
                type: string
              order:
                default: Backfill
                description: Queueing policy among waiting pods of equal priority.
                  With `Backfill` (default), a pod can overtake a blocked pod. With
                  `Strict`, no pod overtakes another. In both cases, shared requests
                  wait behind an earlier exclusive request.
                enum:
                - Strict
                - Backfill
                type: string
              pauseReason:
                description: Reason for the pause, which is displayed to the users
                  who wait for this lock. Ignored unless `mode` is `Paused`.
                maxLength: 200
                type: string
              releasePolicy:
                default: Presumed
                description: Policy for a pod that is gone, although its termination
                  is unconfirmed, as after a force deletion. `Presumed` (default)
                  releases the lock after `settleSeconds`. `Confirmed` retains it
                  until termination is confirmed or an administrator releases it.
                  A pod on a lost node is not gone yet, and retains the lock; see
                  `terminatingTimeoutSeconds`.
                enum:
                - Presumed
                - Confirmed
                type: string
              settleSeconds:
                default: 10
                description: 'Seconds to wait before releasing the lock of a pod that
                  is gone, if its termination is unconfirmed. If the pod was already
                  terminating, they start when its grace period ends, or after one
                  hour. Applies only to `releasePolicy: Presumed`.'
                format: int32
                maximum: 86400
                minimum: 0
                type: integer
              terminatingTimeoutSeconds:
                description: 'Seconds after its grace period at which a pod that is
                  still terminating, as on a lost node, is presumed dead and released.
                  The pod may still be running. If unset, it holds until it terminates
                  or its Node is deleted. Does not apply to whole Jobs, and is not
                  allowed with `releasePolicy: Confirmed`.'
                format: int32
                maximum: 86400
                minimum: 0
                type: integer
            type: object
            x-kubernetes-validations:
            - message: 'terminatingTimeoutSeconds presumes that a pod is dead, so
                it requires releasePolicy: Presumed'
              rule: '!has(self.terminatingTimeoutSeconds) || !has(self.releasePolicy)
                || self.releasePolicy != ''Confirmed'''
          status:
            description: Current state of a limit or lock. Written by the controller.
            nullable: true
            properties:
              adopted:
                default: []
                description: Holders that were found running but exceed the capacity.
                  Nothing is granted while this list is not empty.
                items:
                  description: A record of the slots or lock granted to one holder.
                  properties:
                    attempt:
                      description: Attempt of the request that the lease belongs to.
                        Omitted for the first attempt, 0.
                      format: int64
                      minimum: 0
                      type: integer
                    grantedAt:
                      description: Time at which the lease was granted.
                      format: date-time
                      type: string
                    kind:
                      description: Kind of the holder. Omitted for pods, to keep a
                        status with up to 1000 leases small.
                      enum:
                      - Pod
                      - Claim
                      - Job
                      type: string
                    lingerSeconds:
                      description: Seconds that the slots remain in use after the
                        claim is deleted without being released, or after a terminating
                        pod is force-deleted. Once the holder is gone, the number
                        of seconds remaining.
                      format: int32
                      maximum: 259200
                      minimum: 0
                      nullable: true
                      type: integer
                    mode:
                      description: Lock mode. `Exclusive` allows no other holders.
                        `Shared` allows other shared holders.
                      enum:
                      - Shared
                      - Exclusive
                      type: string
                    name:
                      description: Name of the holder.
                      maxLength: 253
                      minLength: 1
                      type: string
                    namespace:
                      description: Namespace of the holder. Omitted if it is the namespace
                        of the limit or lock.
                      maxLength: 63
                      nullable: true
                      type: string
                    token:
                      description: Fencing token. Higher than the token of every earlier
                        lease for this key.
                      format: int64
                      maximum: 4503599627370496
                      minimum: 0
                      type: integer
                    uid:
                      description: UID of the holder. This identifies the holder;
                        the name is informational.
                      maxLength: 64
                      minLength: 1
                      type: string
                    uses:
                      description: Number of consecutive acquisitions that the client
                        can use this lease for; `token` belongs to the last one. Omitted
                        if 1.
                      format: int32
                      maximum: 1000000
                      minimum: 1
                      type: integer
                  required:
                  - grantedAt
                  - mode
                  - name
                  - token
                  - uid
                  type: object
                maxItems: 1000
                type: array
                x-kubernetes-list-type: atomic
              batch:
                default: ""
                description: ID of the write that produced this status.
                maxLength: 64
                type: string
              conditions:
                default: []
                description: 'Current conditions: `Ready` (true even if all slots
                  are in use), `Saturated`, `OverCommitted`, `Quarantined`, `Unguarded`
                  and `Inactive`.'
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              epoch:
                default: 0
                description: Number of the leadership term in which this status was
                  written. Never decreases.
                format: int64
                maximum: 4503599627370496
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - message: status.epoch must not decrease
                  rule: self >= oldSelf
              fenced:
                default: false
                description: Whether the initial recount of already running pods is
                  complete. Nothing is granted until it is.
                type: boolean
              inUse:
                default: 0
                description: Number of slots in use for a limit, or number of holders
                  for a lock. Includes adopted holders. For a family, the total over
                  its workers.
                format: int32
                minimum: 0
                type: integer
              lastToken:
                default: 0
                description: Highest fencing token issued so far. Never decreases.
                format: int64
                maximum: 4503599627370496
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - message: status.lastToken must not decrease, and the status must
                    not be removed
                  rule: self >= oldSelf
              leader:
                default: ""
                description: Identity of the controller process that was the leader
                  in that term.
                maxLength: 64
                type: string
              leases:
                default: []
                description: Leases of the current holders.
                items:
                  description: A record of the slots or lock granted to one holder.
                  properties:
                    attempt:
                      description: Attempt of the request that the lease belongs to.
                        Omitted for the first attempt, 0.
                      format: int64
                      minimum: 0
                      type: integer
                    grantedAt:
                      description: Time at which the lease was granted.
                      format: date-time
                      type: string
                    kind:
                      description: Kind of the holder. Omitted for pods, to keep a
                        status with up to 1000 leases small.
                      enum:
                      - Pod
                      - Claim
                      - Job
                      type: string
                    lingerSeconds:
                      description: Seconds that the slots remain in use after the
                        claim is deleted without being released, or after a terminating
                        pod is force-deleted. Once the holder is gone, the number
                        of seconds remaining.
                      format: int32
                      maximum: 259200
                      minimum: 0
                      nullable: true
                      type: integer
                    mode:
                      description: Lock mode. `Exclusive` allows no other holders.
                        `Shared` allows other shared holders.
                      enum:
                      - Shared
                      - Exclusive
                      type: string
                    name:
                      description: Name of the holder.
                      maxLength: 253
                      minLength: 1
                      type: string
                    namespace:
                      description: Namespace of the holder. Omitted if it is the namespace
                        of the limit or lock.
                      maxLength: 63
                      nullable: true
                      type: string
                    token:
                      description: Fencing token. Higher than the token of every earlier
                        lease for this key.
                      format: int64
                      maximum: 4503599627370496
                      minimum: 0
                      type: integer
                    uid:
                      description: UID of the holder. This identifies the holder;
                        the name is informational.
                      maxLength: 64
                      minLength: 1
                      type: string
                    uses:
                      description: Number of consecutive acquisitions that the client
                        can use this lease for; `token` belongs to the last one. Omitted
                        if 1.
                      format: int32
                      maximum: 1000000
                      minimum: 1
                      type: integer
                  required:
                  - grantedAt
                  - mode
                  - name
                  - token
                  - uid
                  type: object
                maxItems: 1000
                type: array
                x-kubernetes-list-type: atomic
              observedGeneration:
                description: Generation of the spec that the conditions describe.
                format: int64
                nullable: true
                type: integer
              open:
                default: false
                description: 'Whether pods may have started without being counted
                  because of `mode: Disabled`. Nothing is granted until they are counted.'
                type: boolean
              previousBatch:
                default: ""
                description: ID of the preceding write.
                maxLength: 64
                type: string
              schema:
                default: 0
                description: Schema version of this status; 0 before the first write.
                  A controller does not modify objects with a newer version than it
                  supports.
                format: int32
                minimum: 0
                type: integer
              waiting:
                default: 0
                description: Number of waiting requests. Can lag by five seconds,
                  or longer when many limits change. For a family, the total over
                  its workers.
                format: int32
                minimum: 0
                type: integer
            type: object
            x-kubernetes-validations:
            - message: a lease's token must not exceed status.lastToken
              rule: '[self.lastToken].all(last, self.leases.all(l, l.token <= last))'
            - message: a holder's uid must appear only once in leases and adopted
              rule: '(self.leases.map(l, l.uid) + self.adopted.map(l, l.uid)).transformMapEntry(i,
                uid, {uid: i}).size() == self.leases.size() + self.adopted.size()'
            - message: when status.batch changes, status.previousBatch must be its
                previous value
              rule: self.previousBatch == oldSelf.batch || self.batch == oldSelf.batch
                || oldSelf.batch == ''
            - message: status.leases and status.adopted are written by the controller
                only; to free the slots of a holder, use `sluice release`
              rule: self.batch != oldSelf.batch || (self.leases == oldSelf.leases
                && self.adopted == oldSelf.adopted)
            - message: status.leader may change only with a higher status.epoch
              rule: self.leader == oldSelf.leader || self.epoch != oldSelf.epoch
        title: Lock
        type: object
        x-kubernetes-validations:
        - message: 'the name must be a valid key: segments of a-z and 0-9 separated
            by a single ''-'' or ''.'', joined by ''--''; the last segment must not
            be shared or exclusive'
          rule: self.metadata.name.matches('^[a-z0-9]+([-.][a-z0-9]+)*(--[a-z0-9]+([-.][a-z0-9]+)*)*$')
            && !self.metadata.name.matches('(^|--)(shared|exclusive)$')
        - message: spec.allowedNamespaces.selector is required when spec.allowedNamespaces.from
            is Selector
          rule: self.spec.allowedNamespaces.from != 'Selector' || has(self.spec.allowedNamespaces.selector)
        - message: an exclusive holder must be the only holder, including adopted
            holders; the lock cannot be granted until it is
          rule: '!has(self.status) || self.status.leases.size() == 0 || self.status.leases.size()
            + self.status.adopted.size() == 1 || (self.status.leases.all(l, l.mode
            == ''Shared'') && self.status.adopted.all(l, l.mode == ''Shared'')) ||
            (has(oldSelf.status) && self.status.lastToken == oldSelf.status.lastToken
            && self.status.leases.size() <= oldSelf.status.leases.size() && self.status.leases.filter(l,
            l.mode == ''Exclusive'').size() <= oldSelf.status.leases.filter(l, l.mode
            == ''Exclusive'').size())'
        - message: status.lastToken must not decrease, and the status must not be
            removed
          rule: '!has(oldSelf.status) || has(self.status)'
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/name: sluice
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/version: 0.1.0
  name: slotclaims.sluice.dev
spec:
  group: sluice.dev
  names:
    categories:
    - sluice
    kind: SlotClaim
    plural: slotclaims
    shortNames:
    - sclaim
    singular: slotclaim
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.reason
      name: Reason
      type: string
    - jsonPath: .spec.slots[0].limit
      name: Limit
      type: string
    - jsonPath: .spec.locks[0].lock
      name: Lock
      type: string
    - jsonPath: .spec.holder
      name: Holder
      type: string
    - jsonPath: .spec.user
      name: User
      priority: 1
      type: string
    - jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .spec.renew.until
      name: Until
      type: string
    - jsonPath: .status.grants[*].slotNames
      name: Names
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: SlotClaim is a client's request for slots and locks. The client
          renews it while working, and sets spec.release when it is done.
        properties:
          spec:
            description: The request of a `SlotClaim`. Immutable, except for `session`,
              `user`, `copies`, `renew` and `release`.
            properties:
              copies:
                description: 'Number of acquisitions that can use the grant concurrently,
                  each with all of `slots`. Defaults to 1. The claim waits for the
                  slots of one acquisition, and gets more only if they are free at
                  that time (`status.copies`). While the claim is granted, the client
                  can lower this number to release slots. Requires `reusable`; not
                  allowed with locks or `kind: RateLimit`.'
                format: int32
                maximum: 10000
                minimum: 1
                nullable: true
                type: integer
              holder:
                default: ""
                description: Human-readable description of the holder, such as a host,
                  a run or a purpose.
                maxLength: 256
                type: string
              ifMissing:
                default: Deny
                description: 'Action if a limit or lock does not exist or is too small
                  when the claim is created: `Deny` (default), `Wait`, or `Ignore`
                  (continue without those that do not exist).'
                enum:
                - Wait
                - Deny
                - Ignore
                type: string
              kind:
                default: Concurrency
                description: Type of the request. With `Concurrency` (default), slots
                  are held until they are released or lost. With `RateLimit`, slots
                  are consumed from limits with `decay` and refill over time. `BackOff`
                  suspends such limits for as long as the claim is granted.
                enum:
                - Concurrency
                - RateLimit
                - BackOff
                type: string
              leaseDurationSeconds:
                description: Seconds that a grant lasts without a renewal, up to the
                  maximum that its limits and locks allow. Defaults to their shortest
                  `leaseDurationSeconds`, or 60 if none is set.
                format: int32
                maximum: 86400
                minimum: 15
                nullable: true
                type: integer
              locks:
                default: []
                description: Locks to acquire.
                items:
                  description: A request for one lock.
                  properties:
                    lock:
                      description: Key of the lock, such as `deploy` or `team/schema`.
                      maxLength: 317
                      minLength: 1
                      type: string
                    mode:
                      default: Exclusive
                      description: Lock mode. `Exclusive` (default) allows no other
                        holders. `Shared` allows other shared holders.
                      enum:
                      - Shared
                      - Exclusive
                      type: string
                  required:
                  - lock
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              maxHoldSeconds:
                description: Seconds after the grant at which the claim is revoked,
                  even if it is renewed.
                format: int32
                maximum: 31536000
                minimum: 1
                nullable: true
                type: integer
              onlyLatest:
                description: Group name, such as `deploy-shop`. Among the claims and
                  pods in this namespace with the same name, only the newest keeps
                  waiting. Older waiting claims are `Denied` with reason `Superseded`.
                maxLength: 63
                nullable: true
                pattern: ^[a-z0-9]+([-.][a-z0-9]+)*$
                type: string
              podRef:
                description: Pod that the holder runs in. If set, the claim lasts
                  as long as that pod and needs no renewals.
                properties:
                  name:
                    description: Name of the pod.
                    maxLength: 253
                    minLength: 1
                    type: string
                  uid:
                    description: UID of the pod.
                    maxLength: 64
                    minLength: 1
                    type: string
                required:
                - name
                - uid
                type: object
              priority:
                description: Queue priority; higher values go first. As for pods,
                  values above 0 are capped at the maximum that an administrator allows.
                format: int32
                maximum: 1000000000
                minimum: -1000000000
                nullable: true
                type: integer
              release:
                default: false
                description: Set to true to release the slots. This cannot be undone.
                type: boolean
              renew:
                default:
                  seq: 0
                description: Most recent renewal.
                properties:
                  seq:
                    default: 0
                    description: Sequence number of the renewal. Never decreases,
                      and increases by at most 1000 per update.
                    format: int64
                    maximum: 4503599627370496
                    minimum: 0
                    type: integer
                  time:
                    description: Time at which the renewal was sent according to the
                      holder's clock, such as `2026-01-31T09:30:00Z`. Informational
                      only.
                    maxLength: 35
                    nullable: true
                    pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]{1,9})?(Z|[+-][0-9]{2}:[0-9]{2})$
                    type: string
                  until:
                    description: 'Time on the API server''s clock at which the holder
                      gives up its slots, such as `2026-01-31T18:00:00Z`. It only
                      shortens the lease. If it is set, limits without `leaseDurationSeconds`
                      allow a lease of 24 hours instead of 1 hour. Ignored with `podRef`,
                      `reusable` and `kind: RateLimit`.'
                    maxLength: 35
                    nullable: true
                    pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]{1,9})?(Z|[+-][0-9]{2}:[0-9]{2})$
                    type: string
                type: object
              reusable:
                description: 'Whether the client can reuse the grant for consecutive
                  acquisitions. The client releases the slots when it no longer needs
                  them, or when the controller recalls them (`status.allowedCopies`).
                  With `kind: RateLimit` and a single limit, the claim is allotted
                  a share of the rate (`status.comesBack`).'
                type: boolean
              session:
                default: ""
                description: Random ID of the holder's process and attempt. A process
                  takes over the claim by writing its own ID, and the previous holder
                  then loses it.
                maxLength: 63
                type: string
              slots:
                default: []
                description: Limits to acquire, with the number of slots of each.
                  Entries for the same limit are summed.
                items:
                  description: A request for slots of one limit.
                  properties:
                    limit:
                      description: Key of the limit, such as `gpu`, `gpu:worker-1`
                        or `licences/matlab`.
                      maxLength: 317
                      minLength: 1
                      type: string
                    minSlots:
                      description: Fewest slots that a `RateLimit` claim accepts.
                        If the limit can never have all of `slots` free beside its
                        current holders, the claim takes as many as it can have, but
                        at least this number. `status.grants` reports the amount.
                        Not allowed with `reusable`.
                      format: int32
                      maximum: 1000000
                      minimum: 1
                      type: integer
                    slots:
                      default: 1
                      description: Number of slots.
                      format: int32
                      maximum: 1000000
                      minimum: 1
                      type: integer
                    worker:
                      description: 'Worker of a family: any label value. `limit: gpu,
                        worker: worker-1` is equivalent to `gpu:worker-1`.'
                      maxLength: 253
                      minLength: 1
                      nullable: true
                      type: string
                  required:
                  - limit
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              takeover:
                description: Whether another process can take over the claim by name.
                  The grant then includes several fencing tokens (`status.uses`),
                  so that each holder has a higher token than the previous one.
                type: boolean
              timeoutSeconds:
                description: Maximum number of seconds to wait before the claim becomes
                  `TimedOut`. With 0, the claim times out unless it can be granted
                  immediately.
                format: int32
                maximum: 31536000
                minimum: 0
                nullable: true
                type: integer
              user:
                default: ""
                description: User that created the claim, verified by an admission
                  policy. Only this user can change or delete the claim, or transfer
                  it by setting this field to another user.
                maxLength: 512
                type: string
            type: object
          status:
            default: {}
            description: Current state of a `SlotClaim`. Written by the controller.
            properties:
              ahead:
                description: 'Number of requests ahead of this claim in the queue
                  when `message` was written. Informational: it is not updated as
                  the queue advances, and counting stops at 1000. Absent if the claim
                  is not queued.'
                format: int32
                minimum: 0
                type: integer
              allowedCopies:
                description: Number of copies that the client can retain. Set when
                  another request is waiting for the slots, or when a limit has changed.
                  After its current acquisitions finish, the client lowers `spec.copies`
                  to this number, or releases the claim if it is 0. For a share of
                  a rate, 1 asks the client to release it unless it uses it. Set only
                  for a claim with `spec.reusable`.
                format: int32
                maximum: 10000
                minimum: 0
                nullable: true
                type: integer
              attempt:
                default: 0
                description: Attempt number. Raising it invalidates all earlier grants
                  to the claim. 2^32 means that the request was abandoned.
                format: int64
                maximum: 4294967296
                minimum: 0
                type: integer
              comesBack:
                description: Rate at which the granted slots refill for the client.
                  All of them are available initially. Set only for a `RateLimit`
                  claim with `spec.reusable`.
                nullable: true
                properties:
                  perSeconds:
                    default: 1
                    description: Length of the period in seconds.
                    format: int32
                    maximum: 86400
                    minimum: 1
                    type: integer
                  slots:
                    description: Number of slots refilled per period.
                    format: int32
                    maximum: 1000000
                    minimum: 1
                    type: integer
                required:
                - slots
                type: object
              copies:
                description: Number of acquisitions that can use the grant concurrently,
                  fixed at grant time. Omitted if 1.
                format: int32
                maximum: 10000
                minimum: 1
                nullable: true
                type: integer
              expiresAt:
                description: Time at which the grant would expire if it were never
                  renewed. Informational only.
                format: date-time
                nullable: true
                type: string
              grantedAt:
                description: Time at which the claim was granted. Informational only.
                format: date-time
                nullable: true
                type: string
              grants:
                default: []
                description: Limits and locks granted to each acquisition. Entries
                  for the same limit are merged.
                items:
                  description: A limit or lock granted to a claim.
                  properties:
                    key:
                      description: Key of the object.
                      maxLength: 253
                      type: string
                    kind:
                      description: Kind of the object.
                      enum:
                      - ConcurrencyLimit
                      - Lock
                      type: string
                    mode:
                      description: The mode in which a lock is held.
                      enum:
                      - Shared
                      - Exclusive
                      nullable: true
                      type: string
                    namespace:
                      description: Namespace of the object.
                      maxLength: 63
                      type: string
                    rate:
                      description: Whether the slots were consumed from a limit with
                        `decay`. They are not held, and refill over time.
                      type: boolean
                    slotNames:
                      description: Names of the slots, one for each. Set only for
                        a limit with `slotNames`.
                      items:
                        maxLength: 63
                        type: string
                      maxItems: 256
                      type: array
                      x-kubernetes-list-type: atomic
                    slots:
                      description: Number of slots. Set only for a limit.
                      format: int32
                      maximum: 64000000
                      minimum: 1
                      nullable: true
                      type: integer
                    token:
                      description: Fencing token, or 0 if the limit was disabled and
                        did not count the claim. For a reusable grant, this is the
                        token of the last use.
                      format: int64
                      maximum: 4503599627370496
                      minimum: 0
                      type: integer
                    uid:
                      description: UID of the object.
                      maxLength: 64
                      type: string
                    via:
                      description: 'How the claim reached the limit: `key` for a worker
                        of a family, or `plain`. The controller uses it to count the
                        claim if the family becomes a plain limit. Set only if the
                        key has several segments.'
                      maxLength: 32
                      type: string
                  required:
                  - key
                  - kind
                  - namespace
                  - token
                  - uid
                  type: object
                maxItems: 128
                type: array
                x-kubernetes-list-type: atomic
              leaseDurationSeconds:
                description: Seconds that the grant lasts without a renewal, fixed
                  at grant time.
                format: int32
                maximum: 86400
                minimum: 15
                nullable: true
                type: integer
              limit:
                description: Limit or lock that `reason` refers to, such as the one
                  that blocked a `Pending` claim when `message` was written. Absent
                  if the reason refers to none.
                nullable: true
                properties:
                  key:
                    description: Key of the object.
                    maxLength: 253
                    type: string
                  kind:
                    description: Kind of the object.
                    enum:
                    - ConcurrencyLimit
                    - Lock
                    type: string
                  namespace:
                    description: Namespace of the object.
                    maxLength: 63
                    type: string
                  otherKindExists:
                    description: Whether the key of a missing limit belongs to a lock,
                      or that of a missing lock to a limit. Set only with reason `LimitNotFound`,
                      unless `message` suggests a different key.
                    nullable: true
                    type: boolean
                required:
                - key
                - kind
                - namespace
                type: object
              lockDelaySeconds:
                description: Seconds that the slots remain in use after the lease
                  expires, fixed at grant time.
                format: int32
                maximum: 86400
                minimum: 0
                nullable: true
                type: integer
              message:
                description: Human-readable explanation of the reason.
                maxLength: 1024
                type: string
              phase:
                default: Pending
                description: 'Phase of the claim: `Pending` while it is waiting and
                  `Granted` while it holds its slots. `Denied`, `TimedOut`, `Revoked`
                  and `Released` are final. The slots of a `Revoked` claim can remain
                  in use for some time, because its holder may not have noticed yet.'
                enum:
                - Pending
                - Granted
                - Denied
                - TimedOut
                - Revoked
                - Released
                type: string
              reason:
                description: Machine-readable CamelCase reason for the phase.
                maxLength: 64
                type: string
              uses:
                description: 'Number of consecutive acquisitions that can use the
                  grant. Each has a separate fencing token: `grants` contains the
                  tokens of the last, and those of the first are lower by `uses` -
                  1. Omitted if 1.'
                format: int32
                maximum: 1000000
                minimum: 1
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: SlotClaim
        type: object
        x-kubernetes-validations:
        - message: a claim is immutable except for spec.session, spec.renew, spec.release,
            replacing spec.user, and lowering spec.copies while it is granted; create
            a new claim instead
          rule: self.spec.slots == oldSelf.spec.slots && self.spec.locks == oldSelf.spec.locks
            && self.spec.kind == oldSelf.spec.kind && self.spec.ifMissing == oldSelf.spec.ifMissing
            && self.spec.holder == oldSelf.spec.holder && (self.spec.user != '' ||
            oldSelf.spec.user == '') && self.spec.?reusable == oldSelf.spec.?reusable
            && self.spec.?takeover == oldSelf.spec.?takeover && (self.spec.?copies
            == oldSelf.spec.?copies || (has(self.spec.copies) && self.spec.copies
            < oldSelf.spec.?copies.orValue(0) && has(oldSelf.status) && oldSelf.status.phase
            == 'Granted')) && self.spec.?priority == oldSelf.spec.?priority && has(self.spec.podRef)
            == has(oldSelf.spec.podRef) && (!has(self.spec.podRef) || self.spec.podRef
            == oldSelf.spec.podRef) && self.spec.?timeoutSeconds == oldSelf.spec.?timeoutSeconds
            && has(self.spec.onlyLatest) == has(oldSelf.spec.onlyLatest) && (!has(self.spec.onlyLatest)
            || self.spec.onlyLatest == oldSelf.spec.onlyLatest) && self.spec.?leaseDurationSeconds
            == oldSelf.spec.?leaseDurationSeconds && self.spec.?maxHoldSeconds ==
            oldSelf.spec.?maxHoldSeconds
        - message: a claim must specify at least one limit in spec.slots or one lock
            in spec.locks
          rule: self.spec.slots.size() + self.spec.locks.size() > 0
        - message: a claim of kind RateLimit must not specify locks
          rule: self.spec.kind != 'RateLimit' || self.spec.locks.size() == 0
        - message: spec.copies requires spec.reusable, kind Concurrency and no locks
          rule: '!has(self.spec.copies) || (self.spec.?reusable.orValue(false) &&
            self.spec.kind == ''Concurrency'' && self.spec.locks.size() == 0)'
        - message: minSlots must not exceed slots, and requires kind RateLimit without
            spec.reusable
          rule: self.spec.slots.all(s, !has(s.minSlots) || (s.minSlots <= s.slots
            && self.spec.kind == 'RateLimit' && !self.spec.?reusable.orValue(false)))
        - message: a claim of kind BackOff must not specify locks, spec.reusable,
            spec.podRef or spec.renew.until
          rule: self.spec.kind != 'BackOff' || (self.spec.locks.size() == 0 && !self.spec.?reusable.orValue(false)
            && !has(self.spec.podRef) && !has(self.spec.renew.until))
        - message: a change to spec.renew must increase spec.renew.seq by 1 to 1000;
            spec.session may change only with such a renewal and not with a release;
            both are immutable once the claim is released or in a final phase
          rule: (self.spec.renew == oldSelf.spec.renew && self.spec.session == oldSelf.spec.session)
            || (self.spec.renew.seq > oldSelf.spec.renew.seq && self.spec.renew.seq
            <= oldSelf.spec.renew.seq + 1000 && !oldSelf.spec.release && (!self.spec.release
            || self.spec.session == oldSelf.spec.session) && (!has(oldSelf.status)
            || oldSelf.status.phase in ['Pending', 'Granted']))
        - message: spec.release must not be changed back to false
          rule: '!oldSelf.spec.release || self.spec.release'
        - message: the status of a Denied, TimedOut, Revoked or Released claim is
            immutable; a Granted claim keeps its grants, and can only become Revoked
            or Released or have its allowedCopies lowered
          rule: '!has(oldSelf.status) || (has(self.status) && (self.status == oldSelf.status
            || oldSelf.status.phase == ''Pending'' || (oldSelf.status.phase == ''Granted''
            && (self.status.phase in [''Revoked'', ''Released''] || (self.status.phase
            == ''Granted'' && has(self.status.allowedCopies) && self.status.attempt
            == oldSelf.status.attempt && (!has(oldSelf.status.allowedCopies) || self.status.allowedCopies
            <= oldSelf.status.allowedCopies))) && self.status.grants == oldSelf.status.grants
            && self.status.?uses == oldSelf.status.?uses && self.status.?copies ==
            oldSelf.status.?copies && self.status.?comesBack.?slots == oldSelf.status.?comesBack.?slots
            && self.status.?leaseDurationSeconds == oldSelf.status.?leaseDurationSeconds
            && self.status.?lockDelaySeconds == oldSelf.status.?lockDelaySeconds)))'
        - message: status.attempt must not decrease, and the status must not be removed
          rule: '!has(oldSelf.status) || (has(self.status) && self.status.attempt
            >= oldSelf.status.attempt)'
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: sluice
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
rules:
- apiGroups: [sluice.dev]
  resources: [concurrencylimits]
  # Manages the worker limits of families. The "limit-cage" policy denies writes to other limits.
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [sluice.dev]
  resources: [locks]
  # Deletes locks after their idleSeconds. The "limit-cage" policy denies deleting other locks.
  verbs: [get, list, watch, delete]
- apiGroups: [sluice.dev]
  resources: [concurrencylimits/status, locks/status]
  # patch is the fallback when updates keep conflicting with another writer.
  verbs: [update, patch]
- apiGroups: [sluice.dev]
  resources: [slotclaims]
  # Deletes finished claims after their retention period. The "claim-cage" policy denies deleting other claims.
  verbs: [get, list, watch, delete]
- apiGroups: [sluice.dev]
  resources: [slotclaims/status]
  verbs: [patch]
- apiGroups: [""]
  resources: [pods]
  # The "guard" policy restricts patches to Sluice's gate, annotations, label and finalizer.
  verbs: [get, list, watch, patch]
- apiGroups: [""]
  resources: [pods/status]
  # Fails pods that time out with on-timeout: Fail.
  verbs: [patch]
- apiGroups: [batch]
  resources: [jobs]
  # Resumes Jobs that request slots as a whole once they are granted. The "job-cage" policy denies unrelated changes.
  verbs: [get, list, watch, patch]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
- apiGroups: [""]
  resources: [namespaces]
  # Namespace labels, for limits with allowedNamespaces.from: Selector.
  verbs: [list, watch]
- apiGroups: [""]
  resources: [nodes]
  # Confirms pod termination for limits with releasePolicy: Confirmed.
  verbs: [get]
- apiGroups: [scheduling.k8s.io]
  resources: [priorityclasses]
  # A Job only names its PriorityClass, whereas a pod has the resolved priority.
  verbs: [list]
- apiGroups: [admissionregistration.k8s.io]
  # Checks that this release's policies are installed; if not, limits report the Unguarded condition. One list per kind
  # replaces one get per policy.
  resources:
  - validatingadmissionpolicies
  - validatingadmissionpolicybindings
  - mutatingadmissionpolicies
  - mutatingadmissionpolicybindings
  verbs: [list, watch]
# Authenticates and authorises scrapers. Neither review is stored.
- apiGroups: [authentication.k8s.io]
  resources: [tokenreviews]
  verbs: [create]
- apiGroups: [authorization.k8s.io]
  resources: [subjectaccessreviews]
  verbs: [create]
---
# For scrapers. It needs a ClusterRoleBinding; a RoleBinding has no effect.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: sluice-metrics-reader
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
rules:
- nonResourceURLs: [/metrics]
  verbs: [get]
---
# Roles for users. None of them includes */status: only the controller writes it.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: sluice-viewer
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    # edit and admin include view.
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- apiGroups: [sluice.dev]
  resources: [concurrencylimits, locks, slotclaims]
  verbs: [get, list, watch]
---
# For applications that acquire slots directly: bind it to their ServiceAccount in the namespace of their claims. The
# "claim-guard" policy restricts users to changing their own claims. Read access to limits and locks is optional; without
# it, messages do not name the holders.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: sluice-claimer
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    # A user can bind only a role whose permissions they have. edit is omitted, because a claim can suspend a shared rate
    # limit for every tenant.
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- apiGroups: [sluice.dev]
  resources: [slotclaims]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [sluice.dev]
  resources: [concurrencylimits]
  verbs: [get, list]
# A lock manager watches a lock while a caller waits for its release.
- apiGroups: [sluice.dev]
  resources: [locks]
  verbs: [get, list, watch]
---
# A limit governs a shared resource, so users with `edit` can use it, but only users with `admin` can change it.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: sluice-admin
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- apiGroups: [sluice.dev]
  resources: [concurrencylimits, locks]
  verbs: [get, list, watch, create, update, patch, delete]
# `sluice release` finds the claim that holds the slots.
- apiGroups: [sluice.dev]
  resources: [slotclaims]
  verbs: [get, list, watch]
- apiGroups: [sluice.dev]
  resources: [concurrencylimits/scale]
  verbs: [get, update, patch]
# `sluice release` records in an event who released the slots of which holder, and why.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
---
# Allows removing gates manually. It needs a ClusterRoleBinding; a RoleBinding has no effect. It is not bound by
# default. Cluster administrators have this permission through their wildcard rule.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: sluice-bypass
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
rules:
- apiGroups: [sluice.dev]
  resources: [concurrencylimits]
  verbs: [bypass]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: sluice
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: sluice}
subjects:
- kind: ServiceAccount
  name: sluice
  namespace: sluice-system
---
# Access to the leader election Lease in the release's namespace. RBAC cannot restrict create to a resource name.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: sluice-lease
  namespace: sluice-system
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [sluice]
  verbs: [get, list, watch, update]
# Events on the Lease record the leader and its term.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
---
# Lets users check whether a leader is elected. Otherwise they cannot distinguish a full limit from one that no
# controller is serving.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: sluice-lease-reader
  namespace: sluice-system
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [sluice]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: sluice-lease
  namespace: sluice-system
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: sluice-lease}
subjects:
- kind: ServiceAccount
  name: sluice
  namespace: sluice-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: sluice-lease-reader
  namespace: sluice-system
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: sluice-lease-reader}
subjects:
- apiGroup: rbac.authorization.k8s.io
  kind: Group
  name: system:authenticated
---
apiVersion: v1
kind: Service
metadata:
  name: sluice-metrics
  namespace: sluice-system
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  selector:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/component: controller
  ports:
  - {name: metrics, port: 9090, targetPort: metrics}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: sluice
  namespace: sluice-system
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/component: controller
spec:
  # One replica is the leader and the others are on standby. With no replicas, running pods keep running and waiting
  # pods keep waiting.
  replicas: 2
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      app.kubernetes.io/name: sluice
      app.kubernetes.io/instance: sluice
      app.kubernetes.io/component: controller
  template:
    metadata:
      labels:
        app.kubernetes.io/component: controller
        app.kubernetes.io/instance: sluice
        app.kubernetes.io/name: sluice
      annotations:
        kubectl.kubernetes.io/default-container: controller
    spec:
      serviceAccountName: sluice
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        kubernetes.io/os: linux
      containers:
      - name: controller
        image: "replace-with-your-registry.invalid/sluice:0.1.0"
        imagePullPolicy: IfNotPresent
        env:
        - name: SLUICE_ADMISSION_POLICIES
          value: sluice-gate,sluice-attempt,sluice-claim-user,sluice-job-gate,sluice-job-attempt,sluice-request,sluice-template,sluice-guard,sluice-binding,sluice-status,sluice-claim,sluice-claim-guard,sluice-limit-cage,sluice-claim-cage,sluice-job-request,sluice-job-guard,sluice-job-cage
        - name: SLUICE_LOG
          value: info
        - name: SLUICE_METRICS_SECURE
          value: "true"
        resources:
          limits:
            memory: 256Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        args:
        - controller
        - --log-format
        - json
        # Listen on all address families; an IPv4-only listener would be unreachable on IPv6 clusters.
        - --metrics-addr
        - "[::]:9090"
        - --health-addr
        - "[::]:8080"
        - --lease-namespace
        - sluice-system
        - --lease-name
        - sluice
        - --ended-claims-seconds=300
        - --max-requests-per-namespace=25000
        - --released-claims-seconds=0
        - --reuse-claims=true
        ports:
        - {name: metrics, containerPort: 9090}
        - {name: health, containerPort: 8080}
        livenessProbe:
          httpGet: {path: /healthz, port: health}
          periodSeconds: 10
          failureThreshold: 3
        readinessProbe:
          httpGet: {path: /readyz, port: health}
          periodSeconds: 5
      topologySpreadConstraints:
      -
        labelSelector:
          matchLabels:
            app.kubernetes.io/component: controller
            app.kubernetes.io/instance: sluice
            app.kubernetes.io/name: sluice
        matchLabelKeys:
        - pod-template-hash
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
---
# A separate flow for the requests that grants depend on, so that other clients cannot delay them. Events are excluded:
# they use the priority level shared by all ServiceAccounts, so they cannot delay a grant.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: sluice
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  priorityLevelConfiguration: {name: workload-high}
  # Takes precedence over "service-accounts" (9000), but not over the system flow schemas (up to 900).
  matchingPrecedence: 1000
  rules:
  - subjects:
    - kind: ServiceAccount
      serviceAccount:
        name: sluice
        namespace: sluice-system
    resourceRules:
    - apiGroups: [sluice.dev]
      resources: [concurrencylimits, concurrencylimits/status, locks, locks/status, slotclaims, slotclaims/status]
      verbs: [get, list, watch, create, update, patch, delete]
      namespaces: ["*"]
      clusterScope: true
    - apiGroups: [""]
      resources: [pods, pods/status, namespaces, nodes]
      verbs: [get, list, watch, patch]
      namespaces: ["*"]
      clusterScope: true
    - apiGroups: [batch]
      resources: [jobs]
      verbs: [get, list, watch, patch]
      namespaces: ["*"]
      clusterScope: true
---
# A leader that cannot renew its Lease must step down, so renewals must not queue behind its other writes.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: sluice-leader-election
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  priorityLevelConfiguration: {name: leader-election}
  matchingPrecedence: 1000
  distinguisherMethod: {type: ByUser}
  rules:
  - subjects:
    - kind: ServiceAccount
      serviceAccount:
        name: sluice
        namespace: sluice-system
    resourceRules:
    - apiGroups: [coordination.k8s.io]
      resources: [leases]
      verbs: [get, list, watch, create, update]
      namespaces: [sluice-system]
---
# Raises the attempt of a waiting pod in the same write that edits its request, which invalidates every earlier grant to
# the pod. This prevents an ABA problem: a request that is changed and changed back while its limit is recreated could
# otherwise start with slots that it no longer holds.
#
# Any label change counts as an edit, because a family can read the worker name from any label (`perWorker.podLabel`).
# Raising the attempt is always safe: the controller just evaluates the pod again. "timed-out" is final and is not
# changed.
#
# `kubectl replace` with the manifest of a waiting pod, or Replace=true in Argo CD, removes the gate, because the
# manifest does not contain it. Administrators can remove gates, so the pod would start without its slots. Such a write
# also removes the sluice.dev/managed label, which a deliberate ungating keeps. In that case this policy restores the
# gate and the label. It also restores either one if an apply removes it, as `schedulingGates: null` or `labels: null` does.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: sluice-attempt
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/component: mutation
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  failurePolicy: Fail
  # The mutation is computed from oldObject, so it is idempotent. It does not cover an edit by a later webhook; the
  # "guard" policy denies that edit, because the attempt was not raised.
  reinvocationPolicy: IfNeeded
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector:
      matchExpressions:
      - {key: sluice.dev/managed, operator: Exists}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [pods]
      scope: "*"
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  - name: not-the-controller
    expression: request.userInfo.username != 'system:serviceaccount:sluice-system:sluice'
  - name: still-gated
    expression: >-
      oldObject.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')
      && (object.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')
        || (!('sluice.dev/managed' in object.metadata.?labels.orValue({}))
          && ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({})))
        || (request.?options.?fieldManager.orValue('').matches('^(kubectl-client-side-apply$|helm$|argocd)')
        || object.metadata.?managedFields.orValue([]).exists(m,
          m.?operation.orValue('') == 'Apply' && m.?manager == request.?options.?fieldManager)))
  - name: edited-or-replaced
    expression: >-
      !object.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')
      || (object.metadata.?labels[?'sluice.dev/managed'].orValue('') != 'true'
        && oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && (request.?options.?fieldManager.orValue('').matches('^(kubectl-client-side-apply$|helm$|argocd)')
        || object.metadata.?managedFields.orValue([]).exists(m,
          m.?operation.orValue('') == 'Apply' && m.?manager == request.?options.?fieldManager)))
      || (oldObject.metadata.?annotations['sluice.dev/attempt'].orValue('0').matches('^[0-9]{1,9}$')
        && ((object.metadata.?labels.orValue({}) != oldObject.metadata.?labels.orValue({})
        && !((object.metadata.?labels[?'sluice.dev/managed'].orValue('') != 'true'
        && oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && (request.?options.?fieldManager.orValue('').matches('^(kubectl-client-side-apply$|helm$|argocd)')
        || object.metadata.?managedFields.orValue([]).exists(m,
          m.?operation.orValue('') == 'Apply' && m.?manager == request.?options.?fieldManager)))
          && object.metadata.?annotations[?'sluice.dev/attempt'] == oldObject.metadata.?annotations[?'sluice.dev/attempt']
          && [object.metadata.?labels.orValue({}), oldObject.metadata.labels].all(labels, labels.all(k,
            k == 'sluice.dev/managed' || object.metadata.?labels[?k] == oldObject.metadata.?labels[?k]))))
          || ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/if-missing'].exists(k,
               object.metadata.?annotations[k] != oldObject.metadata.?annotations[k])))
  variables:
  - name: replaced
    expression: "!object.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')"
  - name: raises
    expression: >-
      (oldObject.metadata.?annotations['sluice.dev/attempt'].orValue('0').matches('^[0-9]{1,9}$')
        && ((object.metadata.?labels.orValue({}) != oldObject.metadata.?labels.orValue({})
        && !((object.metadata.?labels[?'sluice.dev/managed'].orValue('') != 'true'
        && oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && (request.?options.?fieldManager.orValue('').matches('^(kubectl-client-side-apply$|helm$|argocd)')
        || object.metadata.?managedFields.orValue([]).exists(m,
          m.?operation.orValue('') == 'Apply' && m.?manager == request.?options.?fieldManager)))
          && object.metadata.?annotations[?'sluice.dev/attempt'] == oldObject.metadata.?annotations[?'sluice.dev/attempt']
          && [object.metadata.?labels.orValue({}), oldObject.metadata.labels].all(labels, labels.all(k,
            k == 'sluice.dev/managed' || object.metadata.?labels[?k] == oldObject.metadata.?labels[?k]))))
          || ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/if-missing'].exists(k,
               object.metadata.?annotations[k] != oldObject.metadata.?annotations[k])))
  - name: next
    expression: string(int(oldObject.metadata.?annotations['sluice.dev/attempt'].orValue('0')) + 1)
  mutations:
  # A JSON patch, because Kubernetes 1.34 cannot merge an apply configuration into a pod with duplicate ports or
  # variables.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        !variables.raises ? [] :
        [has(object.metadata.annotations)
          ? JSONPatch{op: 'add', path: '/metadata/annotations/sluice.dev~1attempt', value: variables.next}
          : JSONPatch{op: 'add', path: '/metadata/annotations', value: {'sluice.dev/attempt': variables.next}}]
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        (!variables.replaced && !(object.metadata.?labels[?'sluice.dev/managed'].orValue('') != 'true'
        && oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && (request.?options.?fieldManager.orValue('').matches('^(kubectl-client-side-apply$|helm$|argocd)')
        || object.metadata.?managedFields.orValue([]).exists(m,
          m.?operation.orValue('') == 'Apply' && m.?manager == request.?options.?fieldManager))) ? []
         : has(object.metadata.labels)
         ? [JSONPatch{op: 'add', path: '/metadata/labels/sluice.dev~1managed', value: 'true'}]
         : [JSONPatch{op: 'add', path: '/metadata/labels', value: {'sluice.dev/managed': 'true'}}])
        + (!variables.replaced ? []
           : has(object.spec.schedulingGates)
           ? [JSONPatch{op: 'add', path: '/spec/schedulingGates/-', value: {'name': 'sluice.dev/slots'}}]
           : [JSONPatch{op: 'add', path: '/spec/schedulingGates', value: [{'name': 'sluice.dev/slots'}]}])
---
# Defaults spec.user of a claim to its creator, so that manifests can omit it. A claim that specifies another user is
# left unchanged, and the "claim" policy denies it.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: sluice-claim-user
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/component: mutation
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [CREATE]
      resources: [slotclaims]
      scope: "*"
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  - name: user-is-unset
    expression: object.spec.?user.orValue('') == ''
  mutations:
  # A JSON patch does not need the CRD's schema, which the API server loads some time after the CRD is installed.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        [JSONPatch{op: "add", path: "/spec/user", value: request.userInfo.username}]
---
# Pods that hold slots of a limit with releasePolicy: Confirmed have the sluice.dev/confirm-end finalizer, so that they
# cannot disappear before their termination is confirmed. This policy removes the finalizer in the status write in which
# the kubelet reports termination. Such pods can therefore be deleted, and nodes drained, while no controller is
# running. A controller that later finds the pod gone knows that it terminated.
#
# The finalizer stays on a pod that was force-deleted or lost its node, because only the controller can resolve those
# cases. The sluice.dev/confirmed-by annotation shows that the pod's leases were written by a controller that supports
# this policy.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: sluice-end
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/component: mutation
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  # A failure here must never block a kubelet's status update. The controller removes the finalizer in that case.
  failurePolicy: Ignore
  reinvocationPolicy: IfNeeded
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector:
      matchExpressions:
      - {key: sluice.dev/managed, operator: Exists}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [pods/status]
      scope: "*"
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  - name: needs-confirmation
    expression: >-
      'sluice.dev/confirm-end' in object.metadata.?finalizers.orValue([])
      && object.metadata.?annotations[?'sluice.dev/confirmed-by'].orValue('') == 'kubelet'
  # Without the finalizer, the API server would delete a force-deleted pod in this write, and the controller could not
  # observe its final state.
  - name: not-deleted-by-force
    expression: >-
      object.metadata.?deletionGracePeriodSeconds.orValue(1) != 0 || object.spec.?nodeName.orValue('') == ''
  - name: has-terminated
    expression: >-
      ((object.spec.?nodeName.orValue('') == '' && has(object.metadata.deletionTimestamp))
        || (object.status.?phase.orValue('') in ['Succeeded', 'Failed']
        && object.status.?containerStatuses.orValue([]).size() >= object.spec.containers.size()
        && (object.status.?containerStatuses.orValue([]) + object.status.?initContainerStatuses.orValue([])
            + object.status.?ephemeralContainerStatuses.orValue([])).all(c, has(c.state) && (has(c.state.terminated)
          || (!has(c.state.running)
            && object.status.?conditions.orValue([]).exists(s, s.type == 'PodReadyToStartContainers' && s.status == 'False'
              && (object.status.conditions.exists(d, d.type == 'Ready' && d.status == 'False'
                  && d.?reason.orValue('') in ['PodFailed', 'PodCompleted'])
                || (has(object.metadata.deletionTimestamp) && (has(s.observedGeneration)
                  ? s.observedGeneration >= object.metadata.?generation.orValue(0)
                  : object.metadata.?deletionGracePeriodSeconds.orValue(1) == 0)))))))
        && !object.status.?conditions.orValue([]).exists(d, d.type == 'DisruptionTarget' && d.status == 'True'
          && d.?reason.orValue('') == 'DeletionByPodGC')))
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        [JSONPatch{op: 'replace', path: '/metadata/finalizers',
          value: object.metadata.finalizers.filter(f, f != 'sluice.dev/confirm-end')}]
---
# Adds the scheduling gate and label to every pod that requests slots or locks. The policy runs inside the API server,
# so it works while no controller is running. (Clusters without mutating policies use webhook.yaml, which reuses these
# rules and conditions.) A pod with spec.nodeName cannot have a gate, and the "request" policy denies it. Mirror pods
# are skipped, because their static pods are already running.
#
# A copy of a pod (`kubectl get -o yaml | kubectl replace --force -f -`, `kubectl debug --copy-to`, a restored backup)
# carries the grant record of the original. That record does not apply to the new pod, so it is removed, along with the
# original's tokens, slot names and node name. The new pod then waits like any other.
#
# The scheduler withholds a whole scheduling group while any member is gated, so a Job with more pods than slots would
# never run. A gated pod therefore leaves the group that Kubernetes gives every Job. See "job-group" for other groups.
#
# With a grace period of 0, every deletion removes the pod before its kubelet has stopped it, as a force deletion does.
# The period is therefore raised to 1 in the pods of Kubernetes' own workloads. It is immutable, so a user or an operator
# could not apply the manifest of any other pod again.
#
# A pod with a misspelt annotation key gets the label but no gate, so that the controller observes it and emits an event.
# The webhook is not called for such a pod, because the pod would be denied while no controller is running.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: sluice-gate
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/component: mutation
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  failurePolicy: Fail
  # Runs again if a later policy or webhook modifies a pod that this policy gated, but not for a pod that only gets its
  # annotation later. The "request" policy denies such a pod, and points to admission.podRules.
  reinvocationPolicy: IfNeeded
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods]
      scope: "*"
  matchConditions:
  # A single condition with the cheap checks first: the API server evaluates every condition, but short-circuits within
  # each. It matches a pod with Sluice's annotations or finalizer, or one that a pod rule may select. "canWait" accepts
  # copies: only Sluice sets the label, so a new pod with both the label and a node name is a copy.
  - name: concerns-sluice
    expression: >-
      (((has(object.metadata.annotations) && object.metadata.annotations.exists(k, k.startsWith('sluice')))
        || (has(object.metadata.finalizers) && object.metadata.finalizers.exists(k, k.startsWith('sluice.dev/'))))
      && !(request.namespace in ['kube-system'])
      && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        || object.metadata.?annotations.orValue({}).exists(k, (k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')))
        || object.metadata.?annotations.orValue({}).exists(k, (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
        || 'sluice.dev/confirm-end' in object.metadata.?finalizers.orValue([]))
      && !('kubernetes.io/config.mirror' in object.metadata.?annotations.orValue({}))
      && (object.spec.?nodeName.orValue('') == '' || 'sluice.dev/granted' in object.metadata.?annotations.orValue({})
          || object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'))
  variables:
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: requestsSlots
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in variables.annotations)
  - name: copiedGrantKeys
    expression: >-
      variables.annotations.filter(k, (k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')))
  - name: finalizers
    expression: object.metadata.?finalizers.orValue([])
  # JSON patches, because an apply configuration cannot remove fields, and some servers reject it for pods with
  # duplicate list keys.
  mutations:
  # Removes the grant record, finalizer and node name of a copy, and the implicit scheduling group.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        variables.copiedGrantKeys.map(k, JSONPatch{op: 'remove', path: '/metadata/annotations/' + jsonpatch.escapeKey(k)})
        + ('sluice.dev/confirm-end' in variables.finalizers
           ? [JSONPatch{op: 'replace', path: '/metadata/finalizers',
                value: variables.finalizers.filter(f, f != 'sluice.dev/confirm-end')}]
           : [])
        + (variables.requestsSlots && object.spec.?nodeName.orValue('') != ''
           ? [JSONPatch{op: 'remove', path: '/spec/nodeName'}]
           : [])
        + (variables.requestsSlots && (dyn(object.spec).?schedulingGroup.?podGroupName.hasValue()
           && !('scheduling.sluice.dev/keep-group' in object.metadata.?annotations.orValue({}))
           && object.metadata.?ownerReferences.orValue([]).exists(o, o.kind == 'Job' && o.apiVersion == 'batch/v1'
             && dyn(object.spec).schedulingGroup.podGroupName.startsWith(o.name + '-')))
           ? [JSONPatch{op: 'remove', path: '/spec/schedulingGroup'}]
           : [])
  # Adds the label. If the pod has a request, adds the gate and raises a grace period of 0.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        (!variables.requestsSlots && !variables.annotations.exists(k, (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$'))) ? []
         : has(object.metadata.labels)
         ? [JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('sluice.dev/managed'), value: 'true'}]
         : [JSONPatch{op: 'add', path: '/metadata/labels', value: {'sluice.dev/managed': 'true'}}])
        + (!variables.requestsSlots ? []
           : !has(object.spec.schedulingGates)
           ? [JSONPatch{op: 'add', path: '/spec/schedulingGates', value: [{'name': 'sluice.dev/slots'}]}]
           : object.spec.schedulingGates.exists(g, g.name == 'sluice.dev/slots') ? []
           : [JSONPatch{op: 'add', path: '/spec/schedulingGates/-', value: {'name': 'sluice.dev/slots'}}])
        + (variables.requestsSlots && object.spec.?terminationGracePeriodSeconds.orValue(1) == 0
           && (has(object.metadata.ownerReferences) && object.metadata.ownerReferences.exists(owner,
             owner.?controller.orValue(false) && (owner.apiVersion.startsWith('apps/') || owner.apiVersion.startsWith('batch/'))))
           ? [JSONPatch{op: 'add', path: '/spec/terminationGracePeriodSeconds', value: 1}]
           : [])
---
# Handles user updates to Jobs that request slots as a whole.
#
# 1. Applying a manifest with `suspend: false`, as Helm and Argo CD do, leaves a waiting Job suspended. To start it
#    without its slots, a user with the "bypass" verb removes the sluice.dev/managed label in the same write.
# 2. Reapplying a manifest with `suspend: true` does not suspend a Job that has its slots.
# 3. Kubernetes copies the template's labels to a Job that has none, and the Job's label selects the worker. A copy that can
#    select one therefore follows a new value in the template. No label is ever removed.
# 4. Editing the request or a label, also of the pod template, raises the attempt, as the "attempt" policy does for pods.
# 5. A manifest with `labels: null` removes the sluice.dev/managed label, so the label is restored after an apply.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: sluice-job-attempt
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/component: mutation
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  failurePolicy: Fail
  # The mutation is computed from oldObject, so it is idempotent.
  reinvocationPolicy: IfNeeded
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [jobs]
      scope: "*"
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  # The cheap check first: most Jobs do not use Sluice.
  - name: still-labelled
    expression: >-
      object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
      || (object.metadata.?labels[?'sluice.dev/managed'].orValue('') != 'true'
        && oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && (request.?options.?fieldManager.orValue('').matches('^(kubectl-client-side-apply$|helm$|argocd)')
        || object.metadata.?managedFields.orValue([]).exists(m,
          m.?operation.orValue('') == 'Apply' && m.?manager == request.?options.?fieldManager)))
  - name: not-the-controller
    expression: request.userInfo.username != 'system:serviceaccount:sluice-system:sluice'
  # Skips writes in which a controller with a different user name starts the Job with its grant record, or fails it.
  - name: not-started-by-a-controller
    expression: >-
      ('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({})
        && !oldObject.spec.?suspend.orValue(false) && object.spec.?suspend.orValue(false)
        && (oldObject.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').contains('"suspend":true')
        && object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration']
          == oldObject.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration']
        && request.?options.?fieldManager.orValue('').matches('^(kubectl-client-side-apply$|argocd)')))
      || (!('sluice.dev/granted' in object.metadata.?annotations.orValue({}))
        && !(object.metadata.?annotations[?'sluice.dev/attempt'].orValue('') == 'timed-out' && object.spec.?parallelism.orValue(1) == 0))
  - name: waits-or-reapplies-suspend
    expression: >-
      (oldObject.spec.?suspend.orValue(false)
        && oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && !('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({}))
        && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in oldObject.metadata.?labels.orValue({}))
        && !oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/')))))
      || ('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({})
        && !oldObject.spec.?suspend.orValue(false) && object.spec.?suspend.orValue(false)
        && (oldObject.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').contains('"suspend":true')
        && object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration']
          == oldObject.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration']
        && request.?options.?fieldManager.orValue('').matches('^(kubectl-client-side-apply$|argocd)')))
  - name: resumed-or-edited
    expression: >-
      ('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({})
        && !oldObject.spec.?suspend.orValue(false) && object.spec.?suspend.orValue(false)
        && (oldObject.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').contains('"suspend":true')
        && object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration']
          == oldObject.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration']
        && request.?options.?fieldManager.orValue('').matches('^(kubectl-client-side-apply$|argocd)')))
      || !object.spec.?suspend.orValue(false)
      || object.metadata.?labels.orValue({}) != oldObject.metadata.?labels.orValue({})
      || object.spec.template.?metadata.?labels.orValue({}) != oldObject.spec.template.?metadata.?labels.orValue({})
      || ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/if-missing'].exists(k,
           object.metadata.?annotations[k] != oldObject.metadata.?annotations[k])
  variables:
  - name: wasSuspended
    expression: oldObject.spec.?suspend.orValue(false)
  - name: labels
    expression: object.metadata.?labels.orValue({})
  - name: oldLabels
    expression: oldObject.metadata.?labels.orValue({})
  - name: podLabels
    expression: object.spec.template.?metadata.?labels.orValue({})
  - name: oldPodLabels
    expression: oldObject.spec.template.?metadata.?labels.orValue({})
  # The labels that have the template's previous value, before and after the edit.
  - name: staleLabels
    expression: >-
      variables.oldPodLabels.filter(k, variables.wasSuspended && k != 'sluice.dev/managed'
        && k in variables.podLabels && variables.podLabels[k] != variables.oldPodLabels[k]
        && variables.oldLabels[?k] == variables.oldPodLabels[?k] && variables.labels[?k] == variables.oldLabels[?k])
  # The JSON of the Job's own metadata, in the manifest that was last applied client-side. Its keys are sorted.
  - name: appliedMetadata
    expression: >-
      object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').split('"spec":{', 2)[0]
  # The stale labels that can select a worker, and that Kubernetes copied. A family can use any label, but a lock has no
  # workers. A label that the manifest sets on the Job is no copy. Helm labels every Job of a release, so Kubernetes copies
  # nothing to those.
  - name: staleCopies
    expression: >-
      variables.staleLabels.filter(k, k == 'sluice.dev/worker'
        || (['sluice.dev/slots', 'sluice.dev/rate-limits'].exists(key, key in object.metadata.?annotations.orValue({}))
          && !('meta.helm.sh/release-name' in object.metadata.annotations)
          && !variables.appliedMetadata.contains('"' + k + '":"' + variables.labels[k] + '"')
          && !dyn(object.metadata).?managedFields.orValue([]).exists(m, m.?operation.orValue('') == 'Apply' && m.?fieldsV1[?'f:metadata'][?'f:labels'][?('f:' + k)].hasValue())))
  - name: edited
    expression: >-
      variables.wasSuspended && ((object.metadata.?labels.orValue({}) != oldObject.metadata.?labels.orValue({})
        && !((object.metadata.?labels[?'sluice.dev/managed'].orValue('') != 'true'
        && oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && (request.?options.?fieldManager.orValue('').matches('^(kubectl-client-side-apply$|helm$|argocd)')
        || object.metadata.?managedFields.orValue([]).exists(m,
          m.?operation.orValue('') == 'Apply' && m.?manager == request.?options.?fieldManager)))
          && object.metadata.?annotations[?'sluice.dev/attempt'] == oldObject.metadata.?annotations[?'sluice.dev/attempt']
          && [object.metadata.?labels.orValue({}), oldObject.metadata.labels].all(labels, labels.all(k,
            k == 'sluice.dev/managed' || object.metadata.?labels[?k] == oldObject.metadata.?labels[?k]))))
      || variables.podLabels != variables.oldPodLabels
      || ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/if-missing'].exists(k,
           object.metadata.?annotations[k] != oldObject.metadata.?annotations[k]))
  - name: attempt
    expression: oldObject.metadata.?annotations['sluice.dev/attempt'].orValue('0')
  mutations:
  # 1 and 2: restores spec.suspend.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        object.spec.?suspend.orValue(false) == variables.wasSuspended ? []
        : [JSONPatch{op: 'add', path: '/spec/suspend', value: variables.wasSuspended}]
  # 3: updates the copies of the template's labels.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        variables.staleCopies.map(k,
          JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey(k), value: variables.podLabels[k]})
  # 4: raises the attempt, unless it is "timed-out", which is final.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        !variables.edited || !variables.attempt.matches('^[0-9]{1,9}$') ? [] :
        [has(object.metadata.annotations)
          ? JSONPatch{op: 'add', path: '/metadata/annotations/sluice.dev~1attempt', value: string(int(variables.attempt) + 1)}
          : JSONPatch{op: 'add', path: '/metadata/annotations', value: {'sluice.dev/attempt': string(int(variables.attempt) + 1)}}]
  # 5: restores the sluice.dev/managed label.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        variables.labels[?'sluice.dev/managed'].orValue('') == 'true' ? [] :
        [has(object.metadata.labels)
          ? JSONPatch{op: 'add', path: '/metadata/labels/sluice.dev~1managed', value: 'true'}
          : JSONPatch{op: 'add', path: '/metadata/labels', value: {'sluice.dev/managed': 'true'}}]
---
# Suspends and labels every new Job that requests slots or locks as a whole, so that its pods are created only after the
# grant.
#
# A copy of a Job carries the grant record of the original. That record does not apply to the new Job, so it is removed.
#
# Sets podReplacementPolicy to Failed, because by default Kubernetes replaces a pod while it is still terminating, and
# both pods would use the same slots. The API server applies its default before admission, so an explicit
# TerminatingOrFailed is overridden too. The field is mutable: an update that resets it, or that adds a whole-Job
# request, gets this mutation and no other.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: sluice-job-gate
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/component: mutation
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs]
      scope: "*"
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  # Skips Jobs whose request Sluice ignores, such as Kueue's, which the webhook would deny while no controller is running.
  - name: concerns-sluice
    expression: >-
      (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
        && !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
      || ['sluice.dev/attempt', 'sluice.dev/granted'].exists(k, k in object.metadata.?annotations.orValue({}))
  - name: created-or-replaces-stopping-pods
    expression: >-
      request.operation == 'CREATE'
      || (object.spec.?podReplacementPolicy.orValue('') != 'Failed'
        && request.userInfo.username != 'system:serviceaccount:sluice-system:sluice'
        && (object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
        && !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/')))))
        && (oldObject.spec.?podReplacementPolicy.orValue('') == 'Failed' || !(oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in oldObject.metadata.?labels.orValue({}))
        && !oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/')))))))
  variables:
  - name: creates
    expression: request.operation == 'CREATE'
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: requestsSlots
    expression: >-
      (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
        && !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
  mutations:
  # Removes the grant record from a copy.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        ['sluice.dev/attempt', 'sluice.dev/granted'].filter(k, variables.creates && k in variables.annotations)
          .map(k, JSONPatch{op: 'remove', path: '/metadata/annotations/' + jsonpatch.escapeKey(k)})
  # Labels and suspends a new Job.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        !variables.creates || !variables.requestsSlots ? [] :
        [has(object.metadata.labels)
         ? JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('sluice.dev/managed'), value: 'true'}
         : JSONPatch{op: 'add', path: '/metadata/labels', value: {'sluice.dev/managed': 'true'}},
         JSONPatch{op: 'add', path: '/spec/suspend', value: true}]
  # Sets podReplacementPolicy.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        !variables.requestsSlots ? [] : [JSONPatch{op: 'add', path: '/spec/podReplacementPolicy', value: 'Failed'}]
---
# Marks the pod template of a Job whose user has chosen a scheduling group, so that the "gate" policy does not remove that
# group from its pods. A pod does not reveal who chose its group. Reading its Job as a parameter instead would evaluate
# the policy once per Job of the namespace, for every new pod.
#
# The mark is outside the prefix sluice.dev/, because earlier versions deny pods with an unknown key there. It is removed
# from a copy of a Job that no longer chooses a group.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: sluice-job-group
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/component: mutation
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs]
      scope: "*"
  matchConditions:
  # A template is usually immutable, so an update matches only if it edits the template's annotations anyway. With pod
  # rules, the pods of any Job can be gated.
  - name: mark-is-missing-or-stale
    expression: >-
      ((dyn(object.spec).?scheduling.hasValue() || dyn(object.spec.template.spec).?schedulingGroup.hasValue()
        || 'scheduling.k8s.io/group-template-name' in object.metadata.?annotations.orValue({}))
        ? !('scheduling.sluice.dev/keep-group' in object.spec.template.?metadata.?annotations.orValue({}))
          && ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
          && (request.operation == 'CREATE'
            || object.spec.template.?metadata.?annotations.orValue({}) != oldObject.spec.template.?metadata.?annotations.orValue({}))
        : request.operation == 'CREATE' && 'scheduling.sluice.dev/keep-group' in object.spec.template.?metadata.?annotations.orValue({}))
      && !(request.namespace in ['kube-system'])
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        ['scheduling.sluice.dev/keep-group' in object.spec.template.?metadata.?annotations.orValue({})
          ? JSONPatch{op: 'remove', path: '/spec/template/metadata/annotations/' + jsonpatch.escapeKey('scheduling.sluice.dev/keep-group')}
          : object.spec.template.?metadata.?annotations.hasValue()
          ? JSONPatch{op: 'add', path: '/spec/template/metadata/annotations/' + jsonpatch.escapeKey('scheduling.sluice.dev/keep-group'), value: 'true'}
          : JSONPatch{op: 'add', path: '/spec/template/metadata/annotations', value: {'scheduling.sluice.dev/keep-group': 'true'}}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: sluice-attempt
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/component: mutation
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  policyName: sluice-attempt
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: sluice-claim-user
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/component: mutation
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  policyName: sluice-claim-user
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: sluice-end
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/component: mutation
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  policyName: sluice-end
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: sluice-gate
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/component: mutation
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  policyName: sluice-gate
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: sluice-job-attempt
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/component: mutation
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  policyName: sluice-job-attempt
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: sluice-job-gate
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/component: mutation
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  policyName: sluice-job-gate
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: sluice-job-group
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
    app.kubernetes.io/component: mutation
  annotations:
    argocd.argoproj.io/sync-wave: "-1"
spec:
  policyName: sluice-job-group
---
# Restricts Sluice's service accounts to writing the status of claims and deleting finished claims. An attacker with the
# controller's token therefore cannot remove an active claim without leaving a trace in its history. Like the other
# cages, this applies in every namespace, served or not. (Their roles do not allow creating claims, and spec.user would
# attribute such a claim to them.)
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-claim-cage
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [UPDATE, DELETE]
      resources: [slotclaims]
      scope: "*"
  matchConditions:
  - name: our-accounts
    expression: >-
      request.userInfo.username in ['system:serviceaccount:sluice-system:sluice', 'system:serviceaccount:sluice-system:sluice-cleanup']
  validations:
  - expression: request.operation == 'DELETE'
    message: Sluice's service account may only change the status of a claim
    reason: Forbidden
  # A take from a rate limit has consumed its slots once it is granted. An allotment is held until its release.
  - expression: >-
      request.operation != 'DELETE' || oldObject.spec.?release.orValue(false)
      || oldObject.?status.?phase.orValue('Pending') in ['Denied', 'TimedOut', 'Revoked', 'Released']
      || (oldObject.?status.?phase.orValue('Pending') == 'Granted' && oldObject.spec.?kind.orValue('') == 'RateLimit'
        && (!oldObject.spec.?reusable.orValue(false) || size(oldObject.spec.?slots.orValue([])) != 1))
    message: Sluice's service account may delete only claims that were released, are in a final phase, or have consumed their slots
    reason: Forbidden
---
# A claim belongs to the user that created it. Other users cannot renew, release, relabel or delete it, regardless of
# their roles. The controller, the garbage collector, the namespace controller and users with the "bypass" verb on
# concurrencylimits.sluice.dev are exempt. Without this policy, users could free slots that are in use.
#
# No-op writes are allowed, because storage version migration uses them.
#
# The owner is read from oldObject, so only the current owner can transfer a claim. A client does that when its
# refreshed credentials have a different user name. (Operators release slots with the sluice.dev/release annotation on
# the limit, which does not modify the claim.)
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-claim-guard
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [UPDATE, DELETE]
      resources: [slotclaims]
      scope: "*"
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  - name: not-the-owner
    expression: request.userInfo.username != oldObject.spec.?user.orValue('')
  - name: not-the-controller
    expression: request.userInfo.username != 'system:serviceaccount:sluice-system:sluice'
  - name: not-a-collector
    expression: >-
      !(request.userInfo.username in ['system:serviceaccount:kube-system:generic-garbage-collector', 'system:serviceaccount:kube-system:namespace-controller', 'system:kube-controller-manager'])
  variables:
  # dyn allows comparing key by key, which also covers fields added by future Kubernetes versions.
  - name: metadata
    expression: "request.operation == 'DELETE' ? dyn({}) : dyn(object.metadata)"
  - name: oldMetadata
    expression: dyn(oldObject.metadata)
  - name: serverManagedFields
    expression: "['managedFields', 'resourceVersion', 'generation']"
  - name: changesClaim
    expression: >-
      request.operation == 'DELETE' || object.spec != oldObject.spec
      || variables.metadata.exists(k, !(k in variables.serverManagedFields)
        && !(k in variables.oldMetadata && variables.metadata[k] == variables.oldMetadata[k]))
      || variables.oldMetadata.exists(k, !(k in variables.serverManagedFields) && !(k in variables.metadata))
  validations:
  - expression: >-
      !variables.changesClaim || (request.userInfo.username == 'system:serviceaccount:sluice-system:sluice-cleanup'
        || authorizer.group('sluice.dev').resource('concurrencylimits').check('bypass').allowed())
    messageExpression: >-
      'this claim belongs to ' + strings.quote(oldObject.spec.?user.orValue(''))
      + ', and no other user may change or delete it. If its holder is gone, see "Release a dead holder" in the runbook.'
      + ' Users with the "bypass" verb on concurrencylimits.sluice.dev may change the claim'
    reason: Forbidden
---
# Validates the request of a new claim, and reports the invalid entry. Keys have the same grammar as in pod annotations
# (crates/api/src/key.rs). A CRD rule makes the request immutable, so on update only the session label is checked.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-claim
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [slotclaims]
      scope: "*"
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  variables:
  - name: creates
    expression: request.operation == 'CREATE'
  - name: user
    expression: object.spec.?user.orValue('')
  - name: sessionLabel
    expression: object.metadata.?labels[?'sluice.dev/session']
  - name: slots
    expression: "variables.creates ? object.spec.?slots.orValue([]) : []"
  - name: locks
    expression: "variables.creates ? object.spec.?locks.orValue([]) : []"
  # A key maps to an object name by replacing ':' with '--', and that name is limited to 253 characters. A worker adds
  # one segment.
  - name: badSlots
    expression: >-
      variables.slots.map(s, s.limit).filter(k, !(
        k.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*$')
        && k.substring(k.lastIndexOf('/') + 1).replace(':', '--').size() <= 253))
  - name: badWorkers
    expression: >-
      variables.slots.filter(s, has(s.worker) && !(
        s.worker.matches('^([a-z0-9]+([-.][a-z0-9]+)*|[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)$')
        && s.limit.substring(s.limit.lastIndexOf('/') + 1).replace(':', '--').size() + 2 + s.worker.size() <= 253))
        .map(s, s.worker)
  - name: badLocks
    expression: >-
      variables.locks.map(l, l.lock).filter(k, !(
        k.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*$')
        && !k.matches('(^|[/:])(shared|exclusive)$')
        && k.substring(k.lastIndexOf('/') + 1).replace(':', '--').size() <= 253))
  # The pod that a service account token is bound to. Empty for other credentials.
  - name: tokenPodUid
    expression: request.userInfo.?extra[?'authentication.kubernetes.io/pod-uid'].orValue([])
  - name: tokenPodName
    expression: request.userInfo.?extra[?'authentication.kubernetes.io/pod-name'].orValue([])
  validations:
  - expression: "!variables.creates || variables.user == request.userInfo.username"
    messageExpression: >-
      variables.user == ''
      ? 'spec.user: must be the creator of the claim; set it to ' + strings.quote(request.userInfo.username)
      : 'spec.user: ' + strings.quote(variables.user.size() > 64 ? variables.user.substring(0, 64) + '...' : variables.user) + (variables.user.find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)') + ' is not the creator of this claim; set it to '
        + strings.quote(request.userInfo.username) + ', or omit it if the cluster sets it automatically'
    reason: Forbidden
  - expression: variables.badSlots.size() == 0
    messageExpression: >-
      'spec.slots: limit ' + strings.quote(variables.badSlots[0].size() > 64 ? variables.badSlots[0].substring(0, 64) + '...' : variables.badSlots[0]) + (variables.badSlots[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not of the form [namespace/]limit, such as gpu, gpu:worker-1 or licences/matlab. Use a-z and 0-9,'
      + ' separated by a single "-" or ".", and ":" between segments. Names are limited to 253 characters'
  - expression: variables.badWorkers.size() == 0
    messageExpression: >-
      'spec.slots: worker ' + strings.quote(variables.badWorkers[0].size() > 64 ? variables.badWorkers[0].substring(0, 64) + '...' : variables.badWorkers[0]) + (variables.badWorkers[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not of the form worker-1. Use a valid label value. The limit and worker names'
      + ' together are limited to 253 characters'
  - expression: variables.badLocks.size() == 0
    messageExpression: >-
      'spec.locks: lock ' + strings.quote(variables.badLocks[0].size() > 64 ? variables.badLocks[0].substring(0, 64) + '...' : variables.badLocks[0]) + (variables.badLocks[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not of the form [namespace/]lock, such as deploy or infra/schema. Use a-z and 0-9, separated by a single'
      + ' "-" or ".", and ":" between segments. Names are limited to 253 characters, and the last segment cannot be shared'
      + ' or exclusive (use the mode field)'
  - expression: >-
      !variables.creates || !has(object.spec.podRef)
      || (variables.tokenPodUid == [object.spec.podRef.uid] && variables.tokenPodName == [object.spec.podRef.name])
    messageExpression: >-
      'spec.podRef: pod ' + strings.quote(object.spec.podRef.name.size() > 64 ? object.spec.podRef.name.substring(0, 64) + '...' : object.spec.podRef.name) + (object.spec.podRef.name.find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' did not send this request. Binding a claim to a pod requires the token of that pod; '
      + (variables.tokenPodName.size() == 0 ? 'this request has no pod-bound token'
      : 'this request comes from pod ' + strings.quote(variables.tokenPodName[0]))
      + '. Omit podRef and renew the claim within its lease duration instead'
    reason: Forbidden
  # A holder selects its claims by this label.
  - expression: >-
      variables.sessionLabel == optional.none() || variables.sessionLabel.value() == object.spec.?session.orValue('')
      || (!variables.creates && variables.sessionLabel == oldObject.metadata.?labels[?'sluice.dev/session'])
    messageExpression: >-
      'label sluice.dev/session: ' + strings.quote(variables.sessionLabel.value().size() > 64 ? variables.sessionLabel.value().substring(0, 64) + '...' : variables.sessionLabel.value()) + (variables.sessionLabel.value().find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' does not match spec.session ' + strings.quote(object.spec.?session.orValue('')) + '; set both to the same value'
---
# Warns when an annotation is added to an existing pod or changed, and cannot make that pod wait, and when one write removes our
# gate together with another. The "guard" policy denies these edits, so this policy concerns users with the "bypass" verb, such as
# cluster administrators. It also warns any user who raises a waiting pod's priority above the maximum. It does not match
# pods/status, which kubelets update constantly.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-edit-hint
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Ignore
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [pods]
      scope: "*"
  matchConditions:
  - name: edited-by-an-operator
    expression: >-
      (has(object.metadata.annotations) && object.metadata.annotations.exists(k, k.startsWith('sluice')))
      && !(request.userInfo.username in ['system:serviceaccount:sluice-system:sluice', 'system:serviceaccount:sluice-system:sluice-cleanup'])
      && !(request.namespace in ['kube-system'])
      && (object.metadata.annotations != oldObject.metadata.?annotations.orValue({})
        || oldObject.spec.?schedulingGates.orValue([]).size() > 1)
  variables:
  - name: before
    expression: oldObject.metadata.?annotations.orValue({})
  - name: changed
    expression: >-
      object.metadata.annotations.filter(k, k.startsWith('sluice')
        && !(k in variables.before && variables.before[k] == object.metadata.annotations[k]))
  - name: wasGated
    expression: oldObject.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')
  - name: lateRequestKeys
    expression: >-
      variables.wasGated ? []
      : variables.changed.filter(k, k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'])
  - name: unknownKeys
    expression: >-
      variables.changed.filter(k, (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
  - name: slotNames
    expression: variables.changed.filter(k, k.startsWith('sluice.dev/slot-names.'))
  # On a large cluster, the controller searches for unlabelled pods only every few hours.
  - name: labelAdvice
    expression: >-
      object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
      || !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.annotations) ? ''
      : '. To count this pod now instead of at the next sweep, run: kubectl label pod ' + request.name
        + ' -n ' + request.namespace + ' sluice.dev/managed=true --overwrite'
  - name: removedGates
    expression: >-
      oldObject.spec.?schedulingGates.orValue([]).map(g, g.name)
        .filter(name, !object.spec.?schedulingGates.orValue([]).exists(g, g.name == name))
  - name: priorityMax
    expression: >-
      object.spec.?priority.orValue(0)
  - name: isPriorityLowered
    expression: >-
      variables.wasGated && 'sluice.dev/priority' in variables.changed
      && object.metadata.annotations['sluice.dev/priority'].matches('^-?[0-9]{1,10}$')
      && int(object.metadata.annotations['sluice.dev/priority']) > variables.priorityMax
  - name: isExempt
    expression: >-
      [object, oldObject].exists(version, version != null
      && (version.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
        || 'velero.io/restore-name' in version.metadata.?labels.orValue({})))
  # The denial of the "guard" policy already gives the cause.
  - name: isDenied
    expression: >-
      (variables.changed.exists(k, k.startsWith('sluice.dev/')) && !(request.userInfo.username == 'system:serviceaccount:sluice-system:sluice-cleanup'
        || authorizer.group('sluice.dev').resource('concurrencylimits').check('bypass').allowed()))
      || (object.metadata.?annotations.orValue({}).filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
          .map(k, 'annotation ' + k + ' is unknown and has no effect; ' + (k == 'sluice'
          ? 'helm --set splits a key at its dots, so put a backslash before the dot of sluice.dev, and quote the argument'
          : 'supported annotations are sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority, if-missing and only-latest; set sluice.dev/worker as a label'))
        + object.metadata.?labels.orValue({}).filter(k, k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest']
            && !(k in object.metadata.?annotations.orValue({})
              && (size(object.metadata.labels[k]) > 4096 ? string(object.metadata.labels[k]) : string(object.metadata.labels[k]).split(',').map(e, e.trim()).join(','))
              == (size(object.metadata.?annotations.orValue({})[k]) > 4096 ? string(object.metadata.?annotations.orValue({})[k]) : string(object.metadata.?annotations.orValue({})[k]).split(',').map(e, e.trim()).join(','))))
          .map(k, 'label ' + k + ' has no effect: use annotations to request slots and locks, and move it to ' + 'metadata.' + 'annotations')
        + ((object.metadata.?annotations.orValue({})[?'sluice.dev/on-timeout'].orValue('') == 'Fail' && !('sluice.dev/timeout' in object.metadata.?annotations.orValue({})))
          ? ['annotation sluice.dev/on-timeout has no effect without a timeout: remove it, or add sluice.dev/timeout, such as 1h'] : []))
        .filter(message, !variables.isExempt
          && !(message in (oldObject.metadata.?annotations.orValue({}).filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
          .map(k, 'annotation ' + k + ' is unknown and has no effect; ' + (k == 'sluice'
          ? 'helm --set splits a key at its dots, so put a backslash before the dot of sluice.dev, and quote the argument'
          : 'supported annotations are sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority, if-missing and only-latest; set sluice.dev/worker as a label'))
        + oldObject.metadata.?labels.orValue({}).filter(k, k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest']
            && !(k in oldObject.metadata.?annotations.orValue({})
              && (size(oldObject.metadata.labels[k]) > 4096 ? string(oldObject.metadata.labels[k]) : string(oldObject.metadata.labels[k]).split(',').map(e, e.trim()).join(','))
              == (size(oldObject.metadata.?annotations.orValue({})[k]) > 4096 ? string(oldObject.metadata.?annotations.orValue({})[k]) : string(oldObject.metadata.?annotations.orValue({})[k]).split(',').map(e, e.trim()).join(','))))
          .map(k, 'label ' + k + ' has no effect: use annotations to request slots and locks, and move it to ' + 'metadata.' + 'annotations')
        + ((oldObject.metadata.?annotations.orValue({})[?'sluice.dev/on-timeout'].orValue('') == 'Fail' && !('sluice.dev/timeout' in oldObject.metadata.?annotations.orValue({})))
          ? ['annotation sluice.dev/on-timeout has no effect without a timeout: remove it, or add sluice.dev/timeout, such as 1h'] : [])))).size() > 0
  validations:
  - expression: >-
      variables.removedGates.size() < 2 || !('sluice.dev/slots' in variables.removedGates) || !(request.userInfo.username == 'system:serviceaccount:sluice-system:sluice-cleanup'
        || authorizer.group('sluice.dev').resource('concurrencylimits').check('bypass').allowed())
    messageExpression: >-
      'this write also removed the scheduling gate sluice.dev/slots, so the pod starts without its slots and can exceed the'
      + ' limit; to remove only your own gate, delete it by name: kubectl patch pod ' + request.name + ' -n ' + request.namespace
      + ' -p \'{"spec":{"schedulingGates":[{"name":"' + variables.removedGates.filter(name, name != 'sluice.dev/slots')[0]
      + '","$patch":"delete"}]}}\''
  - expression: variables.lateRequestKeys.size() == 0 || variables.isDenied
    messageExpression: >-
      'annotation ' + variables.lateRequestKeys[0] + ('sluice.dev/granted' in variables.before
      ? ' has no effect, because the pod already has its slots; create a new pod'
      : ' cannot make an existing pod wait: set it in the pod template of the workload, or create a new pod with it' + variables.labelAdvice)
  - expression: "!variables.isPriorityLowered"
    messageExpression: >-
      'annotation sluice.dev/priority is lowered to ' + string(variables.priorityMax)
      + ': remove it and use a PriorityClass, or ask a cluster administrator to raise the chart value controller.maxPriority'
  - expression: variables.slotNames.size() == 0 || variables.isDenied
    messageExpression: >-
      'annotation ' + variables.slotNames[0] + ' now differs from the names that Sluice granted, so two pods may use the'
      + ' same name: remove it from the manifest, and create a new pod'
  - expression: variables.unknownKeys.size() == 0 || variables.isDenied
    messageExpression: >-
      'annotation ' + variables.unknownKeys[0] + ' is unknown and has no effect; supported annotations are sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority, if-missing and only-latest; set sluice.dev/worker as a label'
---
# Validates every pod update. This is a single policy because each matching policy adds a fixed cost to a request, and
# kubelets update pod statuses constantly.
#
# - After a pod is created, only the controller and users with the "bypass" verb on concurrencylimits.sluice.dev can
#   change Sluice's state on it. Releasing slots depends on this: a user who could edit `granted` could free slots that
#   are in use.
# - Users can still edit the request while the pod is waiting, with the same grammar as in the "request" policy.
# - No user can introduce a mistake of _mistakes.tpl.
# - Sluice's service accounts cannot change anything else; see _cage.tpl.
#
#   a user without "bypass" changes        while the pod is waiting    later, or in a status write
#   the request, or sluice.dev/worker      allowed                     denied
#   sluice.dev/attempt                     by one, with an edit        denied
#   any other sluice.dev key, or the gate  denied                      denied
#
# The match condition inspects both the old and the new object and does not rely on a label, because a user could remove
# the label first. The garbage collector, the namespace controller, kubelets and workload controllers change none of
# these fields.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-guard
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Fail
  # The cage applies in every namespace, served or not.
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [pods, pods/status]
      scope: "*"
  matchConditions:
  # A single condition: the API server evaluates every condition, but short-circuits within each. Gates can only be
  # removed, so checking oldObject is enough.
  #
  # Outside the cage, every validation concerns a change to the annotations, labels, finalizers or gates. A kubelet's
  # status update changes none of them, and skips the validations.
  - name: concerns-sluice
    expression: >-
      request.userInfo.username in ['system:serviceaccount:sluice-system:sluice', 'system:serviceaccount:sluice-system:sluice-cleanup']
      || (!(request.namespace in ['kube-system']) && (
        (has(object.metadata.annotations) && object.metadata.annotations.exists(k, k.startsWith('sluice')))
        || (has(oldObject.metadata.annotations) && oldObject.metadata.annotations.exists(k, k.startsWith('sluice.dev/')))
        || (has(object.metadata.labels) && object.metadata.labels.exists(k, k.startsWith('sluice.dev/')))
        || (has(oldObject.metadata.labels) && oldObject.metadata.labels.exists(k, k.startsWith('sluice.dev/')))
        || (has(object.metadata.finalizers) && object.metadata.finalizers.exists(k, k.startsWith('sluice.dev/')))
        || (has(oldObject.metadata.finalizers) && oldObject.metadata.finalizers.exists(k, k.startsWith('sluice.dev/')))
        || (has(oldObject.spec.schedulingGates) && oldObject.spec.schedulingGates.exists(g, g.name == 'sluice.dev/slots')))
      && (object.metadata.?annotations != oldObject.metadata.?annotations
        || object.metadata.?labels != oldObject.metadata.?labels
        || object.metadata.?finalizers != oldObject.metadata.?finalizers
        || object.spec.?schedulingGates != oldObject.spec.?schedulingGates))
  # The API server sets up every variable for every pod, even if it is unused, so keep their number small.
  variables:
  # Read by the validations of _cage.tpl.
  - name: caged
    expression: request.userInfo.username in ['system:serviceaccount:sluice-system:sluice', 'system:serviceaccount:sluice-system:sluice-cleanup']
  # Whether the validations for users apply.
  - name: guarded
    expression: >-
      request.userInfo.username != 'system:serviceaccount:sluice-system:sluice' && !(request.namespace in ['kube-system'])
  - name: isStatus
    expression: request.?subResource.orValue('') == 'status'
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: oldAnnotations
    expression: oldObject.metadata.?annotations.orValue({})
  - name: labels
    expression: object.metadata.?labels.orValue({})
  - name: oldLabels
    expression: oldObject.metadata.?labels.orValue({})
  - name: gated
    expression: object.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')
  - name: wasGated
    expression: oldObject.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')
  # A status write cannot edit the request, because nothing would raise the attempt.
  - name: editable
    expression: variables.wasGated && variables.gated && !variables.isStatus
  - name: changedAnnotations
    expression: >-
      variables.annotations.filter(k, k.startsWith('sluice.dev/')
        && !(k in variables.oldAnnotations && variables.oldAnnotations[k] == variables.annotations[k]))
      + variables.oldAnnotations.filter(k, k.startsWith('sluice.dev/') && !(k in variables.annotations))
  - name: changedLabels
    expression: >-
      variables.labels.filter(k, k.startsWith('sluice.dev/')
        && !(k in variables.oldLabels && variables.oldLabels[k] == variables.labels[k]))
      + variables.oldLabels.filter(k, k.startsWith('sluice.dev/') && !(k in variables.labels))
  - name: attempt
    expression: variables.annotations[?'sluice.dev/attempt'].orValue('0')
  - name: oldAttempt
    expression: variables.oldAnnotations[?'sluice.dev/attempt'].orValue('0')
  # Whether an input of the grant changed. Any label counts, because a family can read the worker name from any label.
  - name: edited
    expression: >-
      variables.labels != variables.oldLabels
      || variables.changedAnnotations.exists(k, k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/if-missing'])
  # Whether the attempt rose by one, as the "attempt" policy does on every edit. It does not matter who raised it:
  # raising the attempt can only invalidate leases.
  - name: raised
    expression: >-
      variables.oldAttempt.matches('^[0-9]{1,9}$') && variables.attempt == string(int(variables.oldAttempt) + 1)
  - name: deniedAnnotations
    expression: >-
      variables.changedAnnotations.filter(k, !(variables.editable
        && (k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest']
            || (k == 'sluice.dev/attempt' && variables.edited && variables.raised))))
  - name: deniedLabels
    expression: >-
      variables.changedLabels.filter(k, !(variables.editable && k == 'sluice.dev/worker'))
  # The "end" policy removes the finalizer in the write in which the kubelet reports termination.
  - name: confirms
    expression: >-
      variables.isStatus && !object.metadata.?finalizers.orValue([]).exists(f, f.startsWith('sluice.dev/'))
      && ((object.spec.?nodeName.orValue('') == '' && has(object.metadata.deletionTimestamp))
        || (object.status.?phase.orValue('') in ['Succeeded', 'Failed']
        && object.status.?containerStatuses.orValue([]).size() >= object.spec.containers.size()
        && (object.status.?containerStatuses.orValue([]) + object.status.?initContainerStatuses.orValue([])
            + object.status.?ephemeralContainerStatuses.orValue([])).all(c, has(c.state) && (has(c.state.terminated)
          || (!has(c.state.running)
            && object.status.?conditions.orValue([]).exists(s, s.type == 'PodReadyToStartContainers' && s.status == 'False'
              && (object.status.conditions.exists(d, d.type == 'Ready' && d.status == 'False'
                  && d.?reason.orValue('') in ['PodFailed', 'PodCompleted'])
                || (has(object.metadata.deletionTimestamp) && (has(s.observedGeneration)
                  ? s.observedGeneration >= object.metadata.?generation.orValue(0)
                  : object.metadata.?deletionGracePeriodSeconds.orValue(1) == 0)))))))
        && !object.status.?conditions.orValue([]).exists(d, d.type == 'DisruptionTarget' && d.status == 'True'
          && d.?reason.orValue('') == 'DeletionByPodGC')))
  - name: bypasses
    expression: >-
      (request.userInfo.username == 'system:serviceaccount:sluice-system:sluice-cleanup'
        || authorizer.group('sluice.dev').resource('concurrencylimits').check('bypass').allowed())
  - name: isExempt
    expression: >-
      [object, oldObject].exists(version, version != null
      && (version.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
        || 'velero.io/restore-name' in version.metadata.?labels.orValue({})))
  - name: newMistakes
    expression: >-
      !variables.guarded || variables.isStatus ? []
      : (object.metadata.?annotations.orValue({}).filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
          .map(k, 'annotation ' + k + ' is unknown and has no effect; ' + (k == 'sluice'
          ? 'helm --set splits a key at its dots, so put a backslash before the dot of sluice.dev, and quote the argument'
          : 'supported annotations are sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority, if-missing and only-latest; set sluice.dev/worker as a label'))
        + object.metadata.?labels.orValue({}).filter(k, k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest']
            && !(k in object.metadata.?annotations.orValue({})
              && (size(object.metadata.labels[k]) > 4096 ? string(object.metadata.labels[k]) : string(object.metadata.labels[k]).split(',').map(e, e.trim()).join(','))
              == (size(object.metadata.?annotations.orValue({})[k]) > 4096 ? string(object.metadata.?annotations.orValue({})[k]) : string(object.metadata.?annotations.orValue({})[k]).split(',').map(e, e.trim()).join(','))))
          .map(k, 'label ' + k + ' has no effect: use annotations to request slots and locks, and move it to ' + 'metadata.' + 'annotations')
        + ((object.metadata.?annotations.orValue({})[?'sluice.dev/on-timeout'].orValue('') == 'Fail' && !('sluice.dev/timeout' in object.metadata.?annotations.orValue({})))
          ? ['annotation sluice.dev/on-timeout has no effect without a timeout: remove it, or add sluice.dev/timeout, such as 1h'] : []))
        .filter(message, !variables.isExempt
          && !(message in (oldObject.metadata.?annotations.orValue({}).filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
          .map(k, 'annotation ' + k + ' is unknown and has no effect; ' + (k == 'sluice'
          ? 'helm --set splits a key at its dots, so put a backslash before the dot of sluice.dev, and quote the argument'
          : 'supported annotations are sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority, if-missing and only-latest; set sluice.dev/worker as a label'))
        + oldObject.metadata.?labels.orValue({}).filter(k, k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest']
            && !(k in oldObject.metadata.?annotations.orValue({})
              && (size(oldObject.metadata.labels[k]) > 4096 ? string(oldObject.metadata.labels[k]) : string(oldObject.metadata.labels[k]).split(',').map(e, e.trim()).join(','))
              == (size(oldObject.metadata.?annotations.orValue({})[k]) > 4096 ? string(oldObject.metadata.?annotations.orValue({})[k]) : string(oldObject.metadata.?annotations.orValue({})[k]).split(',').map(e, e.trim()).join(','))))
          .map(k, 'label ' + k + ' has no effect: use annotations to request slots and locks, and move it to ' + 'metadata.' + 'annotations')
        + ((oldObject.metadata.?annotations.orValue({})[?'sluice.dev/on-timeout'].orValue('') == 'Fail' && !('sluice.dev/timeout' in oldObject.metadata.?annotations.orValue({})))
          ? ['annotation sluice.dev/on-timeout has no effect without a timeout: remove it, or add sluice.dev/timeout, such as 1h'] : []))))
  # The baseline for the checks of _grammar.tpl. Only the controller can change sluice.dev annotations in a status write.
  - name: before
    expression: "variables.isStatus ? variables.annotations : variables.oldAnnotations"
  # New or changed sluice.dev annotations.
  - name: fresh
    expression: >-
      variables.annotations.filter(k, k.startsWith('sluice.dev/')
        && !(k in variables.before && variables.before[k] == variables.annotations[k]))
  - name: tooLong
    expression: variables.fresh.filter(k, size(bytes(variables.annotations[k])) > 4096)
  # Nothing below reads more than 4096 bytes of an annotation.
  - name: judged
    expression: variables.fresh.filter(k, !(k in variables.tooLong))
  - name: slots
    expression: >-
      'sluice.dev/slots' in variables.judged
      ? variables.annotations['sluice.dev/slots'].split(',').map(e, e.trim()) : []
  - name: locks
    expression: >-
      'sluice.dev/locks' in variables.judged
      ? variables.annotations['sluice.dev/locks'].split(',').map(e, e.trim()) : []
  - name: badSlots
    expression: >-
      variables.slots.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=([1-9][0-9]{0,5}|1000000))?$')
        && e.substring(e.lastIndexOf('/') + 1).split('=')[0].replace(':', '--').size() <= 253))
  - name: rates
    expression: >-
      'sluice.dev/rate-limits' in variables.judged
      ? variables.annotations['sluice.dev/rate-limits'].split(',').map(e, e.trim()) : []
  - name: badRates
    expression: >-
      variables.rates.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=([1-9][0-9]{0,5}|1000000))?$')
        && e.substring(e.lastIndexOf('/') + 1).split('=')[0].replace(':', '--').size() <= 253))
  # A limit cannot be in both slots and rate-limits. Both are read, because either may be the one that changed.
  - name: slotNames
    expression: >-
      'sluice.dev/slots' in variables.annotations && size(variables.annotations['sluice.dev/slots']) <= 4096
      ? variables.annotations['sluice.dev/slots'].split(',').map(e, e.trim().split('=')[0]) : []
  - name: rateEntries
    expression: >-
      'sluice.dev/rate-limits' in variables.annotations
      && size(variables.annotations['sluice.dev/rate-limits']) <= 4096
      ? variables.annotations['sluice.dev/rate-limits'].split(',').map(e, e.trim()) : []
  - name: bothWays
    expression: >-
      variables.fresh.exists(k, k in ['sluice.dev/slots', 'sluice.dev/rate-limits'])
      && variables.slotNames.size() <= 64 && variables.rateEntries.size() <= 64
      ? variables.rateEntries.filter(e, e != '' && e.split('=')[0] in variables.slotNames) : []
  # A mode can be the last segment of an entry, but never the last segment of a key.
  - name: badLocks
    expression: >-
      variables.locks.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*$')
        && !e.matches('(^|/)(shared|exclusive)$')
        && !e.matches('(^|[/:])(shared|exclusive):(shared|exclusive)$')
        && e.substring(e.lastIndexOf('/') + 1).replace(':', '--').size()
           - (e.endsWith(':shared') ? 8 : e.endsWith(':exclusive') ? 11 : 0) <= 253))
  # The API server evaluates every message, even for a valid request, so the messages skip the controller too.
  validations:
  # An exported manifest contains its original's grant record, so "bypass" is no exemption. Users without it are left to
  # the validation of annotations below. A controller that runs under another user name is recognised by its field
  # manager. Ansible, Terraform and Velero send none.
  - expression: >-
      !variables.guarded || !('sluice.dev/granted' in variables.annotations)
      || variables.annotations[?'sluice.dev/granted'] == variables.oldAnnotations[?'sluice.dev/granted']
      || request.?options.?fieldManager.orValue('') == 'sluice' || !variables.bypasses
    message: >-
      a manifest cannot set the annotation sluice.dev/granted, which records the slots of another pod; remove
      sluice.dev/granted and sluice.dev/attempt from the exported manifest
    reason: Forbidden
  # Pipelines often apply manifests as cluster administrators, so "bypass" is no exemption.
  - expression: >-
      !variables.guarded || !('sluice.dev/rules' in variables.oldAnnotations)
      || !variables.changedAnnotations.exists(k, k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits']
        || (k == 'sluice.dev/rules' && variables.gated != variables.wasGated))
    message: >-
      the request cannot change, because pod rules apply to this pod (see its annotation sluice.dev/rules); create a new pod.
      To apply a manifest again, list the entries of the rules in it
    reason: Forbidden
  # "bypass" would not make a misspelt key or a first request work, so only the other messages mention it.
  - expression: '!variables.guarded || variables.deniedAnnotations.size() == 0 || variables.bypasses'
    messageExpression: >-
      !variables.guarded ? '' : 'annotation ' + variables.deniedAnnotations[0]
      + (variables.deniedAnnotations[0] in variables.annotations && (variables.deniedAnnotations[0].startsWith('sluice.dev/') ? !(variables.deniedAnnotations[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(variables.deniedAnnotations[0] in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || variables.deniedAnnotations[0].startsWith('sluice.dev/slot-names.')) : variables.deniedAnnotations[0].matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$'))
        ? ' is unknown; supported annotations are sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority, if-missing and only-latest; set sluice.dev/worker as a label'
        : variables.deniedAnnotations[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'] && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in variables.oldAnnotations) && !variables.wasGated
        ? ' cannot make an existing pod wait: set it in the pod template of the workload, or create a new pod with it'
        : (variables.deniedAnnotations[0] == 'sluice.dev/rules' && ('sluice.dev/rules' in variables.oldAnnotations)
          ? ': cannot change, because pod rules apply to this pod'
          : variables.deniedAnnotations[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest']
          ? ': cannot change after the pod has its slots; create a new pod'
          : ': only the Sluice controller may change it')
          + '. Users with the "bypass" verb on concurrencylimits.sluice.dev are exempt')
    reason: Forbidden
  - expression: '!variables.guarded || variables.deniedLabels.size() == 0 || variables.bypasses'
    messageExpression: >-
      !variables.guarded ? '' : 'label ' + variables.deniedLabels[0]
      + (variables.deniedLabels[0] in variables.labels && variables.deniedLabels[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest']
        ? ' has no effect: use annotations to request slots and locks'
        : (variables.deniedLabels[0] == 'sluice.dev/worker'
          ? ': cannot change after the pod has its slots; create a new pod'
          : ': only the Sluice controller may change it')
          + '. Users with the "bypass" verb on concurrencylimits.sluice.dev are exempt')
    reason: Forbidden
  # Annotations that were already too large before this policy was installed can still be shrunk incrementally.
  - expression: >-
      !variables.guarded || !variables.gated || variables.annotations == variables.oldAnnotations
      || variables.annotations.map(k, size(bytes(k)) + size(bytes(variables.annotations[k]))).sum() <= 131072
      || variables.annotations.map(k, size(bytes(k)) + size(bytes(variables.annotations[k]))).sum()
         <= variables.oldAnnotations.map(k, size(bytes(k)) + size(bytes(variables.oldAnnotations[k]))).sum()
    message: >-
      the annotations of this pod exceed 131072 bytes in total, which leaves too little space for
      the Sluice controller's annotations; make them smaller, or move large data to a ConfigMap
  # Denies edits that evade the "attempt" policy, through a later webhook or through pods/status. Adding a label is
  # allowed: no grant depended on its absence, and removing it again raises the attempt. This lets other policies and
  # webhooks add default labels on update. An attempt such as "timed-out" cannot be raised.
  - expression: >-
      !variables.guarded || !(variables.edited && variables.wasGated && variables.gated) || variables.raised
      || (variables.changedLabels.size() == 0 && variables.oldLabels.all(k, k in variables.labels && variables.labels[k] == variables.oldLabels[k]) && !variables.changedAnnotations.exists(k, k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/if-missing']))
      || !variables.oldAttempt.matches('^[0-9]{1,9}$')
    message: >-
      an edit to the request or labels of a waiting pod must raise its annotation sluice.dev/attempt by one. The
      "attempt" policy normally does this, but this edit was made by a later webhook, through pods/status, or on a pod
      without the label sluice.dev/managed
    reason: Forbidden
  - expression: "!variables.guarded || !(variables.wasGated && !variables.gated) || variables.bypasses"
    message: >-
      only the Sluice controller removes the scheduling gate sluice.dev/slots, once the pod has its slots. Removing it
      manually requires the "bypass" verb on concurrencylimits.sluice.dev
    reason: Forbidden
  - expression: >-
      !variables.guarded || object.metadata.?finalizers.orValue([]).filter(f, f.startsWith('sluice.dev/'))
        == oldObject.metadata.?finalizers.orValue([]).filter(f, f.startsWith('sluice.dev/'))
      || variables.confirms || variables.bypasses
    message: >-
      Sluice removes the finalizer sluice.dev/confirm-end once the pod's termination is confirmed; for a lost node,
      see "Release a dead holder" in the runbook. Removing it manually requires the "bypass" verb on
      concurrencylimits.sluice.dev
    reason: Forbidden
  - expression: >-
      !variables.guarded || variables.tooLong.size() == 0
    messageExpression: >-
      !variables.guarded ? '' : 'annotation ' + variables.tooLong[0] + ': too long; at most 4096 bytes are allowed'
  - expression: >-
      !variables.guarded || (variables.slots.size() <= 64 && variables.locks.size() <= 64 && variables.rates.size() <= 64)
    messageExpression: >-
      !variables.guarded ? '' : 'annotation sluice.dev/'
      + (variables.slots.size() > 64 ? 'slots' : variables.locks.size() > 64 ? 'locks' : 'rate-limits') + ': has '
      + string(variables.slots.size() > 64 ? variables.slots.size()
        : variables.locks.size() > 64 ? variables.locks.size() : variables.rates.size())
      + ' entries; at most 64 are allowed'
  - expression: >-
      !variables.guarded || variables.badSlots.size() == 0
    messageExpression: >-
      !variables.guarded ? '' : 'annotation sluice.dev/slots: entry ' + strings.quote(variables.badSlots[0].size() > 64 ? variables.badSlots[0].substring(0, 64) + '...' : variables.badSlots[0]) + (variables.badSlots[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not of the form [namespace/]limit[=slots], such as gpu, db=2 or licences/matlab: '
      + (variables.badSlots[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*=') && !variables.badSlots[0].matches('^[^=]*=([1-9][0-9]{0,5}|1000000)$')
        ? 'after "=", expected a whole number of slots from 1 to 1000000, without leading zeros'
          + (variables.badSlots[0].matches('^(cpu|memory|ephemeral-storage)=') ? '; to request a resource of a node, use resources.limits in the container'
            : variables.badSlots[0].matches('=.*/') ? '; set the rate in spec.decay of the limit' : '')
        : (variables.badSlots[0] == '' ? 'it is empty; remove the comma, or the annotation if it has no entries'
        : variables.badSlots[0].matches('^[^/=]*[.][^/=]*/')
        ? 'the part before "/" is not a namespace, which cannot contain "."; to request a resource of a node, use resources.limits in the container'
        : variables.badSlots[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=|$)')
        ? 'it is too long; a name may have at most 253 characters, with each ":" counting as two'
        : variables.badSlots[0].size() <= 253 && variables.badSlots[0].matches('^([-a-z0-9]+/)?[a-z0-9]+((--|[-.:])[a-z0-9]+)*(=[0-9]+)?$')
          && variables.badSlots[0].matches('--[^/]*$')
        ? '"--" is only for object names: write ' + variables.badSlots[0].find('^.*/') + variables.badSlots[0].find('[^/]*$').replace('--', ':')
        : 'use a-z and 0-9, separated by a single "-" or ".", with ":" between segments and "," between entries'))
  - expression: >-
      !variables.guarded || variables.badRates.size() == 0
    messageExpression: >-
      !variables.guarded ? '' : 'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.badRates[0].size() > 64 ? variables.badRates[0].substring(0, 64) + '...' : variables.badRates[0]) + (variables.badRates[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not of the form [namespace/]limit[=slots], such as api=3 or billing/api: '
      + (variables.badRates[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*=') && !variables.badRates[0].matches('^[^=]*=([1-9][0-9]{0,5}|1000000)$')
        ? 'after "=", expected a whole number of slots from 1 to 1000000, without leading zeros'
          + (variables.badRates[0].matches('^(cpu|memory|ephemeral-storage)=') ? '; to request a resource of a node, use resources.limits in the container'
            : variables.badRates[0].matches('=.*/') ? '; set the rate in spec.decay of the limit' : '')
        : (variables.badRates[0] == '' ? 'it is empty; remove the comma, or the annotation if it has no entries'
        : variables.badRates[0].matches('^[^/=]*[.][^/=]*/')
        ? 'the part before "/" is not a namespace, which cannot contain "."; to request a resource of a node, use resources.limits in the container'
        : variables.badRates[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=|$)')
        ? 'it is too long; a name may have at most 253 characters, with each ":" counting as two'
        : variables.badRates[0].size() <= 253 && variables.badRates[0].matches('^([-a-z0-9]+/)?[a-z0-9]+((--|[-.:])[a-z0-9]+)*(=[0-9]+)?$')
          && variables.badRates[0].matches('--[^/]*$')
        ? '"--" is only for object names: write ' + variables.badRates[0].find('^.*/') + variables.badRates[0].find('[^/]*$').replace('--', ':')
        : 'use a-z and 0-9, separated by a single "-" or ".", with ":" between segments and "," between entries'))
  - expression: >-
      !variables.guarded || variables.bothWays.size() == 0
    messageExpression: >-
      !variables.guarded ? '' : 'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.bothWays[0].size() > 64 ? variables.bothWays[0].substring(0, 64) + '...' : variables.bothWays[0]) + (variables.bothWays[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ': the limit is also listed in sluice.dev/slots; a pod can either hold its slots or use it as a rate limit, not both'
  - expression: >-
      !variables.guarded || variables.badLocks.size() == 0
    messageExpression: >-
      !variables.guarded ? '' : 'annotation sluice.dev/locks: entry ' + strings.quote(variables.badLocks[0].size() > 64 ? variables.badLocks[0].substring(0, 64) + '...' : variables.badLocks[0]) + (variables.badLocks[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not of the form [namespace/]lock[:shared|:exclusive], such as deploy or infra/schema:shared: '
      + (variables.badLocks[0].contains('=') ? 'a lock takes no slot count; use the name alone, or append ":shared"'
        : variables.badLocks[0].matches('(^|/)(shared|exclusive)$|(^|[/:])(shared|exclusive):(shared|exclusive)$')
        ? 'the last segment of a lock cannot be shared or exclusive: these are modes'
        : (variables.badLocks[0] == '' ? 'it is empty; remove the comma, or the annotation if it has no entries'
        : variables.badLocks[0].matches('^[^/=]*[.][^/=]*/')
        ? 'the part before "/" is not a namespace, which cannot contain "."; to request a resource of a node, use resources.limits in the container'
        : variables.badLocks[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=|$)')
        ? 'it is too long; a name may have at most 253 characters, with each ":" counting as two'
        : variables.badLocks[0].size() <= 253 && variables.badLocks[0].matches('^([-a-z0-9]+/)?[a-z0-9]+((--|[-.:])[a-z0-9]+)*(=[0-9]+)?$')
          && variables.badLocks[0].matches('--[^/]*$')
        ? '"--" is only for object names: write ' + variables.badLocks[0].find('^.*/') + variables.badLocks[0].find('[^/]*$').replace('--', ':')
        : 'use a-z and 0-9, separated by a single "-" or ".", with ":" between segments and "," between entries'))
  - expression: >-
      !variables.guarded || !('sluice.dev/timeout' in variables.judged)
      || (variables.annotations['sluice.dev/timeout'].matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$')
          && duration(variables.annotations['sluice.dev/timeout']) > duration('0s')
          && duration(variables.annotations['sluice.dev/timeout']) <= duration('8760h'))
    messageExpression: >-
      !variables.guarded ? '' : 'annotation sluice.dev/timeout: '
      + strings.quote(variables.annotations['sluice.dev/timeout'].size() > 64 ? variables.annotations['sluice.dev/timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/timeout']) + (variables.annotations['sluice.dev/timeout'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not a duration: expected up to four numbers with units h, m, s or ms, such as 1h30m, longer than 0s and at most 8760h'
  - expression: >-
      !variables.guarded || !('sluice.dev/on-timeout' in variables.judged)
      || variables.annotations['sluice.dev/on-timeout'] in ['Wait', 'Fail']
    messageExpression: >-
      !variables.guarded ? '' : 'annotation sluice.dev/on-timeout: '
      + strings.quote(variables.annotations['sluice.dev/on-timeout'].size() > 64 ? variables.annotations['sluice.dev/on-timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/on-timeout']) + (variables.annotations['sluice.dev/on-timeout'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)') + ' is neither Wait nor Fail'
  - expression: >-
      !variables.guarded || !('sluice.dev/if-missing' in variables.judged)
      || variables.annotations['sluice.dev/if-missing'] in ['Wait', 'Ignore']
    messageExpression: >-
      !variables.guarded ? '' : 'annotation sluice.dev/if-missing: '
      + strings.quote(variables.annotations['sluice.dev/if-missing'].size() > 64 ? variables.annotations['sluice.dev/if-missing'].substring(0, 64) + '...' : variables.annotations['sluice.dev/if-missing']) + (variables.annotations['sluice.dev/if-missing'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is neither Wait nor Ignore'
  - expression: >-
      !variables.guarded || !('sluice.dev/only-latest' in variables.judged)
      || (variables.annotations['sluice.dev/only-latest'].matches('^[a-z0-9]+([-.][a-z0-9]+)*$')
          && variables.annotations['sluice.dev/only-latest'].size() <= 63)
    messageExpression: >-
      !variables.guarded ? '' : 'annotation sluice.dev/only-latest: '
      + strings.quote(variables.annotations['sluice.dev/only-latest'].size() > 64 ? variables.annotations['sluice.dev/only-latest'].substring(0, 64) + '...' : variables.annotations['sluice.dev/only-latest']) + (variables.annotations['sluice.dev/only-latest'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not a valid name: expected at most 63 characters a-z and 0-9, separated by a single "-" or ".", such as deploy-shop'
  - expression: >-
      !variables.guarded || !('sluice.dev/priority' in variables.judged)
      || (variables.annotations['sluice.dev/priority'].matches('^(0|-?[1-9][0-9]{0,9})$')
          && int(variables.annotations['sluice.dev/priority']) >= -2147483648
          && int(variables.annotations['sluice.dev/priority']) <= 2147483647)
    messageExpression: >-
      !variables.guarded ? '' : 'annotation sluice.dev/priority: '
      + strings.quote(variables.annotations['sluice.dev/priority'].size() > 64 ? variables.annotations['sluice.dev/priority'].substring(0, 64) + '...' : variables.annotations['sluice.dev/priority']) + (variables.annotations['sluice.dev/priority'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not a whole number from -2147483648 to 2147483647'
  - expression: variables.newMistakes.size() == 0
    messageExpression: "variables.newMistakes.size() == 0 ? '' : variables.newMistakes[0]"
  - expression: >-
      !variables.caged || (dyn(object.metadata).all(k, k in ['annotations', 'labels', 'finalizers', 'managedFields', 'resourceVersion', 'generation'] || (k in dyn(oldObject.metadata) && dyn(object.metadata)[k] == dyn(oldObject.metadata)[k]))
        && dyn(oldObject.metadata).all(k, k in ['annotations', 'labels', 'finalizers', 'managedFields', 'resourceVersion', 'generation'] || k in dyn(object.metadata)))
    message: Sluice's service account may not change this part of a pod's metadata
    reason: Forbidden
  - expression: >-
      !variables.caged
      || (variables.annotations.all(k, (k in variables.oldAnnotations && variables.annotations[k] == variables.oldAnnotations[k])
           || ((k.startsWith('sluice.dev/') || k in ['openshift.io/scc', 'security.openshift.io/validated-scc-subject-type']) ? variables.wasGated : (variables.wasGated || variables.oldAnnotations.exists(a, a.startsWith('sluice.dev/')))))
        && variables.oldAnnotations.all(k, k in variables.annotations || (variables.wasGated && (k.startsWith('sluice.dev/') || k in ['openshift.io/scc', 'security.openshift.io/validated-scc-subject-type']))))
    message: >-
      Sluice's service account may only change sluice.dev annotations, and only while the pod is waiting at the gate
      sluice.dev/slots. Other policies may add or change annotations in its requests, but not remove any
    reason: Forbidden
  - expression: >-
      !variables.caged || variables.labels == variables.oldLabels
      || (variables.labels.all(k, k == 'sluice.dev/managed'
           || (k in variables.oldLabels ? variables.labels[k] == variables.oldLabels[k]
               : !k.startsWith('sluice.dev/') && (variables.wasGated || variables.oldAnnotations.exists(a, a.startsWith('sluice.dev/')))))
        && variables.oldLabels.all(k, k == 'sluice.dev/managed' || k in variables.labels))
    messageExpression: >-
      variables.labels == variables.oldLabels ? ''
      : "Sluice's service account may only change the label sluice.dev/managed. Other policies may add labels in its requests, but not change "
      + (variables.labels.filter(k, k in variables.oldLabels && variables.labels[k] != variables.oldLabels[k])
         + variables.oldLabels.filter(k, !(k in variables.labels))).filter(k, k != 'sluice.dev/managed').join(', ')
      + '. Another admission policy or webhook mutated this request; configure it to skip requests from ' + request.userInfo.username
    message: Sluice's service account may only change the label sluice.dev/managed
    reason: Forbidden
  - expression: >-
      !variables.caged
      || (object.metadata.?finalizers.orValue([]).all(f, f == 'sluice.dev/confirm-end'
           || f in oldObject.metadata.?finalizers.orValue([])
           || (!f.startsWith('sluice.dev/') && (variables.wasGated || variables.oldAnnotations.exists(a, a.startsWith('sluice.dev/')))))
        && oldObject.metadata.?finalizers.orValue([]).all(f, f == 'sluice.dev/confirm-end'
             || f in object.metadata.?finalizers.orValue([])))
    message: >-
      Sluice's service account may only change the finalizer sluice.dev/confirm-end. Other policies may add finalizers in its
      requests, but not remove any
    reason: Forbidden
  - expression: >-
      !variables.caged || !('sluice.dev/confirm-end' in object.metadata.?finalizers.orValue([]))
      || 'sluice.dev/confirm-end' in oldObject.metadata.?finalizers.orValue([])
      || (variables.wasGated && !variables.gated)
    message: Sluice's service account may add the finalizer sluice.dev/confirm-end only when it removes the gate sluice.dev/slots
    reason: Forbidden
  - expression: >-
      !variables.caged || ((dyn(object.spec).all(k, k == 'schedulingGates' || (k in dyn(oldObject.spec) && dyn(object.spec)[k] == dyn(oldObject.spec)[k]))
        && dyn(oldObject.spec).all(k, k == 'schedulingGates' || k in dyn(object.spec)))
        && object.spec.?schedulingGates.orValue([]).filter(g, g.name != 'sluice.dev/slots')
           == oldObject.spec.?schedulingGates.orValue([]).filter(g, g.name != 'sluice.dev/slots'))
    messageExpression: >-
      "Sluice's service account may only change the scheduling gate sluice.dev/slots in a pod's spec, not "
      + (dyn(object.spec).filter(k, !(k in dyn(oldObject.spec)) || dyn(object.spec)[k] != dyn(oldObject.spec)[k])
         + dyn(oldObject.spec).filter(k, !(k in dyn(object.spec)))).join(', ')
      + '. Another admission policy or webhook mutated this request; configure it to skip requests from ' + request.userInfo.username
    message: Sluice's service account may only change the scheduling gate sluice.dev/slots in a pod's spec
    reason: Forbidden
  - expression: >-
      !variables.caged || !variables.isStatus || (dyn(object).?status.orValue({}).all(k, k in ['phase', 'reason', 'message', 'conditions'] || (k in dyn(oldObject).?status.orValue({}) && dyn(object).?status.orValue({})[k] == dyn(oldObject).?status.orValue({})[k]))
        && dyn(oldObject).?status.orValue({}).all(k, k in ['phase', 'reason', 'message', 'conditions'] || k in dyn(object).?status.orValue({})))
    message: Sluice's service account may change only phase, reason, message and conditions of a pod's status
    reason: Forbidden
  - expression: >-
      !variables.caged || !variables.isStatus || (variables.wasGated && object.status.?phase.orValue('') == 'Failed'
        && variables.oldAnnotations[?'sluice.dev/attempt'].orValue('') == 'timed-out')
    message: Sluice's service account may write the status only of a pod that has timed out at the gate sluice.dev/slots
    reason: Forbidden
---
# Warns about the mistakes that the "request" and "template" policies do not deny, because they are already stored or the
# object is restored from a backup. It also warns about requests that are valid, but probably do not do what their user
# intends. kubectl prints the warning, and the write succeeds.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-hint
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Ignore
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods]
      scope: "*"
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [deployments, statefulsets, daemonsets, replicasets]
      scope: "*"
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs, cronjobs]
      scope: "*"
  matchConditions:
  # Skips objects that have a controller, as most pods do: a Deployment copies its annotations to its ReplicaSets, and
  # controllers ignore warnings. The remaining checks skip objects that do not use Sluice.
  - name: written-by-its-user
    expression: >-
      !(has(object.metadata.ownerReferences) && object.metadata.ownerReferences.exists(o, o.?controller.orValue(false)))
      && (request.kind.kind == 'Pod'
        ? (has(object.metadata.annotations) && object.metadata.annotations.exists(k, k.startsWith('sluice')))
          || (has(object.metadata.labels) && object.metadata.labels.exists(k, k.startsWith('sluice.dev/')))
        : (request.kind.kind == 'CronJob'
          ? [dyn(object), dyn(object).spec.jobTemplate, dyn(object).spec.jobTemplate.spec.template]
          : [dyn(object), dyn(object).spec.template]).exists(place, has(place.metadata)
          && ((has(place.metadata.annotations) && place.metadata.annotations.exists(k, k.startsWith('sluice')))
            || (has(place.metadata.labels) && place.metadata.labels.exists(k, k.startsWith('sluice.dev/'))))))
      && !(request.namespace in ['kube-system'])
  variables:
  - name: kind
    expression: request.kind.kind
  - name: hasJobSpec
    expression: variables.kind in ['Job', 'CronJob']
  - name: isServed
    expression: "!(request.namespace in ['kube-system'])"
  - name: isExempt
    expression: >-
      ([object, oldObject].exists(version, version != null
        && ((has(version.metadata.ownerReferences) && version.metadata.ownerReferences.exists(owner,
            owner.?controller.orValue(false) && (owner.apiVersion.startsWith('apps/') || owner.apiVersion.startsWith('batch/'))))
          || 'velero.io/restore-name' in version.metadata.?labels.orValue({})))
        || (request.operation == 'UPDATE' && object.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
          != oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))))
  - name: isOfOperator
    expression: >-
      object.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
  - name: job
    expression: "variables.kind == 'CronJob' ? object.spec.jobTemplate : object"
  - name: podTemplate
    expression: "variables.kind == 'Pod' ? object : variables.job.spec.template"
  - name: podAnnotations
    expression: variables.podTemplate.?metadata.?annotations.orValue({})
  - name: podLabels
    expression: variables.podTemplate.?metadata.?labels.orValue({})
  - name: jobAnnotations
    expression: "variables.hasJobSpec ? variables.job.?metadata.?annotations.orValue({}) : {}"
  # A request on the Job rather than in its pod template covers all of its pods together.
  - name: isWholeJob
    expression: >-
      variables.hasJobSpec && has(variables.job.metadata) && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in variables.job.metadata.?annotations.orValue({}))
          && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in variables.job.spec.template.?metadata.?annotations.orValue({}))
          && !('kueue.x-k8s.io/queue-name' in variables.job.metadata.?labels.orValue({}))
          && !variables.job.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
            && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
  # The only annotations that the controller reads.
  - name: effective
    expression: "variables.isWholeJob ? variables.jobAnnotations : variables.podAnnotations"
  # For a Job, both versions use the new value, because scaling a workload introduces no mistake.
  - name: parallelPods
    expression: >-
      !variables.hasJobSpec ? 1 : [(variables.kind == 'Job' ? object : variables.job).spec].map(spec,
          [int(spec.?parallelism.orValue(1)), int(spec.?completions.orValue(spec.?parallelism.orValue(1)))].min())[0]
  - name: unknownAnnotations
    expression: >-
      variables.podAnnotations.filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
        .map(k, [string(k), string(variables.podAnnotations[k])])
      + variables.jobAnnotations.filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
        .map(k, [string(k), string(variables.jobAnnotations[k])])
      + object.metadata.?annotations.orValue({}).filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
        .map(k, [string(k), string(object.metadata.?annotations.orValue({})[k])])
  # Tools often write the same annotations and labels on a workload and on its template, which is harmless.
  - name: misplacedAnnotations
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'].map(k, [k]
        + [dyn(object.metadata.?annotations.orValue({})), dyn(variables.jobAnnotations), dyn(variables.podAnnotations)]
          .filter(place, k in place && !(k in variables.effective
            && (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))
            == (size(variables.effective[k]) > 4096 ? string(variables.effective[k]) : string(variables.effective[k]).split(',').map(e, e.trim()).join(','))))
          .map(place, (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))))
        .filter(mistake, mistake.size() > 1)
  - name: requestLabels
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'].map(k, [k]
        + [dyn(object.metadata.?labels.orValue({})), dyn(variables.job.?metadata.?labels.orValue({})), dyn(variables.podLabels)]
          .filter(place, k in place && !(k in variables.effective
            && (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))
            == (size(variables.effective[k]) > 4096 ? string(variables.effective[k]) : string(variables.effective[k]).split(',').map(e, e.trim()).join(','))))
          .map(place, (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))))
        .filter(mistake, mistake.size() > 1)
  # Adding the timeout makes a stored `Fail` take effect, and so is a new mistake.
  - name: failedReplicas
    expression: >-
      variables.kind == 'Deployment' && variables.podAnnotations[?'sluice.dev/on-timeout'].orValue('') == 'Fail'
      ? [['sluice.dev/on-timeout', 'sluice.dev/timeout'].filter(k, k in variables.podAnnotations)] : []
  - name: missingTimeouts
    expression: >-
      (variables.effective[?'sluice.dev/on-timeout'].orValue('') == 'Fail' && !('sluice.dev/timeout' in variables.effective)) ? [['sluice.dev/on-timeout']] : []
  - name: limitsWithoutCount
    expression: >-
      variables.isWholeJob && variables.parallelPods > 1
      ? variables.effective[?'sluice.dev/slots'].orValue('').split(',').map(e, e.trim())
        .filter(e, e.matches('^[-a-z0-9./:]{1,320}$')).map(e, [e])
      : []
  - name: exclusiveLocks
    expression: >-
      variables.podAnnotations[?'sluice.dev/locks'].orValue('').split(',').map(e, e.trim())
        .filter(e, e.matches('^[-a-z0-9./:]{1,330}$') && !e.endsWith(':shared'))
  # Only one replica can run, and Kubernetes stops it only if all of them may be unavailable. It rounds a percentage down, and
  # allows one unavailable pod if the result and maxSurge are both 0. Both versions use the new number of replicas, so that
  # scaling is never denied. A Deployment without replicas will have at least one.
  - name: deadlockedRollouts
    expression: >-
      variables.kind == 'Deployment' && has(object.spec.strategy.rollingUpdate) && variables.exclusiveLocks.size() > 0
      && [string(object.spec.strategy.rollingUpdate.maxUnavailable)].all(written, [
        written.endsWith('%') ? int(written.replace('%', '')) * [int(object.spec.replicas), 1].max() / 100 : int(written),
        string(object.spec.strategy.rollingUpdate.maxSurge).matches('^0+%?$') ? 1 : 0].max() < [int(object.spec.replicas), 1].max())
      ? [['strategy']] : []
  # The label gets the holders counted. Both versions use a whole Job's new label, because removing it starts the Job manually.
  - name: excludedRequests
    expression: >-
      (variables.kind == 'Job' && variables.isWholeJob ? object : variables.isWholeJob ? variables.job : variables.podTemplate)
        .?metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true' ? []
      : ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].map(k, [k] + [dyn(object.metadata.?annotations.orValue({})), dyn(variables.jobAnnotations), dyn(variables.podAnnotations)]
        .filter(place, k in place).map(place, string(place[k]))).filter(mistake, mistake.size() > 1)
  # The same for the stored object. Variables are lazy, so these are evaluated only if an update has a mistake.
  - name: old_job
    expression: "variables.kind == 'CronJob' ? oldObject.spec.jobTemplate : oldObject"
  - name: old_podTemplate
    expression: "variables.kind == 'Pod' ? oldObject : variables.old_job.spec.template"
  - name: old_podAnnotations
    expression: variables.old_podTemplate.?metadata.?annotations.orValue({})
  - name: old_podLabels
    expression: variables.old_podTemplate.?metadata.?labels.orValue({})
  - name: old_jobAnnotations
    expression: "variables.hasJobSpec ? variables.old_job.?metadata.?annotations.orValue({}) : {}"
  - name: old_isWholeJob
    expression: >-
      variables.hasJobSpec && has(variables.old_job.metadata) && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in variables.old_job.metadata.?annotations.orValue({}))
          && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in variables.old_job.spec.template.?metadata.?annotations.orValue({}))
          && !('kueue.x-k8s.io/queue-name' in variables.old_job.metadata.?labels.orValue({}))
          && !variables.old_job.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
            && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
  - name: old_effective
    expression: "variables.old_isWholeJob ? variables.old_jobAnnotations : variables.old_podAnnotations"
  - name: old_parallelPods
    expression: >-
      !variables.hasJobSpec ? 1 : [(variables.kind == 'Job' ? object : variables.old_job).spec].map(spec,
          [int(spec.?parallelism.orValue(1)), int(spec.?completions.orValue(spec.?parallelism.orValue(1)))].min())[0]
  - name: old_unknownAnnotations
    expression: >-
      variables.old_podAnnotations.filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
        .map(k, [string(k), string(variables.old_podAnnotations[k])])
      + variables.old_jobAnnotations.filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
        .map(k, [string(k), string(variables.old_jobAnnotations[k])])
      + oldObject.metadata.?annotations.orValue({}).filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
        .map(k, [string(k), string(oldObject.metadata.?annotations.orValue({})[k])])
  - name: old_misplacedAnnotations
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'].map(k, [k]
        + [dyn(oldObject.metadata.?annotations.orValue({})), dyn(variables.old_jobAnnotations), dyn(variables.old_podAnnotations)]
          .filter(place, k in place && !(k in variables.old_effective
            && (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))
            == (size(variables.old_effective[k]) > 4096 ? string(variables.old_effective[k]) : string(variables.old_effective[k]).split(',').map(e, e.trim()).join(','))))
          .map(place, (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))))
        .filter(mistake, mistake.size() > 1)
  - name: old_requestLabels
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'].map(k, [k]
        + [dyn(oldObject.metadata.?labels.orValue({})), dyn(variables.old_job.?metadata.?labels.orValue({})), dyn(variables.old_podLabels)]
          .filter(place, k in place && !(k in variables.old_effective
            && (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))
            == (size(variables.old_effective[k]) > 4096 ? string(variables.old_effective[k]) : string(variables.old_effective[k]).split(',').map(e, e.trim()).join(','))))
          .map(place, (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))))
        .filter(mistake, mistake.size() > 1)
  - name: old_failedReplicas
    expression: >-
      variables.kind == 'Deployment' && variables.old_podAnnotations[?'sluice.dev/on-timeout'].orValue('') == 'Fail'
      ? [['sluice.dev/on-timeout', 'sluice.dev/timeout'].filter(k, k in variables.old_podAnnotations)] : []
  - name: old_missingTimeouts
    expression: >-
      (variables.old_effective[?'sluice.dev/on-timeout'].orValue('') == 'Fail' && !('sluice.dev/timeout' in variables.old_effective)) ? [['sluice.dev/on-timeout']] : []
  - name: old_limitsWithoutCount
    expression: >-
      variables.old_isWholeJob && variables.old_parallelPods > 1
      ? variables.old_effective[?'sluice.dev/slots'].orValue('').split(',').map(e, e.trim())
        .filter(e, e.matches('^[-a-z0-9./:]{1,320}$')).map(e, [e])
      : []
  - name: old_exclusiveLocks
    expression: >-
      variables.old_podAnnotations[?'sluice.dev/locks'].orValue('').split(',').map(e, e.trim())
        .filter(e, e.matches('^[-a-z0-9./:]{1,330}$') && !e.endsWith(':shared'))
  - name: old_deadlockedRollouts
    expression: >-
      variables.kind == 'Deployment' && has(oldObject.spec.strategy.rollingUpdate) && variables.old_exclusiveLocks.size() > 0
      && [string(oldObject.spec.strategy.rollingUpdate.maxUnavailable)].all(written, [
        written.endsWith('%') ? int(written.replace('%', '')) * [int(object.spec.replicas), 1].max() / 100 : int(written),
        string(oldObject.spec.strategy.rollingUpdate.maxSurge).matches('^0+%?$') ? 1 : 0].max() < [int(object.spec.replicas), 1].max())
      ? [['strategy']] : []
  - name: old_excludedRequests
    expression: >-
      (variables.kind == 'Job' && variables.old_isWholeJob ? object : variables.old_isWholeJob ? variables.old_job : variables.old_podTemplate)
        .?metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true' ? []
      : ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].map(k, [k] + [dyn(oldObject.metadata.?annotations.orValue({})), dyn(variables.old_jobAnnotations), dyn(variables.old_podAnnotations)]
        .filter(place, k in place).map(place, string(place[k]))).filter(mistake, mistake.size() > 1)
  - name: hasRequest
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in variables.effective)
  - name: jobMetadataPath
    expression: "(variables.kind == 'CronJob' ? 'spec.jobTemplate.' : '') + 'metadata.'"
  - name: podMetadataPath
    expression: >-
      variables.kind == 'Pod' ? 'metadata.' : (variables.kind == 'CronJob' ? 'spec.jobTemplate.' : '') + 'spec.template.metadata.'
  - name: effectivePath
    expression: "variables.isWholeJob ? variables.jobMetadataPath : variables.podMetadataPath"
  - name: new_excludedRequests
    expression: >-
      variables.isExempt || variables.isServed ? [] : variables.excludedRequests.filter(mistake,
        (request.operation == 'CREATE' || !variables.old_excludedRequests.exists(stored, mistake.all(part, part in stored))))
  - name: new_unknownAnnotations
    expression: >-
      variables.isExempt || !variables.isServed ? [] : variables.unknownAnnotations.filter(mistake,
        (request.operation == 'CREATE' || !variables.old_unknownAnnotations.exists(stored, mistake.all(part, part in stored)))
        && (!variables.isOfOperator
          || ((mistake[0].matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')
            || (!(mistake[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'])
              && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(r, r in variables.effective)))
            && !sets.contains(['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].filter(r, r == mistake[0] || !(mistake[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits']))
              .map(r, string(variables.effective[?r].orValue(''))).join(',').split(',')
              .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != ''),
              mistake.filter(part, part != mistake[0]).join(',').split(',')
              .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != '')))))
  - name: new_requestLabels
    expression: >-
      variables.isExempt || !variables.isServed ? [] : variables.requestLabels.filter(mistake,
        (request.operation == 'CREATE' || !variables.old_requestLabels.exists(stored, mistake.all(part, part in stored)))
        && (!variables.isOfOperator
          || ((mistake[0].matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')
            || (!(mistake[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'])
              && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(r, r in variables.effective)))
            && !sets.contains(['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].filter(r, r == mistake[0] || !(mistake[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits']))
              .map(r, string(variables.effective[?r].orValue(''))).join(',').split(',')
              .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != ''),
              mistake.filter(part, part != mistake[0]).join(',').split(',')
              .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != '')))))
  - name: new_misplacedAnnotations
    expression: >-
      variables.isExempt || !variables.isServed ? [] : variables.misplacedAnnotations.filter(mistake,
        (variables.hasRequest || mistake[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits']) &&
        (request.operation == 'CREATE' || !variables.old_misplacedAnnotations.exists(stored, mistake.all(part, part in stored)))
        && (!variables.isOfOperator
          || ((mistake[0].matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')
            || (!(mistake[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'])
              && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(r, r in variables.effective)))
            && !sets.contains(['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].filter(r, r == mistake[0] || !(mistake[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits']))
              .map(r, string(variables.effective[?r].orValue(''))).join(',').split(',')
              .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != ''),
              mistake.filter(part, part != mistake[0]).join(',').split(',')
              .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != '')))))
  - name: new_failedReplicas
    expression: >-
      variables.isExempt || !variables.isServed ? [] : variables.failedReplicas.filter(mistake,
        (request.operation == 'CREATE' || !variables.old_failedReplicas.exists(stored, mistake.all(part, part in stored)))
        && !variables.isOfOperator)
  - name: new_missingTimeouts
    expression: >-
      variables.isExempt || !variables.isServed ? [] : variables.missingTimeouts.filter(mistake,
        (request.operation == 'CREATE' || !variables.old_missingTimeouts.exists(stored, mistake.all(part, part in stored)))
        && !variables.isOfOperator)
  - name: new_limitsWithoutCount
    expression: >-
      variables.isExempt || !variables.isServed ? [] : variables.limitsWithoutCount.filter(mistake,
        (request.operation == 'CREATE' || !variables.old_limitsWithoutCount.exists(stored, mistake.all(part, part in stored))))
  - name: new_deadlockedRollouts
    expression: >-
      variables.isExempt || !variables.isServed ? [] : variables.deadlockedRollouts.filter(mistake,
        (request.operation == 'CREATE' || !variables.old_deadlockedRollouts.exists(stored, mistake.all(part, part in stored)))
        && !variables.isOfOperator)
  # The denial already gives the cause.
  - name: isDenied
    expression: >-
      variables.new_excludedRequests.size() > 0
      || variables.new_unknownAnnotations.size() > 0
      || variables.new_requestLabels.size() > 0
      || variables.new_misplacedAnnotations.size() > 0
      || variables.new_failedReplicas.size() > 0
      || variables.new_missingTimeouts.size() > 0
      || variables.new_limitsWithoutCount.size() > 0
      || variables.new_deadlockedRollouts.size() > 0
  # The "gate" policy has already removed the slot names, but the managed fields record that the user set them. A copy of a
  # granted pod also had a grant record.
  - name: managedAnnotationFields
    expression: >-
      variables.kind != 'Pod' ? []
      : dyn(object.metadata).?managedFields[?0].?fieldsV1[?'f:metadata'][?'f:annotations'].orValue({}).map(k, k)
  - name: slotNameAnnotations
    expression: >-
      'f:sluice.dev/granted' in variables.managedAnnotationFields ? []
      : variables.managedAnnotationFields.filter(k, k.startsWith('f:' + 'sluice.dev/slot-names.'))
        .map(k, k.substring(2))
  - name: worker
    expression: >-
      (variables.isWholeJob ? variables.job.metadata.?labels.orValue({}) : {})[?'sluice.dev/worker']
        .orValue(variables.podLabels[?'sluice.dev/worker'].orValue(''))
  # Entries such as gpu:2, which is Slurm's spelling of gpu=2. On a family, such a key overrides the label.
  - name: countsAsWorker
    expression: >-
      variables.worker == '' ? []
      : (variables.effective[?'sluice.dev/slots'].orValue('') + ',' + variables.effective[?'sluice.dev/rate-limits'].orValue(''))
        .split(',').map(e, e.trim())
        .filter(e, e.matches('^[-a-z0-9./:]{1,320}:[1-9][0-9]{0,5}$') && !e.endsWith(':' + variables.worker))
  # These fields exist only on servers with the feature gates GenericWorkload and WorkloadWithJob. With any policy, a gated
  # pod blocks the other pods of its group.
  - name: requestsSlotsInGroup
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in variables.podAnnotations)
      && (dyn(variables.podTemplate).spec.?schedulingGroup.hasValue()
        || (variables.hasJobSpec && dyn(variables.job.spec).?scheduling.hasValue()
          && (variables.parallelPods > 1 || dyn(variables.job.spec).scheduling.?schedulingPolicy.?gang.hasValue())))
  - name: reservedLabels
    expression: >-
      variables.podLabels.filter(k, k.startsWith('sluice.dev/') && !(k in ['sluice.dev/managed', 'sluice.dev/worker']))
  # A pod rule can add the request that the options of a pod template apply to.
  - name: optionsWithoutRequest
    expression: >-
      variables.hasRequest
      || variables.misplacedAnnotations.size() > 0 || variables.unknownAnnotations.size() > 0 ? []
      : ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'].filter(k, k in variables.effective)
  - name: priorityMax
    expression: >-
      variables.podTemplate.spec.?priority.orValue(0)
  - name: isPriorityLowered
    expression: >-
      variables.hasRequest && variables.effective[?'sluice.dev/priority'].orValue('').matches('^-?[0-9]{1,10}$')
      && (variables.kind == 'Pod' || !has(variables.podTemplate.spec.priorityClassName))
      && int(variables.effective['sluice.dev/priority']) > variables.priorityMax
  # The controller's label remains on a Job after its request is removed.
  - name: keysAllowedOnJob
    expression: "['sluice.dev/managed'] + (variables.isWholeJob ? ['sluice.dev/worker'] : [])"
  - name: misplacedLabels
    expression: >-
      variables.kind == 'Pod' ? []
      : object.metadata.?labels.orValue({}).filter(k,
          k.startsWith('sluice.dev/') && !(k in variables.podLabels)
          && !(variables.kind == 'Job' && k in variables.keysAllowedOnJob))
        + (variables.kind == 'CronJob' ? variables.job.?metadata.?labels.orValue({}) : {}).filter(k,
          k.startsWith('sluice.dev/') && !(k in variables.podLabels)
          && !(k in variables.keysAllowedOnJob))
  validations:
  - expression: >-
      variables.unknownAnnotations.size() == 0 || variables.isDenied
    messageExpression: >-
      'annotation ' + variables.unknownAnnotations[0][0] + ' is unknown and has no effect; ' + (variables.unknownAnnotations[0][0] == 'sluice'
        ? 'helm --set splits a key at its dots, so put a backslash before the dot of sluice.dev, and quote the argument'
        : 'supported annotations are sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority, if-missing and only-latest; set sluice.dev/worker as a label')
  - expression: variables.slotNameAnnotations.size() == 0
    messageExpression: >-
      'annotation ' + variables.slotNameAnnotations[0]
      + ' was removed: a pod gets any free name and cannot choose one. Remove it'
      + ' from the manifest; to select a particular resource, give that resource a separate limit or lock'
  - expression: >-
      variables.limitsWithoutCount.size() == 0 || variables.isDenied
      || (variables.kind == 'Job' && request.operation == 'UPDATE' && dyn(object.spec).?parallelism == dyn(oldObject.spec).?parallelism)
    messageExpression: >-
      'up to ' + string(variables.parallelPods) + ' pods of this Job run in parallel on one slot of ' + variables.limitsWithoutCount[0][0]
      + ': for one slot per pod, move the annotation to ' + variables.podMetadataPath + 'annotations, or write '
      + variables.limitsWithoutCount[0][0] + '=' + string(variables.parallelPods)
      + ' to start the pods together. If they do share one slot, write ' + variables.limitsWithoutCount[0][0] + '=1'
  - expression: variables.countsAsWorker.size() == 0
    messageExpression: >-
      variables.countsAsWorker.map(e, 'a number after a colon is a name, not a count, so ' + e
        + ' ignores the label sluice.dev/worker=' + variables.worker + ': for that many slots, write '
        + e.substring(0, e.lastIndexOf(':')) + '=' + e.substring(e.lastIndexOf(':') + 1)
        + '. If you mean the name, write ' + e + '=1')[0]
  - expression: "!variables.requestsSlotsInGroup"
    message: >-
      Sluice grants slots to each pod separately, but the scheduler starts no pod of a gang or other scheduling group while
      one is gated, so pods that hold some of the slots can wait forever. Request all of the group's slots in the
      annotations of a Job, and none in the pod template, or remove spec.scheduling and spec.schedulingGroup
  - expression: >-
      variables.deadlockedRollouts.size() == 0 || variables.isDenied
      || (request.operation == 'UPDATE' && dyn(object.spec).replicas in [0, int(dyn(oldObject.spec).replicas)] && dyn(object.spec).strategy == dyn(oldObject.spec).strategy && variables.podTemplate == variables.old_podTemplate)
    messageExpression: >-
      'a rolling update of this Deployment can never finish: new pods wait for the exclusive lock '
      + variables.exclusiveLocks[0] + ', and the old pod keeps it until they are ready. Set "maxUnavailable: 100%" in'
      + ' spec.strategy.rollingUpdate; see "Deployments: rolling updates can deadlock" in the manual'
  - expression: variables.reservedLabels.size() == 0 || variables.isDenied
    messageExpression: >-
      'label ' + variables.reservedLabels[0]
      + (variables.reservedLabels[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest']
        ? ' has no effect: use annotations to request slots and locks'
        : ' has a prefix that is reserved for Sluice: use annotations to request slots and locks, and sluice.dev/worker or your own prefix for perWorker.podLabel')
  - expression: >-
      !(variables.kind in ['Deployment', 'ReplicaSet'])
      || variables.podAnnotations[?'sluice.dev/on-timeout'].orValue('') != 'Fail' || variables.isDenied
    messageExpression: >-
      'sluice.dev/on-timeout: Fail leaves a failed pod behind on every timeout, because a ' + variables.kind
      + ' replaces failed pods without deleting them; remove the annotation to keep the pods waiting'
  - expression: >-
      variables.misplacedAnnotations.size() == 0 || variables.isDenied
    messageExpression: >-
      'annotation ' + variables.misplacedAnnotations[0][0] + ' has no effect '
      + (variables.isWholeJob
        ? 'outside the Job, which requests slots as a whole: move it to ' + variables.jobMetadataPath + 'annotations'
        : variables.misplacedAnnotations[0][0] != 'sluice.dev/only-latest'
        ? (variables.hasJobSpec && 'kueue.x-k8s.io/queue-name' in variables.job.?metadata.?labels.orValue({})
            ? 'on a Job that Kueue starts (label kueue.x-k8s.io/queue-name)'
            : variables.kind == 'Job' && variables.isOfOperator ? 'on a Job that another controller starts'
            : 'outside the pod template')
          + ': move it to ' + variables.podMetadataPath + 'annotations'
        : variables.hasJobSpec && variables.hasRequest
        ? 'on a request in the pod template: move the request to ' + variables.jobMetadataPath + 'annotations'
        : 'except on a pod or a Job with its own request: remove it from the annotations')
      + ' of this ' + variables.kind
      + (variables.misplacedAnnotations[0][0] in variables.effective ? ', and merge it with the different value there' : '')
  - expression: >-
      variables.missingTimeouts.size() == 0 || variables.isDenied
    messageExpression: >-
      'annotation sluice.dev/on-timeout has no effect without a timeout: remove it, or add sluice.dev/timeout, such as 1h'
  - expression: variables.optionsWithoutRequest.size() == 0
    messageExpression: >-
      'annotation ' + variables.optionsWithoutRequest[0]
      + ' has no effect without a request: remove it, or add sluice.dev/slots, sluice.dev/locks or sluice.dev/rate-limits'
  - expression: "!variables.isPriorityLowered"
    messageExpression: >-
      'annotation sluice.dev/priority is lowered to ' + string(variables.priorityMax)
      + (variables.kind == 'Pod' ? '' : ', unless the default PriorityClass is higher')
      + ': remove it and use a PriorityClass, or ask a cluster administrator to raise the chart value controller.maxPriority'
  - expression: variables.misplacedLabels.size() == 0 || variables.isDenied
    messageExpression: >-
      'label ' + variables.misplacedLabels[0] + ' has no effect outside the pod template: move it to '
      + variables.podMetadataPath + (variables.misplacedLabels[0] == 'sluice.dev/worker' ? 'labels' : 'annotations')
      + ' of this ' + variables.kind
---
# Least-privilege rules for Sluice's service accounts. RBAC can only grant "patch jobs", which includes changing images.
# The controller and the uninstall hook can change a Job's sluice.dev/managed label and, while the Job is waiting for
# slots:
#
# - sluice.dev annotations and `suspend`;
# - `parallelism` to 0 and `activeDeadlineSeconds` to 1 after the Job has timed out, so that it fails without creating a
#   pod.
#
# Other policies and webhooks can mutate Sluice's writes. So a write to a Job that requests slots can also add labels
# and finalizers, and add or change annotations, outside sluice.dev. This includes the pod template of a waiting Job,
# because pod policies often mutate workloads too. Existing entries must be preserved.
#
# These rules apply in every namespace, served or not.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-job-cage
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [jobs, jobs/status]
      scope: "*"
  matchConditions:
  - name: our-accounts
    expression: >-
      request.userInfo.username in ['system:serviceaccount:sluice-system:sluice', 'system:serviceaccount:sluice-system:sluice-cleanup']
  variables:
  - name: wasWaiting
    expression: >-
      (oldObject.spec.?suspend.orValue(false)
        && oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && !('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({}))
        && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in oldObject.metadata.?labels.orValue({}))
        && !oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/')))))
  - name: hasTimedOut
    expression: variables.wasWaiting && oldObject.metadata.?annotations[?'sluice.dev/attempt'].orValue('') == 'timed-out'
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: oldAnnotations
    expression: oldObject.metadata.?annotations.orValue({})
  - name: labels
    expression: object.metadata.?labels.orValue({})
  - name: oldLabels
    expression: oldObject.metadata.?labels.orValue({})
  # Sluice's accounts cannot make this true for another Job: they can write sluice.dev annotations only while a Job is
  # waiting.
  - name: usesSluice
    expression: variables.oldAnnotations.exists(k, k.startsWith('sluice.dev/'))
  # dyn allows comparing key by key, which also covers fields added by future Kubernetes versions.
  - name: metadata
    expression: dyn(object.metadata)
  - name: oldMetadata
    expression: dyn(oldObject.metadata)
  - name: spec
    expression: dyn(object.spec)
  - name: oldSpec
    expression: dyn(oldObject.spec)
  # The API server maintains the last three.
  - name: writableMetadata
    expression: "['annotations', 'labels', 'finalizers', 'managedFields', 'resourceVersion', 'generation']"
  - name: writableSpec
    expression: "variables.hasTimedOut ? ['suspend', 'parallelism', 'activeDeadlineSeconds'] : variables.wasWaiting ? ['suspend'] : []"
  - name: podMetadata
    expression: dyn(object.spec.template).?metadata.orValue({})
  - name: oldPodMetadata
    expression: dyn(oldObject.spec.template).?metadata.orValue({})
  # Whether the only changes to the pod template are added labels, and added or changed annotations. Limited to waiting
  # Jobs, because the API server rejects such changes later.
  - name: onlyAddsPodMetadata
    expression: >-
      variables.wasWaiting && variables.spec.template.?spec == variables.oldSpec.template.?spec
      && variables.podMetadata.all(k, k in ['annotations', 'labels']
           || (k in variables.oldPodMetadata && variables.podMetadata[k] == variables.oldPodMetadata[k]))
      && variables.oldPodMetadata.all(k, k in variables.podMetadata)
      && variables.podMetadata.?labels.orValue({}).all(k, k in variables.oldPodMetadata.?labels.orValue({})
           ? variables.podMetadata.labels[k] == variables.oldPodMetadata.labels[k] : !k.startsWith('sluice.dev/'))
      && variables.oldPodMetadata.?labels.orValue({}).all(k, k in variables.podMetadata.?labels.orValue({}))
      && variables.podMetadata.?annotations.orValue({}).all(k, !k.startsWith('sluice.dev/')
           || (k in variables.oldPodMetadata.?annotations.orValue({})
              && variables.podMetadata.annotations[k] == variables.oldPodMetadata.annotations[k]))
      && variables.oldPodMetadata.?annotations.orValue({}).all(k, k in variables.podMetadata.?annotations.orValue({}))
  validations:
  - expression: request.?subResource.orValue('') == ''
    message: Sluice's service account may not write the status of a Job
    reason: Forbidden
  - expression: >-
      variables.metadata.all(k, k in variables.writableMetadata
        || (k in variables.oldMetadata && variables.metadata[k] == variables.oldMetadata[k]))
      && variables.oldMetadata.all(k, k in variables.writableMetadata || k in variables.metadata)
    message: Sluice's service account may not change this part of a Job's metadata
    reason: Forbidden
  - expression: >-
      variables.annotations.all(k, (k in variables.oldAnnotations && variables.annotations[k] == variables.oldAnnotations[k])
        || (k.startsWith('sluice.dev/') ? variables.wasWaiting : variables.usesSluice))
      && variables.oldAnnotations.all(k, (variables.wasWaiting && k.startsWith('sluice.dev/')) || k in variables.annotations)
    message: >-
      Sluice's service account may only change sluice.dev annotations, and only while the Job is waiting for slots.
      Other policies may add or change annotations in its requests, but not remove any
    reason: Forbidden
  # The API server copies the pod template's labels to a Job that has none, which happens when Sluice removes the only
  # label.
  - expression: >-
      variables.labels.all(k, k == 'sluice.dev/managed'
        || (k in variables.oldLabels ? variables.labels[k] == variables.oldLabels[k]
            : (variables.usesSluice && !k.startsWith('sluice.dev/'))
              || object.spec.template.?metadata.?labels[?k].orValue('') == variables.labels[k]))
      && variables.oldLabels.all(k, k == 'sluice.dev/managed' || k in variables.labels)
    messageExpression: >-
      "Sluice's service account may only change the label sluice.dev/managed. Other policies may add labels in its requests, but not change "
      + (variables.labels.filter(k, k in variables.oldLabels && variables.labels[k] != variables.oldLabels[k])
         + variables.oldLabels.filter(k, !(k in variables.labels))).filter(k, k != 'sluice.dev/managed').join(', ')
      + '. Another admission policy or webhook mutated this request; configure it to skip requests from ' + request.userInfo.username
    message: Sluice's service account may only change the label sluice.dev/managed
    reason: Forbidden
  - expression: >-
      object.metadata.?finalizers.orValue([]).all(f, f in oldObject.metadata.?finalizers.orValue([])
        || (variables.usesSluice && !f.startsWith('sluice.dev/')))
      && oldObject.metadata.?finalizers.orValue([]).all(f, f in object.metadata.?finalizers.orValue([]))
    message: >-
      Sluice's service account may not change the finalizers of a Job. Other policies may add finalizers in its requests,
      but not remove any
    reason: Forbidden
  - expression: >-
      variables.spec.all(k, k in variables.writableSpec
        || (k in variables.oldSpec && variables.spec[k] == variables.oldSpec[k])
        || (k == 'template' && variables.onlyAddsPodMetadata))
      && variables.oldSpec.all(k, k in variables.writableSpec || k in variables.spec)
    messageExpression: >-
      "Sluice's service account may only change suspend in a Job's spec, and only while the Job is waiting for slots, not "
      + (variables.spec.filter(k, !(k in variables.oldSpec) || variables.spec[k] != variables.oldSpec[k])
         + variables.oldSpec.filter(k, !(k in variables.spec))).join(', ')
      + '. Another admission policy or webhook mutated this request; configure it to skip requests from ' + request.userInfo.username
    message: Sluice's service account may only change suspend in a Job's spec, and only while the Job is waiting for slots
    reason: Forbidden
  # The uninstall hook starts every waiting Job.
  - expression: >-
      !variables.hasTimedOut || object.spec.?suspend.orValue(false)
      || (object.spec.?parallelism.orValue(1) == 0 && object.spec.?activeDeadlineSeconds.orValue(0) == 1)
      || request.userInfo.username == 'system:serviceaccount:sluice-system:sluice-cleanup'
    message: Sluice's service account may start a Job that has timed out only with parallelism 0 and activeDeadlineSeconds 1
    reason: Forbidden
---
# Only the controller and users with the "bypass" verb on concurrencylimits.sluice.dev can change Sluice's state on a
# Job that requests slots as a whole. Other users can edit the request of a waiting Job, but cannot start it. No user can
# start a Job that the controller is failing, or let one run more pods than its slots are for.
#
# The match conditions inspect oldObject, because a user could remove the label first.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-job-guard
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [jobs, jobs/status]
      scope: "*"
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  - name: was-managed
    expression: >-
      oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
      || 'sluice.dev/granted' in object.metadata.?annotations.orValue({})
  - name: not-the-controller
    expression: request.userInfo.username != 'system:serviceaccount:sluice-system:sluice'
  # A granted Job keeps its slots if its request is removed.
  - name: requested-as-a-whole
    expression: >-
      'sluice.dev/granted' in oldObject.metadata.?annotations.orValue({})
      || (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in oldObject.metadata.?labels.orValue({}))
        && !oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
  variables:
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: oldAnnotations
    expression: oldObject.metadata.?annotations.orValue({})
  - name: wasWaiting
    expression: >-
      (oldObject.spec.?suspend.orValue(false)
        && oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && !('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({}))
        && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in oldObject.metadata.?labels.orValue({}))
        && !oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/')))))
  - name: isStatus
    expression: request.?subResource.orValue('') == 'status'
  - name: labels
    expression: object.metadata.?labels.orValue({})
  - name: oldLabels
    expression: oldObject.metadata.?labels.orValue({})
  - name: podLabels
    expression: object.spec.template.?metadata.?labels.orValue({})
  - name: oldPodLabels
    expression: oldObject.spec.template.?metadata.?labels.orValue({})
  - name: keepsRequest
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/if-missing'].all(k, variables.annotations[?k] == variables.oldAnnotations[?k])
  - name: keepsGrant
    expression: variables.annotations[?'sluice.dev/granted'] == variables.oldAnnotations[?'sluice.dev/granted']
  - name: keepsAttempt
    expression: variables.annotations[?'sluice.dev/attempt'] == variables.oldAnnotations[?'sluice.dev/attempt']
  - name: edited
    expression: variables.labels != variables.oldLabels || variables.podLabels != variables.oldPodLabels || !variables.keepsRequest
  # Whether the write at most adds labels, none of which is ours.
  - name: onlyAddsLabels
    expression: >-
      variables.keepsRequest
      && variables.oldLabels.all(k, variables.labels[?k] == variables.oldLabels[?k])
      && variables.oldPodLabels.all(k, variables.podLabels[?k] == variables.oldPodLabels[?k])
      && variables.labels.all(k, !k.startsWith('sluice.dev/') || k in variables.oldLabels)
  - name: oldAttempt
    expression: variables.oldAnnotations[?'sluice.dev/attempt'].orValue('0')
  - name: canRaise
    expression: variables.oldAttempt.matches('^[0-9]{1,9}$')
  # Whether the attempt rose by one, as the "job-attempt" policy does on every edit.
  - name: raised
    expression: >-
      variables.canRaise && variables.annotations[?'sluice.dev/attempt'].orValue('0') == string(int(variables.oldAttempt) + 1)
  - name: raisedForEdit
    expression: variables.wasWaiting && variables.edited && variables.raised && !variables.isStatus
  - name: setsGrant
    expression: "'sluice.dev/granted' in variables.annotations && !variables.keepsGrant"
  # An adopted Job has no grant record, so its annotations define what it holds.
  - name: wasAdopted
    expression: "!variables.wasWaiting && !('sluice.dev/granted' in variables.oldAnnotations)"
  # The controller resumes a timed-out or superseded Job with parallelism 0 and a deadline of one second, so that it fails
  # without creating a pod. Once it has finished, no edit can start it.
  - name: isBeingFailed
    expression: >-
      variables.oldAttempt == 'timed-out' && oldObject.spec.?parallelism.orValue(1) == 0 && !oldObject.spec.?suspend.orValue(false)
      && !oldObject.?status.?conditions.orValue([]).exists(c, c.type in ['Failed', 'Complete'] && c.status == 'True')
  - name: keepsManagedLabel
    expression: variables.labels[?'sluice.dev/managed'].orValue('') == variables.oldLabels[?'sluice.dev/managed'].orValue('')
  # Without the attempt or the label, this policy would not recognise the Job in the next write.
  - name: keepsFailing
    expression: >-
      object.spec.?parallelism.orValue(1) == 0 && !object.spec.?suspend.orValue(false)
      && object.spec.?activeDeadlineSeconds == oldObject.spec.?activeDeadlineSeconds
      && variables.keepsAttempt && variables.keepsManagedLabel
  - name: parallelPods
    expression: >-
      [object.spec].map(spec,
        [int(spec.?parallelism.orValue(1)), int(spec.?completions.orValue(spec.?parallelism.orValue(1)))].min())[0]
  - name: addsPods
    expression: >-
      ([object.spec].map(spec,
        [int(spec.?parallelism.orValue(1)), int(spec.?completions.orValue(spec.?parallelism.orValue(1)))].min())[0]
        > [oldObject.spec].map(spec,
        [int(spec.?parallelism.orValue(1)), int(spec.?completions.orValue(spec.?parallelism.orValue(1)))].min())[0]
        && !oldObject.?status.?conditions.orValue([]).exists(c, c.type in ['Failed', 'Complete'] && c.status == 'True'))
  - name: counts
    expression: >-
      variables.annotations[?'sluice.dev/slots'].orValue('').split(',').map(e, e.trim()).filter(e, e != '')
        .map(e, e.matches('=[0-9]{1,7}$') ? int(e.find('[0-9]+$')) : 1)
  - name: oldCounts
    expression: >-
      variables.oldAnnotations[?'sluice.dev/slots'].orValue('').split(',').map(e, e.trim()).filter(e, e != '')
        .map(e, e.matches('=[0-9]{1,7}$') ? int(e.find('[0-9]+$')) : 1)
  # The record has no counts for locks and rates.
  - name: grantedCounts
    expression: >-
      variables.oldAnnotations[?'sluice.dev/granted'].orValue('').findAll('"slots":[0-9]{1,10}').map(field, int(field.split(':')[1]))
  # The most pods that the grant record allows, if it has a limit. A Job that was granted without pods gets one slot per pod.
  - name: grantedPods
    expression: >-
      variables.grantedCounts.size() == 0 ? []
      : variables.oldAnnotations[?'sluice.dev/granted'].orValue('').findAll('"parallelPods":[0-9]{1,10}').map(field, int(field.split(':')[1]))
        .map(pods, pods == 0 ? variables.grantedCounts.min() : pods)
  - name: bypasses
    expression: >-
      (request.userInfo.username == 'system:serviceaccount:sluice-system:sluice-cleanup'
        || authorizer.group('sluice.dev').resource('concurrencylimits').check('bypass').allowed())
  validations:
  # An exported manifest contains its original's grant record, so "bypass" is no exemption. A controller that runs under
  # another user name is recognised by its field manager. Ansible, Terraform and Velero send none.
  - expression: >-
      !variables.setsGrant || request.?options.?fieldManager.orValue('') == 'sluice' || !variables.bypasses
    message: >-
      a manifest cannot set the annotation sluice.dev/granted, which records the slots of another Job; remove
      sluice.dev/granted and sluice.dev/attempt from the exported manifest
    reason: Forbidden
  - expression: >-
      (variables.keepsGrant && (variables.keepsAttempt || variables.raisedForEdit)) || variables.bypasses
    message: >-
      only the Sluice controller may change the annotations sluice.dev/granted and sluice.dev/attempt of a Job
    reason: Forbidden
  - expression: variables.keepsManagedLabel || variables.bypasses
    message: only the Sluice controller may change the label sluice.dev/managed of a Job that requests slots
    reason: Forbidden
  - expression: "!variables.wasAdopted || variables.keepsRequest || variables.bypasses"
    message: the request of a Job cannot change while the Job is running; create a new Job
    reason: Forbidden
  - expression: "!variables.wasWaiting || object.spec.?suspend.orValue(false) || variables.bypasses"
    message: >-
      this Job is waiting for slots, and the Sluice controller will start it once they are granted. Starting it without
      them requires the "bypass" verb on concurrencylimits.sluice.dev
    reason: Forbidden
  - expression: >-
      !variables.wasWaiting || variables.bypasses
      || (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
        && !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
    message: >-
      this Job is waiting for slots as a whole, and after this edit nothing would start it: the edit removes its
      request, adds a request to its pod template, or hands it to another controller. Delete the Job and create it again
    reason: Forbidden
  # As in the "guard" policy, adding a label does not require raising the attempt.
  - expression: >-
      !variables.wasWaiting || !variables.edited || variables.raised || !variables.canRaise || variables.onlyAddsLabels
      || variables.bypasses
    message: >-
      an edit to the request or labels of a waiting Job must raise its annotation sluice.dev/attempt by one. The
      "job-attempt" policy normally does this, but this edit was made by a later webhook or through jobs/status
    reason: Forbidden
  # GitOps controllers have "bypass" and restore their manifest immediately, so that verb is no exemption.
  - expression: "!variables.isBeingFailed || variables.keepsFailing"
    message: >-
      Sluice is failing this Job, because it timed out waiting for slots or was superseded. Retry this write once the Job
      has failed; to run the work, create a new Job
    reason: Forbidden
  # Pods can share a slot, so a write that also requests more slots is as valid as a new Job.
  - expression: >-
      !variables.addsPods || !variables.wasWaiting || variables.counts.all(count, count >= variables.parallelPods)
      || variables.counts.sum() > variables.oldCounts.sum()
    message: >-
      this Job is waiting for fewer slots than it would run pods in parallel, which would exceed the limit. Raise the count in
      sluice.dev/slots in the same write; for a Job that scales, put the annotation in spec.template.metadata.annotations
    reason: Forbidden
  - expression: >-
      !variables.addsPods || (variables.grantedPods.all(pods, pods >= variables.parallelPods)
        && (!(['sluice.dev/granted', 'sluice.dev/slots'].all(k, k in oldObject.metadata.?annotations.orValue({}))
        && !oldObject.metadata.annotations['sluice.dev/granted'].contains('"parallelPods":')
        && ([object.spec].map(spec,
        [int(spec.?parallelism.orValue(1)), int(spec.?completions.orValue(spec.?parallelism.orValue(1)))].min())[0]
        > [oldObject.spec].map(spec,
        [int(spec.?parallelism.orValue(1)), int(spec.?completions.orValue(spec.?parallelism.orValue(1)))].min())[0]
        && !oldObject.?status.?conditions.orValue([]).exists(c, c.type in ['Failed', 'Complete'] && c.status == 'True')))
          || [object, oldObject].exists(version, version != null
      && (version.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
        || 'velero.io/restore-name' in version.metadata.?labels.orValue({})))))
    message: >-
      this Job already has its slots, so more parallel pods than it was granted for would exceed the limit. Create a new Job with a
      higher count in sluice.dev/slots; for a Job that scales, put the annotation in spec.template.metadata.annotations
    reason: Forbidden
---
# Warns when a Job's annotations have no effect because another controller starts the Job, when they are added after its
# creation, when a Job that has its slots is edited, moved, scaled or suspended, when a Job's label overrides an edit of its
# template's, when an edit removes the request of a waiting Job or raises its priority above the maximum, when
# podReplacementPolicy is not Failed, and when managedBy or a gang's minCount weakens a guarantee. It denies nothing.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-job-hint
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Ignore
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs]
      scope: "*"
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  - name: created-annotated-or-suspended
    expression: >-
      request.operation == 'CREATE'
      || !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.metadata.?annotations.orValue({}))
      || object.spec.template.?metadata.?labels.orValue({}) != oldObject.spec.template.?metadata.?labels.orValue({})
      || (request.operation == 'UPDATE' && (oldObject.spec.?suspend.orValue(false)
        && oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && !('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({}))
        && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in oldObject.metadata.?labels.orValue({}))
        && !oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))) && !(['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
        && !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/')))))
      || object.metadata.?annotations[?'sluice.dev/priority'] != oldObject.metadata.?annotations[?'sluice.dev/priority']
      || ('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({}) && ((object.spec.?suspend.orValue(false) && !oldObject.spec.?suspend.orValue(false)) || ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'].exists(k, object.metadata.?annotations[?k].orValue('') != oldObject.metadata.?annotations[?k].orValue(''))
        || (['sluice.dev/granted', 'sluice.dev/slots'].all(k, k in oldObject.metadata.?annotations.orValue({}))
        && !oldObject.metadata.annotations['sluice.dev/granted'].contains('"parallelPods":')
        && ([object.spec].map(spec,
        [int(spec.?parallelism.orValue(1)), int(spec.?completions.orValue(spec.?parallelism.orValue(1)))].min())[0]
        > [oldObject.spec].map(spec,
        [int(spec.?parallelism.orValue(1)), int(spec.?completions.orValue(spec.?parallelism.orValue(1)))].min())[0]
        && !oldObject.?status.?conditions.orValue([]).exists(c, c.type in ['Failed', 'Complete'] && c.status == 'True')))))
  # If the pod template also has a request, that one applies, and the "hint" policy compares the two.
  - name: requests-outside-its-template
    expression: >-
      (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({})))
      || (request.operation == 'UPDATE' && (oldObject.spec.?suspend.orValue(false)
        && oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && !('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({}))
        && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in oldObject.metadata.?labels.orValue({}))
        && !oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))) && !(['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
        && !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/')))))
  variables:
  - name: dropsRequest
    expression: >-
      (request.operation == 'UPDATE' && (oldObject.spec.?suspend.orValue(false)
        && oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && !('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({}))
        && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in oldObject.metadata.?labels.orValue({}))
        && !oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))) && !(['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
        && !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/')))))
  - name: keepsWaiting
    expression: >-
      request.operation == 'UPDATE' && (oldObject.spec.?suspend.orValue(false)
        && oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && !('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({}))
        && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in oldObject.metadata.?labels.orValue({}))
        && !oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))) && !variables.dropsRequest
  # The labels that had one value on the Job and its template, and still have it only on the Job. Any of them can be a
  # family's podLabel. A lock has no workers.
  - name: overridingLabels
    expression: >-
      !variables.keepsWaiting
      || !['sluice.dev/slots', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.annotations) ? [] :
      oldObject.spec.template.?metadata.?labels.orValue({}).filter(k, !(k in ['sluice.dev/worker', 'sluice.dev/managed'])
        && oldObject.metadata.labels[?k] == oldObject.spec.template.metadata.labels[?k]
        && object.metadata.?labels[?k] == oldObject.metadata.labels[?k]
        && object.spec.template.?metadata.?labels[?k] != oldObject.metadata.labels[?k])
  - name: isAnnotatedLate
    expression: >-
      request.operation == 'UPDATE'
      && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.metadata.?annotations.orValue({}))
  - name: hasSlots
    expression: >-
      request.operation == 'UPDATE' && !variables.isAnnotatedLate && 'sluice.dev/granted' in oldObject.metadata.?annotations.orValue({})
  - name: createsExemptJob
    expression: >-
      request.operation == 'CREATE' && object.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
      && ([object, oldObject].exists(version, version != null
      && ((has(version.metadata.ownerReferences) && version.metadata.ownerReferences.exists(owner,
          owner.?controller.orValue(false) && (owner.apiVersion.startsWith('apps/') || owner.apiVersion.startsWith('batch/'))))
        || 'velero.io/restore-name' in version.metadata.?labels.orValue({})))
      || (request.operation == 'UPDATE' && object.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
        != oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))))
  - name: priorityMax
    expression: >-
      object.spec.template.spec.?priority.orValue(0)
  # The "hint" policy skips the Jobs of a CronJob, and covers all others.
  - name: isPriorityLowered
    expression: >-
      request.operation == 'UPDATE' && object.metadata.?annotations[?'sluice.dev/priority'] != oldObject.metadata.?annotations[?'sluice.dev/priority']
      && object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false))
      && (oldObject.spec.?suspend.orValue(false)
        && oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && !('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({}))
        && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in oldObject.metadata.?labels.orValue({}))
        && !oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/')))))
      && !has(object.spec.template.spec.priorityClassName)
      && object.metadata.?annotations[?'sluice.dev/priority'].orValue('').matches('^-?[0-9]{1,10}$')
      && int(object.metadata.annotations['sluice.dev/priority']) > variables.priorityMax
  validations:
  - expression: "!variables.isPriorityLowered"
    messageExpression: >-
      'annotation sluice.dev/priority is lowered to ' + string(variables.priorityMax)
      + ', unless the default PriorityClass is higher: remove it and use a PriorityClass, or ask a cluster administrator to raise the chart value controller.maxPriority'
  - expression: >-
      !variables.isAnnotatedLate || ((object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
        && !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))) && object.spec.?suspend.orValue(false))
    message: >-
      sluice.dev annotations cannot make an existing Job wait; they apply only to a Job that is created with them
  - expression: >-
      !variables.hasSlots || !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'].exists(k, object.metadata.?annotations[?k].orValue('') != oldObject.metadata.?annotations[?k].orValue(''))
    message: >-
      this edit of the sluice.dev annotations has no effect, because the Job already has its slots; it applies only to
      a new Job
  - expression: >-
      !variables.hasSlots || !(object.spec.template.?metadata.?labels[?'sluice.dev/worker'] != oldObject.spec.template.?metadata.?labels[?'sluice.dev/worker'])
    message: >-
      this Job already has its slots, so it still counts for its previous worker, and its pods can exceed the limit of the new
      one; restore the label sluice.dev/worker, and create a new Job for that worker
  - expression: >-
      !variables.keepsWaiting || !(object.spec.template.?metadata.?labels[?'sluice.dev/worker'] != oldObject.spec.template.?metadata.?labels[?'sluice.dev/worker'])
      || !object.metadata.?labels[?'sluice.dev/worker'].hasValue()
      || object.metadata.?labels[?'sluice.dev/worker'] == object.spec.template.?metadata.?labels[?'sluice.dev/worker']
    message: >-
      this Job still counts for the worker in its own label sluice.dev/worker, which overrides that of the pod template;
      change or remove the Job's label too
  - expression: size(variables.overridingLabels) == 0
    messageExpression: >-
      'this edit changes the pod template, but not the Job, in the label ' + variables.overridingLabels.join(', ')
      + '. A per-worker limit with that podLabel would use the value on the Job'
  # The "job-guard" policy denies this edit to users without "bypass". A manual start also resumes the Job.
  - expression: "!variables.dropsRequest || !object.spec.?suspend.orValue(false)"
    message: >-
      this Job no longer requests slots as a whole, so Sluice does not start it, and it stays suspended; set spec.suspend to false, or
      delete the Job and create it again
  - expression: >-
      !variables.hasSlots || !(object.spec.?suspend.orValue(false) && !oldObject.spec.?suspend.orValue(false))
    message: >-
      this suspends a Job that has its slots: Kubernetes deletes its pods, but the Job keeps the slots until it
      finishes. If the manifest contains "suspend: true", remove that line; Sluice suspends and resumes the Job
      automatically
  # The "job-guard" policy denies this edit of other Jobs.
  - expression: >-
      !variables.hasSlots || !(['sluice.dev/granted', 'sluice.dev/slots'].all(k, k in oldObject.metadata.?annotations.orValue({}))
        && !oldObject.metadata.annotations['sluice.dev/granted'].contains('"parallelPods":')
        && ([object.spec].map(spec,
        [int(spec.?parallelism.orValue(1)), int(spec.?completions.orValue(spec.?parallelism.orValue(1)))].min())[0]
        > [oldObject.spec].map(spec,
        [int(spec.?parallelism.orValue(1)), int(spec.?completions.orValue(spec.?parallelism.orValue(1)))].min())[0]
        && !oldObject.?status.?conditions.orValue([]).exists(c, c.type in ['Failed', 'Complete'] && c.status == 'True')))
      || ![object, oldObject].exists(version, version != null
      && (version.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
        || 'velero.io/restore-name' in version.metadata.?labels.orValue({})))
    message: >-
      this Job already has its slots, so more parallel pods than it was granted for would exceed the limit. Create a new Job with a
      higher count in sluice.dev/slots; for a Job that scales, put the annotation in spec.template.metadata.annotations
  # The "hint" policy covers a Job without a controller, and the "template" policy denies one that is not exempt.
  - expression: >-
      !variables.createsExemptJob || !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
    message: >-
      Kueue starts this Job (label kueue.x-k8s.io/queue-name), so its sluice.dev annotations have no effect: move them to
      spec.template.metadata.annotations, so that each pod waits for its own slots
  - expression: >-
      !variables.createsExemptJob || !object.metadata.ownerReferences.exists(o, o.?controller.orValue(false)
        && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/')))
    message: >-
      another controller starts this Job, so its sluice.dev annotations have no effect: move them to
      spec.template.metadata.annotations, so that each pod waits for its own slots
  - expression: >-
      request.operation != 'CREATE' || !(['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
        && !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
      || object.spec.?managedBy.orValue('kubernetes.io/job-controller') == 'kubernetes.io/job-controller'
    message: >-
      another controller runs this Job (spec.managedBy). If its pods run in another cluster, deleting the Job releases
      its slots before they have stopped: let the Job finish, or set settleSeconds of the limit to the time that they need to stop
  # The controller fails a Job by setting its parallelism to 0, which must not be below minCount.
  - expression: >-
      request.operation != 'CREATE' || !(['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
        && !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
      || !dyn(object.spec).?scheduling.?schedulingPolicy.?gang.?minCount.hasValue()
      || (object.metadata.annotations[?'sluice.dev/on-timeout'].orValue('') != 'Fail'
        && !('sluice.dev/only-latest' in object.metadata.annotations))
    message: >-
      Sluice cannot fail a Job whose gang has a minCount, so this Job stays suspended if it times out or is superseded:
      remove minCount, which defaults to the Job's parallelism
  # The "job-gate" policy has already overridden the field, but kubectl's annotation still contains the original
  # manifest.
  - expression: >-
      request.operation != 'CREATE' || !(['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
        && !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
      || (object.spec.?podReplacementPolicy.orValue('Failed') == 'Failed'
        && !object.metadata.annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')
          .contains('"podReplacementPolicy":"TerminatingOrFailed"'))
    message: >-
      a Job that requests slots as a whole needs "podReplacementPolicy: Failed", or a terminating pod and its replacement would use
      the same slots. Sluice has set that value; add it to the manifest
---
# Validates the annotations of Jobs that request slots as a whole, on creation and on edit, with the same grammar as for
# pods. It also validates the job template of a CronJob, whose Jobs would otherwise be denied one by one. A request in a pod
# template is validated by the "template" policy instead.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-job-request
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs, cronjobs]
      scope: "*"
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  - name: requests-as-a-whole
    expression: >-
      request.kind.kind == 'Job' ? (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in dyn(object).metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in dyn(object).spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in dyn(object).metadata.?labels.orValue({}))
        && !dyn(object).metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
      : has(dyn(object).spec.jobTemplate.metadata) && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in dyn(object).spec.jobTemplate.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in dyn(object).spec.jobTemplate.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in dyn(object).spec.jobTemplate.metadata.?labels.orValue({}))
        && !dyn(object).spec.jobTemplate.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
  - name: not-the-controller
    expression: request.userInfo.username != 'system:serviceaccount:sluice-system:sluice'
  variables:
  - name: isJob
    expression: request.kind.kind == 'Job'
  - name: createsJob
    expression: variables.isJob && request.operation == 'CREATE'
  - name: annotations
    expression: "(variables.isJob ? dyn(object) : dyn(object).spec.jobTemplate).metadata.?annotations.orValue({})"
  - name: before
    expression: >-
      request.operation == 'CREATE' ? {}
      : (variables.isJob ? dyn(oldObject) : dyn(oldObject).spec.jobTemplate).?metadata.?annotations.orValue({})
  # New or changed sluice.dev annotations.
  - name: fresh
    expression: >-
      variables.annotations.filter(k, k.startsWith('sluice.dev/')
        && !(k in variables.before && variables.before[k] == variables.annotations[k]))
  - name: tooLong
    expression: variables.fresh.filter(k, size(bytes(variables.annotations[k])) > 4096)
  # Nothing below reads more than 4096 bytes of an annotation.
  - name: judged
    expression: variables.fresh.filter(k, !(k in variables.tooLong))
  - name: slots
    expression: >-
      'sluice.dev/slots' in variables.judged
      ? variables.annotations['sluice.dev/slots'].split(',').map(e, e.trim()) : []
  - name: locks
    expression: >-
      'sluice.dev/locks' in variables.judged
      ? variables.annotations['sluice.dev/locks'].split(',').map(e, e.trim()) : []
  - name: badSlots
    expression: >-
      variables.slots.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=([1-9][0-9]{0,5}|1000000))?$')
        && e.substring(e.lastIndexOf('/') + 1).split('=')[0].replace(':', '--').size() <= 253))
  - name: rates
    expression: >-
      'sluice.dev/rate-limits' in variables.judged
      ? variables.annotations['sluice.dev/rate-limits'].split(',').map(e, e.trim()) : []
  - name: badRates
    expression: >-
      variables.rates.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=([1-9][0-9]{0,5}|1000000))?$')
        && e.substring(e.lastIndexOf('/') + 1).split('=')[0].replace(':', '--').size() <= 253))
  # A limit cannot be in both slots and rate-limits. Both are read, because either may be the one that changed.
  - name: slotNames
    expression: >-
      'sluice.dev/slots' in variables.annotations && size(variables.annotations['sluice.dev/slots']) <= 4096
      ? variables.annotations['sluice.dev/slots'].split(',').map(e, e.trim().split('=')[0]) : []
  - name: rateEntries
    expression: >-
      'sluice.dev/rate-limits' in variables.annotations
      && size(variables.annotations['sluice.dev/rate-limits']) <= 4096
      ? variables.annotations['sluice.dev/rate-limits'].split(',').map(e, e.trim()) : []
  - name: bothWays
    expression: >-
      variables.fresh.exists(k, k in ['sluice.dev/slots', 'sluice.dev/rate-limits'])
      && variables.slotNames.size() <= 64 && variables.rateEntries.size() <= 64
      ? variables.rateEntries.filter(e, e != '' && e.split('=')[0] in variables.slotNames) : []
  # A mode can be the last segment of an entry, but never the last segment of a key.
  - name: badLocks
    expression: >-
      variables.locks.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*$')
        && !e.matches('(^|/)(shared|exclusive)$')
        && !e.matches('(^|[/:])(shared|exclusive):(shared|exclusive)$')
        && e.substring(e.lastIndexOf('/') + 1).replace(':', '--').size()
           - (e.endsWith(':shared') ? 8 : e.endsWith(':exclusive') ? 11 : 0) <= 253))
  validations:
  - expression: "!variables.createsJob || !dyn(object).spec.?manualSelector.orValue(false)"
    message: >-
      a Job with spec.manualSelector cannot request slots as a whole, because its pods cannot be identified reliably:
      move the annotations to spec.template.metadata
  # Argo CD treats a Job with a Suspended condition as finished, regardless of the condition's status, and Kubernetes
  # keeps the condition when the Job is resumed. Argo CD also runs Helm hooks, which Helm itself waits for correctly.
  - expression: >-
      !variables.createsJob || (variables.annotations[?'argocd.argoproj.io/hook'].orValue('Skip') == 'Skip'
        && !('helm.sh/hook' in variables.annotations
          && ('argocd.argoproj.io/tracking-id' in variables.annotations || object.metadata.?managedFields.orValue([]).exists(m, m.?manager.orValue('').startsWith('argocd')))))
    message: >-
      Argo CD treats a Job that was suspended as finished: it would continue before this hook has run, and may delete it
      while it is running. Move the sluice.dev annotations to spec.template.metadata, so that the Job's pods wait for
      their slots
  - expression: >-
      variables.tooLong.size() == 0
    messageExpression: >-
      'annotation ' + variables.tooLong[0] + ': too long; at most 4096 bytes are allowed'
  - expression: >-
      (variables.slots.size() <= 64 && variables.locks.size() <= 64 && variables.rates.size() <= 64)
    messageExpression: >-
      'annotation sluice.dev/'
      + (variables.slots.size() > 64 ? 'slots' : variables.locks.size() > 64 ? 'locks' : 'rate-limits') + ': has '
      + string(variables.slots.size() > 64 ? variables.slots.size()
        : variables.locks.size() > 64 ? variables.locks.size() : variables.rates.size())
      + ' entries; at most 64 are allowed'
  - expression: >-
      variables.badSlots.size() == 0
    messageExpression: >-
      'annotation sluice.dev/slots: entry ' + strings.quote(variables.badSlots[0].size() > 64 ? variables.badSlots[0].substring(0, 64) + '...' : variables.badSlots[0]) + (variables.badSlots[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not of the form [namespace/]limit[=slots], such as gpu, db=2 or licences/matlab: '
      + (variables.badSlots[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*=') && !variables.badSlots[0].matches('^[^=]*=([1-9][0-9]{0,5}|1000000)$')
        ? 'after "=", expected a whole number of slots from 1 to 1000000, without leading zeros'
          + (variables.badSlots[0].matches('^(cpu|memory|ephemeral-storage)=') ? '; to request a resource of a node, use resources.limits in the container'
            : variables.badSlots[0].matches('=.*/') ? '; set the rate in spec.decay of the limit' : '')
        : (variables.badSlots[0] == '' ? 'it is empty; remove the comma, or the annotation if it has no entries'
        : variables.badSlots[0].matches('^[^/=]*[.][^/=]*/')
        ? 'the part before "/" is not a namespace, which cannot contain "."; to request a resource of a node, use resources.limits in the container'
        : variables.badSlots[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=|$)')
        ? 'it is too long; a name may have at most 253 characters, with each ":" counting as two'
        : variables.badSlots[0].size() <= 253 && variables.badSlots[0].matches('^([-a-z0-9]+/)?[a-z0-9]+((--|[-.:])[a-z0-9]+)*(=[0-9]+)?$')
          && variables.badSlots[0].matches('--[^/]*$')
        ? '"--" is only for object names: write ' + variables.badSlots[0].find('^.*/') + variables.badSlots[0].find('[^/]*$').replace('--', ':')
        : 'use a-z and 0-9, separated by a single "-" or ".", with ":" between segments and "," between entries'))
  - expression: >-
      variables.badRates.size() == 0
    messageExpression: >-
      'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.badRates[0].size() > 64 ? variables.badRates[0].substring(0, 64) + '...' : variables.badRates[0]) + (variables.badRates[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not of the form [namespace/]limit[=slots], such as api=3 or billing/api: '
      + (variables.badRates[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*=') && !variables.badRates[0].matches('^[^=]*=([1-9][0-9]{0,5}|1000000)$')
        ? 'after "=", expected a whole number of slots from 1 to 1000000, without leading zeros'
          + (variables.badRates[0].matches('^(cpu|memory|ephemeral-storage)=') ? '; to request a resource of a node, use resources.limits in the container'
            : variables.badRates[0].matches('=.*/') ? '; set the rate in spec.decay of the limit' : '')
        : (variables.badRates[0] == '' ? 'it is empty; remove the comma, or the annotation if it has no entries'
        : variables.badRates[0].matches('^[^/=]*[.][^/=]*/')
        ? 'the part before "/" is not a namespace, which cannot contain "."; to request a resource of a node, use resources.limits in the container'
        : variables.badRates[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=|$)')
        ? 'it is too long; a name may have at most 253 characters, with each ":" counting as two'
        : variables.badRates[0].size() <= 253 && variables.badRates[0].matches('^([-a-z0-9]+/)?[a-z0-9]+((--|[-.:])[a-z0-9]+)*(=[0-9]+)?$')
          && variables.badRates[0].matches('--[^/]*$')
        ? '"--" is only for object names: write ' + variables.badRates[0].find('^.*/') + variables.badRates[0].find('[^/]*$').replace('--', ':')
        : 'use a-z and 0-9, separated by a single "-" or ".", with ":" between segments and "," between entries'))
  - expression: >-
      variables.bothWays.size() == 0
    messageExpression: >-
      'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.bothWays[0].size() > 64 ? variables.bothWays[0].substring(0, 64) + '...' : variables.bothWays[0]) + (variables.bothWays[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ': the limit is also listed in sluice.dev/slots; a pod can either hold its slots or use it as a rate limit, not both'
  - expression: >-
      variables.badLocks.size() == 0
    messageExpression: >-
      'annotation sluice.dev/locks: entry ' + strings.quote(variables.badLocks[0].size() > 64 ? variables.badLocks[0].substring(0, 64) + '...' : variables.badLocks[0]) + (variables.badLocks[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not of the form [namespace/]lock[:shared|:exclusive], such as deploy or infra/schema:shared: '
      + (variables.badLocks[0].contains('=') ? 'a lock takes no slot count; use the name alone, or append ":shared"'
        : variables.badLocks[0].matches('(^|/)(shared|exclusive)$|(^|[/:])(shared|exclusive):(shared|exclusive)$')
        ? 'the last segment of a lock cannot be shared or exclusive: these are modes'
        : (variables.badLocks[0] == '' ? 'it is empty; remove the comma, or the annotation if it has no entries'
        : variables.badLocks[0].matches('^[^/=]*[.][^/=]*/')
        ? 'the part before "/" is not a namespace, which cannot contain "."; to request a resource of a node, use resources.limits in the container'
        : variables.badLocks[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=|$)')
        ? 'it is too long; a name may have at most 253 characters, with each ":" counting as two'
        : variables.badLocks[0].size() <= 253 && variables.badLocks[0].matches('^([-a-z0-9]+/)?[a-z0-9]+((--|[-.:])[a-z0-9]+)*(=[0-9]+)?$')
          && variables.badLocks[0].matches('--[^/]*$')
        ? '"--" is only for object names: write ' + variables.badLocks[0].find('^.*/') + variables.badLocks[0].find('[^/]*$').replace('--', ':')
        : 'use a-z and 0-9, separated by a single "-" or ".", with ":" between segments and "," between entries'))
  - expression: >-
      !('sluice.dev/timeout' in variables.judged)
      || (variables.annotations['sluice.dev/timeout'].matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$')
          && duration(variables.annotations['sluice.dev/timeout']) > duration('0s')
          && duration(variables.annotations['sluice.dev/timeout']) <= duration('8760h'))
    messageExpression: >-
      'annotation sluice.dev/timeout: '
      + strings.quote(variables.annotations['sluice.dev/timeout'].size() > 64 ? variables.annotations['sluice.dev/timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/timeout']) + (variables.annotations['sluice.dev/timeout'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not a duration: expected up to four numbers with units h, m, s or ms, such as 1h30m, longer than 0s and at most 8760h'
  - expression: >-
      !('sluice.dev/on-timeout' in variables.judged)
      || variables.annotations['sluice.dev/on-timeout'] in ['Wait', 'Fail']
    messageExpression: >-
      'annotation sluice.dev/on-timeout: '
      + strings.quote(variables.annotations['sluice.dev/on-timeout'].size() > 64 ? variables.annotations['sluice.dev/on-timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/on-timeout']) + (variables.annotations['sluice.dev/on-timeout'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)') + ' is neither Wait nor Fail'
  - expression: >-
      !('sluice.dev/if-missing' in variables.judged)
      || variables.annotations['sluice.dev/if-missing'] in ['Wait', 'Ignore']
    messageExpression: >-
      'annotation sluice.dev/if-missing: '
      + strings.quote(variables.annotations['sluice.dev/if-missing'].size() > 64 ? variables.annotations['sluice.dev/if-missing'].substring(0, 64) + '...' : variables.annotations['sluice.dev/if-missing']) + (variables.annotations['sluice.dev/if-missing'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is neither Wait nor Ignore'
  - expression: >-
      !('sluice.dev/only-latest' in variables.judged)
      || (variables.annotations['sluice.dev/only-latest'].matches('^[a-z0-9]+([-.][a-z0-9]+)*$')
          && variables.annotations['sluice.dev/only-latest'].size() <= 63)
    messageExpression: >-
      'annotation sluice.dev/only-latest: '
      + strings.quote(variables.annotations['sluice.dev/only-latest'].size() > 64 ? variables.annotations['sluice.dev/only-latest'].substring(0, 64) + '...' : variables.annotations['sluice.dev/only-latest']) + (variables.annotations['sluice.dev/only-latest'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not a valid name: expected at most 63 characters a-z and 0-9, separated by a single "-" or ".", such as deploy-shop'
  - expression: >-
      !('sluice.dev/priority' in variables.judged)
      || (variables.annotations['sluice.dev/priority'].matches('^(0|-?[1-9][0-9]{0,9})$')
          && int(variables.annotations['sluice.dev/priority']) >= -2147483648
          && int(variables.annotations['sluice.dev/priority']) <= 2147483647)
    messageExpression: >-
      'annotation sluice.dev/priority: '
      + strings.quote(variables.annotations['sluice.dev/priority'].size() > 64 ? variables.annotations['sluice.dev/priority'].substring(0, 64) + '...' : variables.annotations['sluice.dev/priority']) + (variables.annotations['sluice.dev/priority'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not a whole number from -2147483648 to 2147483647'
  # The "job-guard" policy validates updates of a Job.
  - expression: >-
      (variables.isJob && !variables.createsJob) || !variables.fresh.exists(k, k in ['sluice.dev/attempt', 'sluice.dev/granted'])
      || (variables.isJob && (request.userInfo.username == 'system:serviceaccount:sluice-system:sluice-cleanup'
        || authorizer.group('sluice.dev').resource('concurrencylimits').check('bypass').allowed()))
    message: >-
      only the Sluice controller may write the annotations sluice.dev/granted and sluice.dev/attempt; remove them from
      the manifest
  - expression: >-
      variables.annotations == variables.before
      || variables.annotations.map(k, size(bytes(k)) + size(bytes(variables.annotations[k]))).sum() <= 131072
      || variables.annotations.map(k, size(bytes(k)) + size(bytes(variables.annotations[k]))).sum()
         <= variables.before.map(k, size(bytes(k)) + size(bytes(variables.before[k]))).sum()
    message: >-
      the annotations of this Job exceed 131072 bytes in total, which leaves too
      little space for the Sluice controller's annotations; make them smaller, or move large data to a ConfigMap
  # The mutating policy sets these fields. They are missing only if it is not installed, or if a later policy or webhook
  # added the annotation or changed them.
  - expression: >-
      !variables.createsJob || (object.spec.?suspend.orValue(false)
        && object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true')
    message: >-
      a Job with the annotation sluice.dev/slots, sluice.dev/locks or sluice.dev/rate-limits must be created with
      "suspend: true" in its spec and the label sluice.dev/managed: "true", or it would run without its slots. This cluster
      does not add them when another mutating webhook or policy adds the annotation: limit the Job's pods
      with pod rules instead (chart value admission.podRules), or also set both
---
# Least-privilege rules for Sluice's service accounts. RBAC can only grant create, patch and delete on all limits. The
# controller needs those verbs only for worker limits, which are owned by their family's limit, and to delete locks with
# idleSeconds. Backups are often restored without owner references; the sluice.dev/parent-generation annotation then
# identifies a worker limit, and the controller restores its owner. Like the other cages, this applies in every
# namespace, served or not. (The "status" policy covers status writes.)
#
# It also denies two mistakes of users. A CRD rule could not exempt a restored limit, because it cannot read labels, and would
# slow down every status write.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-limit-cage
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [concurrencylimits, locks]
      scope: "*"
  matchConditions:
  - name: our-accounts-or-a-setting-to-check
    expression: >-
      request.userInfo.username in ['system:serviceaccount:sluice-system:sluice', 'system:serviceaccount:sluice-system:sluice-cleanup']
      || (request.operation != 'DELETE' && true
        && (has(object.spec.perWorker) || has(object.spec.allowedNamespaces.selector)))
  variables:
  - name: caged
    expression: request.userInfo.username in ['system:serviceaccount:sluice-system:sluice', 'system:serviceaccount:sluice-system:sluice-cleanup']
  - name: isExempt
    expression: >-
      variables.caged || [object, oldObject].exists(version, version != null
      && (version.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
        || 'velero.io/restore-name' in version.metadata.?labels.orValue({})))
  - name: addsIgnoredSelector
    expression: >-
      (has(object.spec.allowedNamespaces.selector) && object.spec.allowedNamespaces.from != 'Selector')
      && !(request.operation == 'UPDATE' && (has(oldObject.spec.allowedNamespaces.selector) && oldObject.spec.allowedNamespaces.from != 'Selector')
        && object.spec.allowedNamespaces.selector == oldObject.spec.allowedNamespaces.selector)
  - name: wasRestoredWithoutOwner
    expression: >-
      request.operation == 'UPDATE' && 'sluice.dev/parent-generation' in oldObject.metadata.?annotations.orValue({})
      && oldObject.metadata.?ownerReferences.orValue([]).size() == 0
  validations:
  # A create has no oldObject, and a delete has no object.
  - expression: >-
      !variables.caged
      || (variables.wasRestoredWithoutOwner ? [object] : [object, oldObject]).all(limit, limit == null
        || limit.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false) && owner.kind == 'ConcurrencyLimit' && owner.apiVersion.startsWith('sluice.dev/')))
      || (request.operation == 'DELETE' && request.resource.resource == 'locks' && has(dyn(oldObject).spec.idleSeconds))
    message: >-
      Sluice's service account may only create, change and delete the limits of a family's workers, and delete locks
      that have spec.idleSeconds
    reason: Forbidden
  - expression: variables.isExempt || !variables.addsIgnoredSelector
    message: >-
      spec.allowedNamespaces.selector has no effect unless spec.allowedNamespaces.from is Selector: set "from: Selector", or
      remove the selector
  - expression: >-
      variables.isExempt || !(request.operation == 'UPDATE' && has(dyn(object).spec.perWorker) && !has(dyn(oldObject).spec.perWorker)
      && (dyn(oldObject).?status.?leases.orValue([]) + dyn(oldObject).?status.?adopted.orValue([]))
        .exists(holder, holder.?kind.orValue('') == 'Claim'))
    message: >-
      adding spec.perWorker while a claim holds this limit grants its slots again, because the claim counts for no worker. Run
      `sluice pause`, wait until `sluice holders` lists no claims, add the field, and run `sluice resume`
---
# Warns about Sluice's own resources. It denies nothing, so that existing manifests apply and backups can be restored.
#
# - A family's setting matches no pod, as `worker::unmatched_setting` in crates/api reports. An edit changes the mode of a
#   worker's limit, which the controller reverts, or ends a pause unnoticed.
# - Slot names have no effect. An update causes a warning only if it changes a field that the warning is about.
# - A tool updates a lock that a client created on demand. Applying a manifest does not remove the client's idleSeconds, so
#   the controller would delete a lock that is meant to be permanent.
# - The controller will lower a claim's priority. The SDKs and the CLI log that warning.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-limit-hint
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Ignore
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [concurrencylimits]
      scope: "*"
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [UPDATE]
      resources: [locks]
      scope: "*"
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [CREATE]
      resources: [slotclaims]
      scope: "*"
  matchConditions:
  # Ordinary claims skip the validations. kubectl and GitOps tools name their field manager, and commands such as
  # `sluice pause` do not. The controller copies all names of a family to each worker's limit, even if the worker has fewer slots.
  - name: may-need-a-warning
    expression: >-
      (request.kind.kind == 'SlotClaim' ? object.spec.?priority.orValue(0) > 0
        : request.kind.kind == 'Lock'
        ? has(object.spec.idleSeconds) && !(dyn(request.options).?fieldManager.orValue('') in ['', 'sluice'])
        : request.userInfo.username != 'system:serviceaccount:sluice-system:sluice')
      && !(request.namespace in ['kube-system'])
  variables:
  - name: isLimit
    expression: request.kind.kind == 'ConcurrencyLimit'
  - name: isNamed
    expression: variables.isLimit && has(object.spec.slotNames)
  - name: isLock
    expression: request.kind.kind == 'Lock'
  - name: label
    expression: object.spec.?perWorker.?podLabel.orValue('sluice.dev/worker')
  - name: unmatched
    expression: >-
      object.spec.?perWorker.?overrides.orValue({}).filter(worker, worker.size() > 253
        || !worker.matches('^([a-z0-9]+([-.][a-z0-9]+)*|[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)$') || worker.startsWith(object.metadata.name + '--'))
  - name: before
    expression: "request.operation == 'CREATE' ? {} : oldObject.spec"
  - name: paused
    expression: object.spec.?pausedWorkers.orValue({})
  - name: resumed
    expression: variables.before.?pausedWorkers.orValue({}).filter(worker, !(worker in variables.paused))
  - name: sameNames
    expression: variables.before.?slotNames.orValue([]) == object.spec.slotNames
  # The first and last number of a range, or an empty list. The CRD has already validated the entries.
  - name: range
    expression: >-
      object.spec.slotNames[0].contains('..') ? object.spec.slotNames[0].split('..').map(bound, int(bound)) : []
  - name: count
    expression: >-
      variables.range.size() == 2 ? variables.range[1] - variables.range[0] + 1 : object.spec.slotNames.size()
  - name: listed
    expression: "object.spec.slotNames.transformMapEntry(i, name, {name: i})"
  - name: unlisted
    expression: >-
      object.spec.?pausedNames.orValue({}).filter(key,
        !(variables.sameNames && key in variables.before.?pausedNames.orValue({}))
        && ![key.substring(key.indexOf(':') + 1)].all(name, variables.range.size() == 2
          ? name.matches('^(0|[1-9][0-9]{0,8})$') && int(name) >= variables.range[0] && int(name) <= variables.range[1]
          : name in variables.listed))
  - name: unpaused
    expression: variables.before.?pausedNames.orValue({}).filter(key, !(key in object.spec.?pausedNames.orValue({})))
  - name: idleSecondsManagers
    expression: >-
      dyn(object.metadata).?managedFields.orValue([])
      .filter(it, 'f:idleSeconds' in it.?fieldsV1[?'f:spec'].orValue({})).map(it, it.manager)
  # A client-side apply does not become an owner of a field whose value it leaves unchanged.
  - name: isApplied
    expression: >-
      object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').contains('"idleSeconds"')
  validations:
  - expression: >-
      !variables.isLimit || !format.qualifiedName().validate(variables.label).hasValue()
    messageExpression: >-
      'spec.perWorker.podLabel ' + strings.quote(variables.label.size() > 64 ? variables.label.substring(0, 64) + '...' : variables.label) + (variables.label.find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not a valid label key, so no pod has it; use a key such as customer or example.com/worker'
  - expression: >-
      !variables.isLimit || !['kubernetes.io/hostname', 'node.kubernetes.io/', 'topology.kubernetes.io/'].exists(it, variables.label.startsWith(it))
    messageExpression: >-
      'spec.perWorker.podLabel ' + strings.quote(variables.label.size() > 64 ? variables.label.substring(0, 64) + '...' : variables.label) + (variables.label.find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + " is a node label, but Sluice reads a pod's labels before the pod has a node; use a label that you set on the pod"
  - expression: >-
      !variables.isLimit || variables.unmatched.size() == 0
    messageExpression: >-
      'spec.perWorker.overrides key ' + strings.quote(variables.unmatched[0].size() > 64 ? variables.unmatched[0].substring(0, 64) + '...' : variables.unmatched[0]) + (variables.unmatched[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + " is not a worker's name; use only the value of the pod label, such as worker-1"
  - expression: >-
      !variables.isLimit || request.operation == 'CREATE' || object.spec.mode == oldObject.spec.mode
      || !('sluice.dev/parent-generation' in object.metadata.?annotations.orValue({}))
    message: >-
      the mode of a worker's limit follows its family, so Sluice reverts this edit; to pause only this worker, run
      `sluice pause FAMILY:WORKER`, or add it to spec.pausedWorkers of the family
  - expression: >-
      !variables.isLimit || request.?options.?fieldManager.orValue('') != 'kubectl-replace' || variables.resumed.size() == 0
    messageExpression: >-
      'worker ' + variables.resumed[0] + ' was paused, and is resumed because this manifest omits it: add it to'
      + ' spec.pausedWorkers, or use kubectl apply, which retains pauses'
  # The CRD turns a null into an empty reason, but in the patch of a later `kubectl apply` it deletes the key.
  - expression: >-
      !variables.isLimit || request.?options.?fieldManager.orValue('') != 'kubectl-client-side-apply'
      || object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')
        .find('"pausedWorkers":[{]("[^"]*":"([^"\\\\]|\\\\.)*",)*"[^"]*":null') == ''
    message: >-
      an entry of spec.pausedWorkers has no value, so applying this manifest to an existing limit resumes the worker: give
      a reason, or ""
  - expression: >-
      !variables.isLimit || object.spec.mode != 'Disabled' || variables.paused.size() == 0
      || (variables.before.?mode.orValue('') == 'Disabled'
        && variables.paused.all(worker, worker in variables.before.?pausedWorkers.orValue({})))
    message: >-
      a Disabled family starts every request, also on the workers in spec.pausedWorkers; to keep them paused, use
      mode: Active
  # The "limit-cage" policy denies this edit of other limits.
  - expression: >-
      !variables.isLimit || !(request.operation == 'UPDATE' && has(dyn(object).spec.perWorker) && !has(dyn(oldObject).spec.perWorker)
      && (dyn(oldObject).?status.?leases.orValue([]) + dyn(oldObject).?status.?adopted.orValue([]))
        .exists(holder, holder.?kind.orValue('') == 'Claim'))
      || ![object, oldObject].exists(version, version != null
      && (version.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
        || 'velero.io/restore-name' in version.metadata.?labels.orValue({})))
    message: >-
      adding spec.perWorker while a claim holds this limit grants its slots again, because the claim counts for no worker. Run
      `sluice pause`, wait until `sluice holders` lists no claims, add the field, and run `sluice resume`
  # The CRD turns a null into an empty reason, but in the patch of a later `kubectl apply` it deletes the key.
  - expression: >-
      !variables.isNamed || object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')
        .find('"pausedNames":[{]("[^"]*":"([^"\\\\]|\\\\.)*",)*"[^"]*":null') == ''
      || request.?options.?fieldManager.orValue('') != 'kubectl-client-side-apply'
    message: >-
      an entry of spec.pausedNames has no value, so applying this manifest to an existing limit resumes the name: give a
      reason, or ""
  - expression: >-
      !variables.isNamed || request.?options.?fieldManager.orValue('') != 'kubectl-replace' || variables.unpaused.size() == 0
    messageExpression: >-
      'name ' + variables.unpaused[0] + ' was paused, and is resumed because this manifest omits it: add it to'
      + ' spec.pausedNames, or use kubectl apply, which retains pauses'
  - expression: >-
      !variables.isNamed || object.spec.slots == variables.count
      || object.spec.?perWorker.?overrides.orValue({}).exists(worker, slots, slots == variables.count)
      || (variables.sameNames && variables.before.slots == object.spec.slots)
    messageExpression: >-
      string(variables.count) + (variables.count == 1 ? ' name' : ' names') + ' but ' + string(object.spec.slots)
      + (object.spec.slots == 1 ? ' slot' : ' slots') + ': set spec.slots: ' + string(variables.count)
      + ', or the remaining names are never granted'
  - expression: >-
      !variables.isNamed || variables.unlisted.size() == 0
    messageExpression: >-
      'paused name ' + variables.unlisted[0] + ' has no effect, because it is not in spec.slotNames: correct or remove'
      + ' the entry in spec.pausedNames'
  - expression: >-
      !variables.isLock || variables.idleSecondsManagers != ['sluice'] || variables.isApplied
    messageExpression: >-
      'lock ' + object.metadata.name + ' still has spec.idleSeconds from its creation, and is deleted after '
      + string(object.spec.idleSeconds) + ' idle seconds; to make it permanent, run: kubectl patch slock '
      + object.metadata.name + ' -n ' + request.namespace + ' --type merge -p \'{"spec":{"idleSeconds":null}}\''
  - expression: request.kind.kind != 'SlotClaim'
    message: >-
      the priority is lowered to 0, the maximum on this cluster. Give other requests a lower priority instead,
      or ask a cluster administrator to raise the chart value controller.maxPriority
---
# Binding a pod to a node copies the annotations and labels of the Binding to the pod, which would bypass the "guard"
# policy.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-binding
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods/binding, bindings]
      scope: "*"
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  validations:
  - expression: >-
      !object.metadata.?annotations.orValue({}).exists(k, k.startsWith('sluice.dev/'))
      && !object.metadata.?labels.orValue({}).exists(k, k.startsWith('sluice.dev/'))
    message: a binding must not have sluice.dev annotations or labels, because they would be copied to the pod
    reason: Forbidden
---
# Validates the request annotations of a new pod, and reports the invalid entry. The "guard" policy validates edits.
# In an excluded namespace, it only denies a request that would have no effect.
#
# It also denies a pod that has missed an enforcing pod rule, because no mutation was active.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-request
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
  annotations:
    # The controller searches these namespaces for unlabelled pods every ten minutes, however large the cluster is.
    sluice.dev/excluded-namespaces: "kube-system"
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods]
      scope: "*"
  matchConditions:
  # The cheap check first: most pods do not use Sluice. Mirror pods are exempt only when a node creates them, because
  # any user can set the mirror annotation.
  - name: concerns-sluice
    expression: >-
      ((has(object.metadata.annotations) && object.metadata.annotations.exists(k, k.startsWith('sluice')))
        || (has(object.metadata.finalizers) && object.metadata.finalizers.exists(k, k.startsWith('sluice.dev/')))
        || (has(object.spec.schedulingGates) && object.spec.schedulingGates.exists(g, g.name == 'sluice.dev/slots'))
        || (!(has(object.metadata.ownerReferences) && object.metadata.ownerReferences.exists(owner,
          owner.?controller.orValue(false) && (owner.apiVersion.startsWith('apps/') || owner.apiVersion.startsWith('batch/'))))
          && (has(object.metadata.labels) && object.metadata.labels.exists(k, k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest']))))
      && ((!(request.namespace in ['kube-system']))
        || (true && (has(object.metadata.annotations) && object.metadata.annotations.exists(k, k.startsWith('sluice.dev/')))))
      && request.userInfo.username != 'system:serviceaccount:sluice-system:sluice'
      && !('kubernetes.io/config.mirror' in object.metadata.?annotations.orValue({})
        && 'system:nodes' in request.userInfo.groups)
  variables:
  - name: isServed
    expression: "!(request.namespace in ['kube-system'])"
  - name: annotations
    expression: "variables.isServed ? object.metadata.?annotations.orValue({}) : {}"
  - name: before
    expression: "{}"
  # New or changed sluice.dev annotations.
  - name: fresh
    expression: >-
      variables.annotations.filter(k, k.startsWith('sluice.dev/')
        && !(k in variables.before && variables.before[k] == variables.annotations[k]))
  - name: tooLong
    expression: variables.fresh.filter(k, size(bytes(variables.annotations[k])) > 4096)
  # Nothing below reads more than 4096 bytes of an annotation.
  - name: judged
    expression: variables.fresh.filter(k, !(k in variables.tooLong))
  - name: slots
    expression: >-
      'sluice.dev/slots' in variables.judged
      ? variables.annotations['sluice.dev/slots'].split(',').map(e, e.trim()) : []
  - name: locks
    expression: >-
      'sluice.dev/locks' in variables.judged
      ? variables.annotations['sluice.dev/locks'].split(',').map(e, e.trim()) : []
  - name: badSlots
    expression: >-
      variables.slots.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=([1-9][0-9]{0,5}|1000000))?$')
        && e.substring(e.lastIndexOf('/') + 1).split('=')[0].replace(':', '--').size() <= 253))
  - name: rates
    expression: >-
      'sluice.dev/rate-limits' in variables.judged
      ? variables.annotations['sluice.dev/rate-limits'].split(',').map(e, e.trim()) : []
  - name: badRates
    expression: >-
      variables.rates.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=([1-9][0-9]{0,5}|1000000))?$')
        && e.substring(e.lastIndexOf('/') + 1).split('=')[0].replace(':', '--').size() <= 253))
  # A limit cannot be in both slots and rate-limits. Both are read, because either may be the one that changed.
  - name: slotNames
    expression: >-
      'sluice.dev/slots' in variables.annotations && size(variables.annotations['sluice.dev/slots']) <= 4096
      ? variables.annotations['sluice.dev/slots'].split(',').map(e, e.trim().split('=')[0]) : []
  - name: rateEntries
    expression: >-
      'sluice.dev/rate-limits' in variables.annotations
      && size(variables.annotations['sluice.dev/rate-limits']) <= 4096
      ? variables.annotations['sluice.dev/rate-limits'].split(',').map(e, e.trim()) : []
  - name: bothWays
    expression: >-
      variables.fresh.exists(k, k in ['sluice.dev/slots', 'sluice.dev/rate-limits'])
      && variables.slotNames.size() <= 64 && variables.rateEntries.size() <= 64
      ? variables.rateEntries.filter(e, e != '' && e.split('=')[0] in variables.slotNames) : []
  # A mode can be the last segment of an entry, but never the last segment of a key.
  - name: badLocks
    expression: >-
      variables.locks.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*$')
        && !e.matches('(^|/)(shared|exclusive)$')
        && !e.matches('(^|[/:])(shared|exclusive):(shared|exclusive)$')
        && e.substring(e.lastIndexOf('/') + 1).replace(':', '--').size()
           - (e.endsWith(':shared') ? 8 : e.endsWith(':exclusive') ? 11 : 0) <= 253))
  - name: requestsSlots
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in variables.annotations)
  - name: gated
    expression: variables.isServed && object.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')
  - name: nonRequestKeys
    expression: >-
      variables.fresh.filter(k, !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']))
  - name: isOfOperator
    expression: >-
      object.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
  - name: mistakes
    expression: >-
      ([object, oldObject].exists(version, version != null
      && ((has(version.metadata.ownerReferences) && version.metadata.ownerReferences.exists(owner,
          owner.?controller.orValue(false) && (owner.apiVersion.startsWith('apps/') || owner.apiVersion.startsWith('batch/'))))
        || 'velero.io/restore-name' in version.metadata.?labels.orValue({})))
      || (request.operation == 'UPDATE' && object.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
        != oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false)))) ? []
      : variables.isServed ? (object.metadata.?annotations.orValue({}).filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$'))
            && (!variables.isOfOperator || ((k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')
              || (!(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'])
                && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(r, r in object.metadata.?annotations.orValue({}))))
              && !sets.contains(['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].filter(r, r == k || !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits']))
                .map(r, string(object.metadata.?annotations.orValue({})[?r].orValue(''))).join(',').split(',')
                .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != ''),
                object.metadata.?annotations.orValue({})[k].split(',')
                .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != '')))))
          .map(k, 'annotation ' + k + ' is unknown and has no effect; ' + (k == 'sluice'
          ? 'helm --set splits a key at its dots, so put a backslash before the dot of sluice.dev, and quote the argument'
          : 'supported annotations are sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority, if-missing and only-latest; set sluice.dev/worker as a label'))
        + object.metadata.?labels.orValue({}).filter(k, k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest']
            && !(k in object.metadata.?annotations.orValue({})
              && (size(object.metadata.labels[k]) > 4096 ? string(object.metadata.labels[k]) : string(object.metadata.labels[k]).split(',').map(e, e.trim()).join(','))
              == (size(object.metadata.?annotations.orValue({})[k]) > 4096 ? string(object.metadata.?annotations.orValue({})[k]) : string(object.metadata.?annotations.orValue({})[k]).split(',').map(e, e.trim()).join(',')))
            && (!variables.isOfOperator || ((k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')
              || (!(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'])
                && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(r, r in object.metadata.?annotations.orValue({}))))
              && !sets.contains(['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].filter(r, r == k || !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits']))
                .map(r, string(object.metadata.?annotations.orValue({})[?r].orValue(''))).join(',').split(',')
                .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != ''),
                object.metadata.labels[k].split(',')
                .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != '')))))
          .map(k, 'label ' + k + ' has no effect: use annotations to request slots and locks, and move it to ' + 'metadata.' + 'annotations')
        + (!variables.isOfOperator && (object.metadata.?annotations.orValue({})[?'sluice.dev/on-timeout'].orValue('') == 'Fail' && !('sluice.dev/timeout' in object.metadata.?annotations.orValue({})))
          ? ['annotation sluice.dev/on-timeout has no effect without a timeout: remove it, or add sluice.dev/timeout, such as 1h'] : []))
      : 'kubernetes.io/config.mirror' in object.metadata.?annotations.orValue({})
        || object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true' ? []
      : ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].filter(k, k in object.metadata.?annotations.orValue({}))
        .map(k, 'annotation ' + k + ' cannot make pods wait in namespace ' + request.namespace
      + ' (chart value admission.excludedNamespaces): use another namespace. To start them immediately and only count them as'
      + ' holders, add sluice.dev/managed: "true" to ' + 'metadata.' + 'labels')
  validations:
  - expression: >-
      !variables.requestsSlots || object.spec.?nodeName.orValue('') == ''
    messageExpression: >-
      'a pod with spec.nodeName set cannot wait for slots or locks, because it bypasses the scheduler: remove'
      + ' spec.nodeName (use a nodeSelector or node affinity to select the node), or '
      + ('sluice.dev/rules' in variables.annotations
        ? 'ask a cluster administrator to exempt the pod from the pod rules '
          + strings.quote(variables.annotations['sluice.dev/rules'].size() > 64 ? variables.annotations['sluice.dev/rules'].substring(0, 64) + '...' : variables.annotations['sluice.dev/rules']) + (variables.annotations['sluice.dev/rules'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
          + ' (chart value admission.podRules, field nodeNamePolicy)'
        : 'remove the annotations sluice.dev/slots, sluice.dev/locks and sluice.dev/rate-limits')
  - expression: >-
      variables.tooLong.size() == 0
    messageExpression: >-
      'annotation ' + variables.tooLong[0] + ': too long; at most 4096 bytes are allowed'
  - expression: >-
      (variables.slots.size() <= 64 && variables.locks.size() <= 64 && variables.rates.size() <= 64)
    messageExpression: >-
      'annotation sluice.dev/'
      + (variables.slots.size() > 64 ? 'slots' : variables.locks.size() > 64 ? 'locks' : 'rate-limits') + ': has '
      + string(variables.slots.size() > 64 ? variables.slots.size()
        : variables.locks.size() > 64 ? variables.locks.size() : variables.rates.size())
      + ' entries; at most 64 are allowed'
  - expression: >-
      variables.badSlots.size() == 0
    messageExpression: >-
      'annotation sluice.dev/slots: entry ' + strings.quote(variables.badSlots[0].size() > 64 ? variables.badSlots[0].substring(0, 64) + '...' : variables.badSlots[0]) + (variables.badSlots[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not of the form [namespace/]limit[=slots], such as gpu, db=2 or licences/matlab: '
      + (variables.badSlots[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*=') && !variables.badSlots[0].matches('^[^=]*=([1-9][0-9]{0,5}|1000000)$')
        ? 'after "=", expected a whole number of slots from 1 to 1000000, without leading zeros'
          + (variables.badSlots[0].matches('^(cpu|memory|ephemeral-storage)=') ? '; to request a resource of a node, use resources.limits in the container'
            : variables.badSlots[0].matches('=.*/') ? '; set the rate in spec.decay of the limit' : '')
        : (variables.badSlots[0] == '' ? 'it is empty; remove the comma, or the annotation if it has no entries'
        : variables.badSlots[0].matches('^[^/=]*[.][^/=]*/')
        ? 'the part before "/" is not a namespace, which cannot contain "."; to request a resource of a node, use resources.limits in the container'
        : variables.badSlots[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=|$)')
        ? 'it is too long; a name may have at most 253 characters, with each ":" counting as two'
        : variables.badSlots[0].size() <= 253 && variables.badSlots[0].matches('^([-a-z0-9]+/)?[a-z0-9]+((--|[-.:])[a-z0-9]+)*(=[0-9]+)?$')
          && variables.badSlots[0].matches('--[^/]*$')
        ? '"--" is only for object names: write ' + variables.badSlots[0].find('^.*/') + variables.badSlots[0].find('[^/]*$').replace('--', ':')
        : 'use a-z and 0-9, separated by a single "-" or ".", with ":" between segments and "," between entries'))
  - expression: >-
      variables.badRates.size() == 0
    messageExpression: >-
      'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.badRates[0].size() > 64 ? variables.badRates[0].substring(0, 64) + '...' : variables.badRates[0]) + (variables.badRates[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not of the form [namespace/]limit[=slots], such as api=3 or billing/api: '
      + (variables.badRates[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*=') && !variables.badRates[0].matches('^[^=]*=([1-9][0-9]{0,5}|1000000)$')
        ? 'after "=", expected a whole number of slots from 1 to 1000000, without leading zeros'
          + (variables.badRates[0].matches('^(cpu|memory|ephemeral-storage)=') ? '; to request a resource of a node, use resources.limits in the container'
            : variables.badRates[0].matches('=.*/') ? '; set the rate in spec.decay of the limit' : '')
        : (variables.badRates[0] == '' ? 'it is empty; remove the comma, or the annotation if it has no entries'
        : variables.badRates[0].matches('^[^/=]*[.][^/=]*/')
        ? 'the part before "/" is not a namespace, which cannot contain "."; to request a resource of a node, use resources.limits in the container'
        : variables.badRates[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=|$)')
        ? 'it is too long; a name may have at most 253 characters, with each ":" counting as two'
        : variables.badRates[0].size() <= 253 && variables.badRates[0].matches('^([-a-z0-9]+/)?[a-z0-9]+((--|[-.:])[a-z0-9]+)*(=[0-9]+)?$')
          && variables.badRates[0].matches('--[^/]*$')
        ? '"--" is only for object names: write ' + variables.badRates[0].find('^.*/') + variables.badRates[0].find('[^/]*$').replace('--', ':')
        : 'use a-z and 0-9, separated by a single "-" or ".", with ":" between segments and "," between entries'))
  - expression: >-
      variables.bothWays.size() == 0
    messageExpression: >-
      'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.bothWays[0].size() > 64 ? variables.bothWays[0].substring(0, 64) + '...' : variables.bothWays[0]) + (variables.bothWays[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ': the limit is also listed in sluice.dev/slots; a pod can either hold its slots or use it as a rate limit, not both'
  - expression: >-
      variables.badLocks.size() == 0
    messageExpression: >-
      'annotation sluice.dev/locks: entry ' + strings.quote(variables.badLocks[0].size() > 64 ? variables.badLocks[0].substring(0, 64) + '...' : variables.badLocks[0]) + (variables.badLocks[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not of the form [namespace/]lock[:shared|:exclusive], such as deploy or infra/schema:shared: '
      + (variables.badLocks[0].contains('=') ? 'a lock takes no slot count; use the name alone, or append ":shared"'
        : variables.badLocks[0].matches('(^|/)(shared|exclusive)$|(^|[/:])(shared|exclusive):(shared|exclusive)$')
        ? 'the last segment of a lock cannot be shared or exclusive: these are modes'
        : (variables.badLocks[0] == '' ? 'it is empty; remove the comma, or the annotation if it has no entries'
        : variables.badLocks[0].matches('^[^/=]*[.][^/=]*/')
        ? 'the part before "/" is not a namespace, which cannot contain "."; to request a resource of a node, use resources.limits in the container'
        : variables.badLocks[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=|$)')
        ? 'it is too long; a name may have at most 253 characters, with each ":" counting as two'
        : variables.badLocks[0].size() <= 253 && variables.badLocks[0].matches('^([-a-z0-9]+/)?[a-z0-9]+((--|[-.:])[a-z0-9]+)*(=[0-9]+)?$')
          && variables.badLocks[0].matches('--[^/]*$')
        ? '"--" is only for object names: write ' + variables.badLocks[0].find('^.*/') + variables.badLocks[0].find('[^/]*$').replace('--', ':')
        : 'use a-z and 0-9, separated by a single "-" or ".", with ":" between segments and "," between entries'))
  - expression: >-
      !('sluice.dev/timeout' in variables.judged)
      || (variables.annotations['sluice.dev/timeout'].matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$')
          && duration(variables.annotations['sluice.dev/timeout']) > duration('0s')
          && duration(variables.annotations['sluice.dev/timeout']) <= duration('8760h'))
    messageExpression: >-
      'annotation sluice.dev/timeout: '
      + strings.quote(variables.annotations['sluice.dev/timeout'].size() > 64 ? variables.annotations['sluice.dev/timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/timeout']) + (variables.annotations['sluice.dev/timeout'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not a duration: expected up to four numbers with units h, m, s or ms, such as 1h30m, longer than 0s and at most 8760h'
  - expression: >-
      !('sluice.dev/on-timeout' in variables.judged)
      || variables.annotations['sluice.dev/on-timeout'] in ['Wait', 'Fail']
    messageExpression: >-
      'annotation sluice.dev/on-timeout: '
      + strings.quote(variables.annotations['sluice.dev/on-timeout'].size() > 64 ? variables.annotations['sluice.dev/on-timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/on-timeout']) + (variables.annotations['sluice.dev/on-timeout'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)') + ' is neither Wait nor Fail'
  - expression: >-
      !('sluice.dev/if-missing' in variables.judged)
      || variables.annotations['sluice.dev/if-missing'] in ['Wait', 'Ignore']
    messageExpression: >-
      'annotation sluice.dev/if-missing: '
      + strings.quote(variables.annotations['sluice.dev/if-missing'].size() > 64 ? variables.annotations['sluice.dev/if-missing'].substring(0, 64) + '...' : variables.annotations['sluice.dev/if-missing']) + (variables.annotations['sluice.dev/if-missing'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is neither Wait nor Ignore'
  - expression: >-
      !('sluice.dev/only-latest' in variables.judged)
      || (variables.annotations['sluice.dev/only-latest'].matches('^[a-z0-9]+([-.][a-z0-9]+)*$')
          && variables.annotations['sluice.dev/only-latest'].size() <= 63)
    messageExpression: >-
      'annotation sluice.dev/only-latest: '
      + strings.quote(variables.annotations['sluice.dev/only-latest'].size() > 64 ? variables.annotations['sluice.dev/only-latest'].substring(0, 64) + '...' : variables.annotations['sluice.dev/only-latest']) + (variables.annotations['sluice.dev/only-latest'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not a valid name: expected at most 63 characters a-z and 0-9, separated by a single "-" or ".", such as deploy-shop'
  - expression: >-
      !('sluice.dev/priority' in variables.judged)
      || (variables.annotations['sluice.dev/priority'].matches('^(0|-?[1-9][0-9]{0,9})$')
          && int(variables.annotations['sluice.dev/priority']) >= -2147483648
          && int(variables.annotations['sluice.dev/priority']) <= 2147483647)
    messageExpression: >-
      'annotation sluice.dev/priority: '
      + strings.quote(variables.annotations['sluice.dev/priority'].size() > 64 ? variables.annotations['sluice.dev/priority'].substring(0, 64) + '...' : variables.annotations['sluice.dev/priority']) + (variables.annotations['sluice.dev/priority'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not a whole number from -2147483648 to 2147483647'
  - expression: >-
      variables.nonRequestKeys.size() == 0
      || (request.userInfo.username == 'system:serviceaccount:sluice-system:sluice-cleanup'
        || authorizer.group('sluice.dev').resource('concurrencylimits').check('bypass').allowed())
    messageExpression: >-
      'annotation ' + variables.nonRequestKeys[0] + ((variables.nonRequestKeys[0] in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || variables.nonRequestKeys[0].startsWith('sluice.dev/slot-names.'))
      ? ': only the Sluice controller may write it; remove it from the manifest'
      : ' is unknown; supported annotations are sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority, if-missing and only-latest; set sluice.dev/worker as a label')
  - expression: >-
      !variables.isServed || !object.metadata.?finalizers.orValue([]).exists(f, f.startsWith('sluice.dev/'))
      || (request.userInfo.username == 'system:serviceaccount:sluice-system:sluice-cleanup'
        || authorizer.group('sluice.dev').resource('concurrencylimits').check('bypass').allowed())
    message: >-
      only the Sluice controller may add sluice.dev finalizers; remove them from the manifest
  - expression: >-
      !variables.gated
      || variables.annotations.map(k, size(bytes(k)) + size(bytes(variables.annotations[k]))).sum() <= 131072
    message: >-
      the annotations of this pod exceed 131072 bytes in total, which leaves too little space for
      the Sluice controller's annotations; make them smaller, or move large data to a ConfigMap
  # The mutating policy adds the gate and label. They are missing only if it is not installed, or if a later policy or
  # webhook added the annotation or removed them. Pods with spec.nodeName cannot have a gate and are denied above.
  #
  # `sluice check` recognises this denial by the policy name and the word "schedulingGates", so use that word in no other
  # message here. Released versions match "This cluster does not add it" instead; keep that phrase verbatim.
  - expression: >-
      !variables.requestsSlots || variables.gated || object.spec.?nodeName.orValue('') != ''
    message: >-
      a pod with the annotation sluice.dev/slots, sluice.dev/locks or sluice.dev/rate-limits must be created with the scheduling gate
      sluice.dev/slots, or it would run without its slots. This cluster does not add it when another mutating webhook or policy adds the annotation: use
      pod rules instead (chart value admission.podRules), or also add
      "schedulingGates: [{name: sluice.dev/slots}]" to the pod's spec and the label sluice.dev/managed: "true"
      to its metadata. If the cluster is older than Kubernetes 1.36, install Sluice
      with Helm or with install-before-1.36.yaml
  - expression: >-
      !variables.gated
      || object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
    message: >-
      a pod with the scheduling gate sluice.dev/slots must be created with the label sluice.dev/managed: "true", because
      the controller watches only pods with that label
  - expression: variables.mistakes.size() == 0
    messageExpression: variables.mistakes[0]
---
# The status of a limit or lock lists its holders, and the status of a claim is its grant. Only the controller can write
# them, regardless of other users' roles, and the "bypass" verb does not apply. (To repair a status manually, delete
# this policy's binding first.)
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-status
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [UPDATE]
      resources: [concurrencylimits/status, locks/status, slotclaims/status]
      scope: "*"
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  validations:
  - expression: request.userInfo.username == 'system:serviceaccount:sluice-system:sluice'
    message: >-
      only the Sluice controller may write the status of limits, locks and claims. To release a claim, set its spec.release.
      To release the slots of a holder that is gone, annotate the limit with sluice.dev/release: <uid of the holder>
    reason: Forbidden
---
# Validates workload pod templates with the same grammar as pods, so that the error goes to the user immediately rather
# than to the workload controller that creates the pods later. It also denies the mistakes of _mistakes.tpl, which is its only
# check in an excluded namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-template
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [deployments, statefulsets, daemonsets, replicasets]
      scope: "*"
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs, cronjobs]
      scope: "*"
  matchConditions:
  - name: concerns-sluice
    expression: >-
      (!(request.namespace in ['kube-system'])
        && (request.kind.kind == 'CronJob' ? object.spec.jobTemplate : object).spec.template.?metadata.?annotations.orValue({}).exists(k, k.startsWith('sluice.dev/')))
      || (true
        && request.userInfo.username != 'system:serviceaccount:sluice-system:sluice'
        && (request.kind.kind == 'CronJob'
          ? [dyn(object), dyn(object).spec.jobTemplate, dyn(object).spec.jobTemplate.spec.template]
          : [dyn(object), dyn(object).spec.template]).exists(place, has(place.metadata)
          && ((has(place.metadata.annotations) && place.metadata.annotations.exists(k, k.startsWith('sluice')))
            || (has(place.metadata.labels) && place.metadata.labels.exists(k, k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'])))))
  variables:
  - name: kind
    expression: request.kind.kind
  - name: hasJobSpec
    expression: variables.kind in ['Job', 'CronJob']
  - name: isServed
    expression: "!(request.namespace in ['kube-system'])"
  - name: isExempt
    expression: >-
      ([object, oldObject].exists(version, version != null
        && ((has(version.metadata.ownerReferences) && version.metadata.ownerReferences.exists(owner,
            owner.?controller.orValue(false) && (owner.apiVersion.startsWith('apps/') || owner.apiVersion.startsWith('batch/'))))
          || 'velero.io/restore-name' in version.metadata.?labels.orValue({})))
        || (request.operation == 'UPDATE' && object.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
          != oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))))
  - name: isOfOperator
    expression: >-
      object.metadata.?ownerReferences.orValue([]).exists(owner, owner.?controller.orValue(false))
  - name: job
    expression: "variables.kind == 'CronJob' ? object.spec.jobTemplate : object"
  - name: podTemplate
    expression: "variables.kind == 'Pod' ? object : variables.job.spec.template"
  - name: podAnnotations
    expression: variables.podTemplate.?metadata.?annotations.orValue({})
  - name: podLabels
    expression: variables.podTemplate.?metadata.?labels.orValue({})
  - name: jobAnnotations
    expression: "variables.hasJobSpec ? variables.job.?metadata.?annotations.orValue({}) : {}"
  # A request on the Job rather than in its pod template covers all of its pods together.
  - name: isWholeJob
    expression: >-
      variables.hasJobSpec && has(variables.job.metadata) && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in variables.job.metadata.?annotations.orValue({}))
          && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in variables.job.spec.template.?metadata.?annotations.orValue({}))
          && !('kueue.x-k8s.io/queue-name' in variables.job.metadata.?labels.orValue({}))
          && !variables.job.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
            && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
  # The only annotations that the controller reads.
  - name: effective
    expression: "variables.isWholeJob ? variables.jobAnnotations : variables.podAnnotations"
  # For a Job, both versions use the new value, because scaling a workload introduces no mistake.
  - name: parallelPods
    expression: >-
      !variables.hasJobSpec ? 1 : [(variables.kind == 'Job' ? object : variables.job).spec].map(spec,
          [int(spec.?parallelism.orValue(1)), int(spec.?completions.orValue(spec.?parallelism.orValue(1)))].min())[0]
  - name: unknownAnnotations
    expression: >-
      variables.podAnnotations.filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
        .map(k, [string(k), string(variables.podAnnotations[k])])
      + variables.jobAnnotations.filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
        .map(k, [string(k), string(variables.jobAnnotations[k])])
      + object.metadata.?annotations.orValue({}).filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
        .map(k, [string(k), string(object.metadata.?annotations.orValue({})[k])])
  # Tools often write the same annotations and labels on a workload and on its template, which is harmless.
  - name: misplacedAnnotations
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'].map(k, [k]
        + [dyn(object.metadata.?annotations.orValue({})), dyn(variables.jobAnnotations), dyn(variables.podAnnotations)]
          .filter(place, k in place && !(k in variables.effective
            && (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))
            == (size(variables.effective[k]) > 4096 ? string(variables.effective[k]) : string(variables.effective[k]).split(',').map(e, e.trim()).join(','))))
          .map(place, (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))))
        .filter(mistake, mistake.size() > 1)
  - name: requestLabels
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'].map(k, [k]
        + [dyn(object.metadata.?labels.orValue({})), dyn(variables.job.?metadata.?labels.orValue({})), dyn(variables.podLabels)]
          .filter(place, k in place && !(k in variables.effective
            && (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))
            == (size(variables.effective[k]) > 4096 ? string(variables.effective[k]) : string(variables.effective[k]).split(',').map(e, e.trim()).join(','))))
          .map(place, (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))))
        .filter(mistake, mistake.size() > 1)
  # Adding the timeout makes a stored `Fail` take effect, and so is a new mistake.
  - name: failedReplicas
    expression: >-
      variables.kind == 'Deployment' && variables.podAnnotations[?'sluice.dev/on-timeout'].orValue('') == 'Fail'
      ? [['sluice.dev/on-timeout', 'sluice.dev/timeout'].filter(k, k in variables.podAnnotations)] : []
  - name: missingTimeouts
    expression: >-
      (variables.effective[?'sluice.dev/on-timeout'].orValue('') == 'Fail' && !('sluice.dev/timeout' in variables.effective)) ? [['sluice.dev/on-timeout']] : []
  - name: limitsWithoutCount
    expression: >-
      variables.isWholeJob && variables.parallelPods > 1
      ? variables.effective[?'sluice.dev/slots'].orValue('').split(',').map(e, e.trim())
        .filter(e, e.matches('^[-a-z0-9./:]{1,320}$')).map(e, [e])
      : []
  - name: exclusiveLocks
    expression: >-
      variables.podAnnotations[?'sluice.dev/locks'].orValue('').split(',').map(e, e.trim())
        .filter(e, e.matches('^[-a-z0-9./:]{1,330}$') && !e.endsWith(':shared'))
  # Only one replica can run, and Kubernetes stops it only if all of them may be unavailable. It rounds a percentage down, and
  # allows one unavailable pod if the result and maxSurge are both 0. Both versions use the new number of replicas, so that
  # scaling is never denied. A Deployment without replicas will have at least one.
  - name: deadlockedRollouts
    expression: >-
      variables.kind == 'Deployment' && has(object.spec.strategy.rollingUpdate) && variables.exclusiveLocks.size() > 0
      && [string(object.spec.strategy.rollingUpdate.maxUnavailable)].all(written, [
        written.endsWith('%') ? int(written.replace('%', '')) * [int(object.spec.replicas), 1].max() / 100 : int(written),
        string(object.spec.strategy.rollingUpdate.maxSurge).matches('^0+%?$') ? 1 : 0].max() < [int(object.spec.replicas), 1].max())
      ? [['strategy']] : []
  # The label gets the holders counted. Both versions use a whole Job's new label, because removing it starts the Job manually.
  - name: excludedRequests
    expression: >-
      (variables.kind == 'Job' && variables.isWholeJob ? object : variables.isWholeJob ? variables.job : variables.podTemplate)
        .?metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true' ? []
      : ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].map(k, [k] + [dyn(object.metadata.?annotations.orValue({})), dyn(variables.jobAnnotations), dyn(variables.podAnnotations)]
        .filter(place, k in place).map(place, string(place[k]))).filter(mistake, mistake.size() > 1)
  # The same for the stored object. Variables are lazy, so these are evaluated only if an update has a mistake.
  - name: old_job
    expression: "variables.kind == 'CronJob' ? oldObject.spec.jobTemplate : oldObject"
  - name: old_podTemplate
    expression: "variables.kind == 'Pod' ? oldObject : variables.old_job.spec.template"
  - name: old_podAnnotations
    expression: variables.old_podTemplate.?metadata.?annotations.orValue({})
  - name: old_podLabels
    expression: variables.old_podTemplate.?metadata.?labels.orValue({})
  - name: old_jobAnnotations
    expression: "variables.hasJobSpec ? variables.old_job.?metadata.?annotations.orValue({}) : {}"
  - name: old_isWholeJob
    expression: >-
      variables.hasJobSpec && has(variables.old_job.metadata) && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in variables.old_job.metadata.?annotations.orValue({}))
          && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in variables.old_job.spec.template.?metadata.?annotations.orValue({}))
          && !('kueue.x-k8s.io/queue-name' in variables.old_job.metadata.?labels.orValue({}))
          && !variables.old_job.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
            && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
  - name: old_effective
    expression: "variables.old_isWholeJob ? variables.old_jobAnnotations : variables.old_podAnnotations"
  - name: old_parallelPods
    expression: >-
      !variables.hasJobSpec ? 1 : [(variables.kind == 'Job' ? object : variables.old_job).spec].map(spec,
          [int(spec.?parallelism.orValue(1)), int(spec.?completions.orValue(spec.?parallelism.orValue(1)))].min())[0]
  - name: old_unknownAnnotations
    expression: >-
      variables.old_podAnnotations.filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
        .map(k, [string(k), string(variables.old_podAnnotations[k])])
      + variables.old_jobAnnotations.filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
        .map(k, [string(k), string(variables.old_jobAnnotations[k])])
      + oldObject.metadata.?annotations.orValue({}).filter(k, k.startsWith('sluice') && (k.startsWith('sluice.dev/') ? !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/rules']) && !(k in ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by'] || k.startsWith('sluice.dev/slot-names.')) : k.matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')))
        .map(k, [string(k), string(oldObject.metadata.?annotations.orValue({})[k])])
  - name: old_misplacedAnnotations
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'].map(k, [k]
        + [dyn(oldObject.metadata.?annotations.orValue({})), dyn(variables.old_jobAnnotations), dyn(variables.old_podAnnotations)]
          .filter(place, k in place && !(k in variables.old_effective
            && (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))
            == (size(variables.old_effective[k]) > 4096 ? string(variables.old_effective[k]) : string(variables.old_effective[k]).split(',').map(e, e.trim()).join(','))))
          .map(place, (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))))
        .filter(mistake, mistake.size() > 1)
  - name: old_requestLabels
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'].map(k, [k]
        + [dyn(oldObject.metadata.?labels.orValue({})), dyn(variables.old_job.?metadata.?labels.orValue({})), dyn(variables.old_podLabels)]
          .filter(place, k in place && !(k in variables.old_effective
            && (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))
            == (size(variables.old_effective[k]) > 4096 ? string(variables.old_effective[k]) : string(variables.old_effective[k]).split(',').map(e, e.trim()).join(','))))
          .map(place, (size(place[k]) > 4096 ? string(place[k]) : string(place[k]).split(',').map(e, e.trim()).join(','))))
        .filter(mistake, mistake.size() > 1)
  - name: old_failedReplicas
    expression: >-
      variables.kind == 'Deployment' && variables.old_podAnnotations[?'sluice.dev/on-timeout'].orValue('') == 'Fail'
      ? [['sluice.dev/on-timeout', 'sluice.dev/timeout'].filter(k, k in variables.old_podAnnotations)] : []
  - name: old_missingTimeouts
    expression: >-
      (variables.old_effective[?'sluice.dev/on-timeout'].orValue('') == 'Fail' && !('sluice.dev/timeout' in variables.old_effective)) ? [['sluice.dev/on-timeout']] : []
  - name: old_limitsWithoutCount
    expression: >-
      variables.old_isWholeJob && variables.old_parallelPods > 1
      ? variables.old_effective[?'sluice.dev/slots'].orValue('').split(',').map(e, e.trim())
        .filter(e, e.matches('^[-a-z0-9./:]{1,320}$')).map(e, [e])
      : []
  - name: old_exclusiveLocks
    expression: >-
      variables.old_podAnnotations[?'sluice.dev/locks'].orValue('').split(',').map(e, e.trim())
        .filter(e, e.matches('^[-a-z0-9./:]{1,330}$') && !e.endsWith(':shared'))
  - name: old_deadlockedRollouts
    expression: >-
      variables.kind == 'Deployment' && has(oldObject.spec.strategy.rollingUpdate) && variables.old_exclusiveLocks.size() > 0
      && [string(oldObject.spec.strategy.rollingUpdate.maxUnavailable)].all(written, [
        written.endsWith('%') ? int(written.replace('%', '')) * [int(object.spec.replicas), 1].max() / 100 : int(written),
        string(oldObject.spec.strategy.rollingUpdate.maxSurge).matches('^0+%?$') ? 1 : 0].max() < [int(object.spec.replicas), 1].max())
      ? [['strategy']] : []
  - name: old_excludedRequests
    expression: >-
      (variables.kind == 'Job' && variables.old_isWholeJob ? object : variables.old_isWholeJob ? variables.old_job : variables.old_podTemplate)
        .?metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true' ? []
      : ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].map(k, [k] + [dyn(oldObject.metadata.?annotations.orValue({})), dyn(variables.old_jobAnnotations), dyn(variables.old_podAnnotations)]
        .filter(place, k in place).map(place, string(place[k]))).filter(mistake, mistake.size() > 1)
  - name: hasRequest
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in variables.effective)
  - name: jobMetadataPath
    expression: "(variables.kind == 'CronJob' ? 'spec.jobTemplate.' : '') + 'metadata.'"
  - name: podMetadataPath
    expression: >-
      variables.kind == 'Pod' ? 'metadata.' : (variables.kind == 'CronJob' ? 'spec.jobTemplate.' : '') + 'spec.template.metadata.'
  - name: effectivePath
    expression: "variables.isWholeJob ? variables.jobMetadataPath : variables.podMetadataPath"
  - name: new_excludedRequests
    expression: >-
      variables.isExempt || variables.isServed ? [] : variables.excludedRequests.filter(mistake,
        (request.operation == 'CREATE' || !variables.old_excludedRequests.exists(stored, mistake.all(part, part in stored))))
  - name: new_unknownAnnotations
    expression: >-
      variables.isExempt || !variables.isServed ? [] : variables.unknownAnnotations.filter(mistake,
        (request.operation == 'CREATE' || !variables.old_unknownAnnotations.exists(stored, mistake.all(part, part in stored)))
        && (!variables.isOfOperator
          || ((mistake[0].matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')
            || (!(mistake[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'])
              && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(r, r in variables.effective)))
            && !sets.contains(['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].filter(r, r == mistake[0] || !(mistake[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits']))
              .map(r, string(variables.effective[?r].orValue(''))).join(',').split(',')
              .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != ''),
              mistake.filter(part, part != mistake[0]).join(',').split(',')
              .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != '')))))
  - name: new_requestLabels
    expression: >-
      variables.isExempt || !variables.isServed ? [] : variables.requestLabels.filter(mistake,
        (request.operation == 'CREATE' || !variables.old_requestLabels.exists(stored, mistake.all(part, part in stored)))
        && (!variables.isOfOperator
          || ((mistake[0].matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')
            || (!(mistake[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'])
              && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(r, r in variables.effective)))
            && !sets.contains(['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].filter(r, r == mistake[0] || !(mistake[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits']))
              .map(r, string(variables.effective[?r].orValue(''))).join(',').split(',')
              .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != ''),
              mistake.filter(part, part != mistake[0]).join(',').split(',')
              .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != '')))))
  - name: new_misplacedAnnotations
    expression: >-
      variables.isExempt || !variables.isServed ? [] : variables.misplacedAnnotations.filter(mistake,
        (variables.hasRequest || mistake[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits']) &&
        (request.operation == 'CREATE' || !variables.old_misplacedAnnotations.exists(stored, mistake.all(part, part in stored)))
        && (!variables.isOfOperator
          || ((mistake[0].matches('^sluice(([.-][a-z]+)?[/.](slot|lock|rate-limit)s?)?$')
            || (!(mistake[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest'])
              && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(r, r in variables.effective)))
            && !sets.contains(['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].filter(r, r == mistake[0] || !(mistake[0] in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits']))
              .map(r, string(variables.effective[?r].orValue(''))).join(',').split(',')
              .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != ''),
              mistake.filter(part, part != mistake[0]).join(',').split(',')
              .map(e, e.trim().split('=')[0].replace(':shared', '').replace(':exclusive', '')).filter(e, e != '')))))
  - name: new_failedReplicas
    expression: >-
      variables.isExempt || !variables.isServed ? [] : variables.failedReplicas.filter(mistake,
        (request.operation == 'CREATE' || !variables.old_failedReplicas.exists(stored, mistake.all(part, part in stored)))
        && !variables.isOfOperator)
  - name: new_missingTimeouts
    expression: >-
      variables.isExempt || !variables.isServed ? [] : variables.missingTimeouts.filter(mistake,
        (request.operation == 'CREATE' || !variables.old_missingTimeouts.exists(stored, mistake.all(part, part in stored)))
        && !variables.isOfOperator)
  - name: new_limitsWithoutCount
    expression: >-
      variables.isExempt || !variables.isServed ? [] : variables.limitsWithoutCount.filter(mistake,
        (request.operation == 'CREATE' || !variables.old_limitsWithoutCount.exists(stored, mistake.all(part, part in stored))))
  - name: new_deadlockedRollouts
    expression: >-
      variables.isExempt || !variables.isServed ? [] : variables.deadlockedRollouts.filter(mistake,
        (request.operation == 'CREATE' || !variables.old_deadlockedRollouts.exists(stored, mistake.all(part, part in stored)))
        && !variables.isOfOperator)
  - name: annotations
    expression: "variables.isServed ? variables.podAnnotations : {}"
  - name: before
    expression: "request.operation == 'CREATE' ? {} : variables.old_podAnnotations"
  # New or changed sluice.dev annotations.
  - name: fresh
    expression: >-
      variables.annotations.filter(k, k.startsWith('sluice.dev/')
        && !(k in variables.before && variables.before[k] == variables.annotations[k]))
  - name: tooLong
    expression: variables.fresh.filter(k, size(bytes(variables.annotations[k])) > 4096)
  # Nothing below reads more than 4096 bytes of an annotation.
  - name: judged
    expression: variables.fresh.filter(k, !(k in variables.tooLong))
  - name: slots
    expression: >-
      'sluice.dev/slots' in variables.judged
      ? variables.annotations['sluice.dev/slots'].split(',').map(e, e.trim()) : []
  - name: locks
    expression: >-
      'sluice.dev/locks' in variables.judged
      ? variables.annotations['sluice.dev/locks'].split(',').map(e, e.trim()) : []
  - name: badSlots
    expression: >-
      variables.slots.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=([1-9][0-9]{0,5}|1000000))?$')
        && e.substring(e.lastIndexOf('/') + 1).split('=')[0].replace(':', '--').size() <= 253))
  - name: rates
    expression: >-
      'sluice.dev/rate-limits' in variables.judged
      ? variables.annotations['sluice.dev/rate-limits'].split(',').map(e, e.trim()) : []
  - name: badRates
    expression: >-
      variables.rates.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=([1-9][0-9]{0,5}|1000000))?$')
        && e.substring(e.lastIndexOf('/') + 1).split('=')[0].replace(':', '--').size() <= 253))
  # A limit cannot be in both slots and rate-limits. Both are read, because either may be the one that changed.
  - name: slotNames
    expression: >-
      'sluice.dev/slots' in variables.annotations && size(variables.annotations['sluice.dev/slots']) <= 4096
      ? variables.annotations['sluice.dev/slots'].split(',').map(e, e.trim().split('=')[0]) : []
  - name: rateEntries
    expression: >-
      'sluice.dev/rate-limits' in variables.annotations
      && size(variables.annotations['sluice.dev/rate-limits']) <= 4096
      ? variables.annotations['sluice.dev/rate-limits'].split(',').map(e, e.trim()) : []
  - name: bothWays
    expression: >-
      variables.fresh.exists(k, k in ['sluice.dev/slots', 'sluice.dev/rate-limits'])
      && variables.slotNames.size() <= 64 && variables.rateEntries.size() <= 64
      ? variables.rateEntries.filter(e, e != '' && e.split('=')[0] in variables.slotNames) : []
  # A mode can be the last segment of an entry, but never the last segment of a key.
  - name: badLocks
    expression: >-
      variables.locks.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*$')
        && !e.matches('(^|/)(shared|exclusive)$')
        && !e.matches('(^|[/:])(shared|exclusive):(shared|exclusive)$')
        && e.substring(e.lastIndexOf('/') + 1).replace(':', '--').size()
           - (e.endsWith(':shared') ? 8 : e.endsWith(':exclusive') ? 11 : 0) <= 253))
  - name: unsupportedKeys
    expression: >-
      variables.fresh.filter(k, !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing']))
  validations:
  - expression: >-
      variables.tooLong.size() == 0
    messageExpression: >-
      'annotation ' + variables.tooLong[0] + ': too long; at most 4096 bytes are allowed'
  - expression: >-
      (variables.slots.size() <= 64 && variables.locks.size() <= 64 && variables.rates.size() <= 64)
    messageExpression: >-
      'annotation sluice.dev/'
      + (variables.slots.size() > 64 ? 'slots' : variables.locks.size() > 64 ? 'locks' : 'rate-limits') + ': has '
      + string(variables.slots.size() > 64 ? variables.slots.size()
        : variables.locks.size() > 64 ? variables.locks.size() : variables.rates.size())
      + ' entries; at most 64 are allowed'
  - expression: >-
      variables.badSlots.size() == 0
    messageExpression: >-
      'annotation sluice.dev/slots: entry ' + strings.quote(variables.badSlots[0].size() > 64 ? variables.badSlots[0].substring(0, 64) + '...' : variables.badSlots[0]) + (variables.badSlots[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not of the form [namespace/]limit[=slots], such as gpu, db=2 or licences/matlab: '
      + (variables.badSlots[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*=') && !variables.badSlots[0].matches('^[^=]*=([1-9][0-9]{0,5}|1000000)$')
        ? 'after "=", expected a whole number of slots from 1 to 1000000, without leading zeros'
          + (variables.badSlots[0].matches('^(cpu|memory|ephemeral-storage)=') ? '; to request a resource of a node, use resources.limits in the container'
            : variables.badSlots[0].matches('=.*/') ? '; set the rate in spec.decay of the limit' : '')
        : (variables.badSlots[0] == '' ? 'it is empty; remove the comma, or the annotation if it has no entries'
        : variables.badSlots[0].matches('^[^/=]*[.][^/=]*/')
        ? 'the part before "/" is not a namespace, which cannot contain "."; to request a resource of a node, use resources.limits in the container'
        : variables.badSlots[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=|$)')
        ? 'it is too long; a name may have at most 253 characters, with each ":" counting as two'
        : variables.badSlots[0].size() <= 253 && variables.badSlots[0].matches('^([-a-z0-9]+/)?[a-z0-9]+((--|[-.:])[a-z0-9]+)*(=[0-9]+)?$')
          && variables.badSlots[0].matches('--[^/]*$')
        ? '"--" is only for object names: write ' + variables.badSlots[0].find('^.*/') + variables.badSlots[0].find('[^/]*$').replace('--', ':')
        : 'use a-z and 0-9, separated by a single "-" or ".", with ":" between segments and "," between entries'))
  - expression: >-
      variables.badRates.size() == 0
    messageExpression: >-
      'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.badRates[0].size() > 64 ? variables.badRates[0].substring(0, 64) + '...' : variables.badRates[0]) + (variables.badRates[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not of the form [namespace/]limit[=slots], such as api=3 or billing/api: '
      + (variables.badRates[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*=') && !variables.badRates[0].matches('^[^=]*=([1-9][0-9]{0,5}|1000000)$')
        ? 'after "=", expected a whole number of slots from 1 to 1000000, without leading zeros'
          + (variables.badRates[0].matches('^(cpu|memory|ephemeral-storage)=') ? '; to request a resource of a node, use resources.limits in the container'
            : variables.badRates[0].matches('=.*/') ? '; set the rate in spec.decay of the limit' : '')
        : (variables.badRates[0] == '' ? 'it is empty; remove the comma, or the annotation if it has no entries'
        : variables.badRates[0].matches('^[^/=]*[.][^/=]*/')
        ? 'the part before "/" is not a namespace, which cannot contain "."; to request a resource of a node, use resources.limits in the container'
        : variables.badRates[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=|$)')
        ? 'it is too long; a name may have at most 253 characters, with each ":" counting as two'
        : variables.badRates[0].size() <= 253 && variables.badRates[0].matches('^([-a-z0-9]+/)?[a-z0-9]+((--|[-.:])[a-z0-9]+)*(=[0-9]+)?$')
          && variables.badRates[0].matches('--[^/]*$')
        ? '"--" is only for object names: write ' + variables.badRates[0].find('^.*/') + variables.badRates[0].find('[^/]*$').replace('--', ':')
        : 'use a-z and 0-9, separated by a single "-" or ".", with ":" between segments and "," between entries'))
  - expression: >-
      variables.bothWays.size() == 0
    messageExpression: >-
      'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.bothWays[0].size() > 64 ? variables.bothWays[0].substring(0, 64) + '...' : variables.bothWays[0]) + (variables.bothWays[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ': the limit is also listed in sluice.dev/slots; a pod can either hold its slots or use it as a rate limit, not both'
  - expression: >-
      variables.badLocks.size() == 0
    messageExpression: >-
      'annotation sluice.dev/locks: entry ' + strings.quote(variables.badLocks[0].size() > 64 ? variables.badLocks[0].substring(0, 64) + '...' : variables.badLocks[0]) + (variables.badLocks[0].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not of the form [namespace/]lock[:shared|:exclusive], such as deploy or infra/schema:shared: '
      + (variables.badLocks[0].contains('=') ? 'a lock takes no slot count; use the name alone, or append ":shared"'
        : variables.badLocks[0].matches('(^|/)(shared|exclusive)$|(^|[/:])(shared|exclusive):(shared|exclusive)$')
        ? 'the last segment of a lock cannot be shared or exclusive: these are modes'
        : (variables.badLocks[0] == '' ? 'it is empty; remove the comma, or the annotation if it has no entries'
        : variables.badLocks[0].matches('^[^/=]*[.][^/=]*/')
        ? 'the part before "/" is not a namespace, which cannot contain "."; to request a resource of a node, use resources.limits in the container'
        : variables.badLocks[0].matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*(=|$)')
        ? 'it is too long; a name may have at most 253 characters, with each ":" counting as two'
        : variables.badLocks[0].size() <= 253 && variables.badLocks[0].matches('^([-a-z0-9]+/)?[a-z0-9]+((--|[-.:])[a-z0-9]+)*(=[0-9]+)?$')
          && variables.badLocks[0].matches('--[^/]*$')
        ? '"--" is only for object names: write ' + variables.badLocks[0].find('^.*/') + variables.badLocks[0].find('[^/]*$').replace('--', ':')
        : 'use a-z and 0-9, separated by a single "-" or ".", with ":" between segments and "," between entries'))
  - expression: >-
      !('sluice.dev/timeout' in variables.judged)
      || (variables.annotations['sluice.dev/timeout'].matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$')
          && duration(variables.annotations['sluice.dev/timeout']) > duration('0s')
          && duration(variables.annotations['sluice.dev/timeout']) <= duration('8760h'))
    messageExpression: >-
      'annotation sluice.dev/timeout: '
      + strings.quote(variables.annotations['sluice.dev/timeout'].size() > 64 ? variables.annotations['sluice.dev/timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/timeout']) + (variables.annotations['sluice.dev/timeout'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not a duration: expected up to four numbers with units h, m, s or ms, such as 1h30m, longer than 0s and at most 8760h'
  - expression: >-
      !('sluice.dev/on-timeout' in variables.judged)
      || variables.annotations['sluice.dev/on-timeout'] in ['Wait', 'Fail']
    messageExpression: >-
      'annotation sluice.dev/on-timeout: '
      + strings.quote(variables.annotations['sluice.dev/on-timeout'].size() > 64 ? variables.annotations['sluice.dev/on-timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/on-timeout']) + (variables.annotations['sluice.dev/on-timeout'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)') + ' is neither Wait nor Fail'
  - expression: >-
      !('sluice.dev/if-missing' in variables.judged)
      || variables.annotations['sluice.dev/if-missing'] in ['Wait', 'Ignore']
    messageExpression: >-
      'annotation sluice.dev/if-missing: '
      + strings.quote(variables.annotations['sluice.dev/if-missing'].size() > 64 ? variables.annotations['sluice.dev/if-missing'].substring(0, 64) + '...' : variables.annotations['sluice.dev/if-missing']) + (variables.annotations['sluice.dev/if-missing'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is neither Wait nor Ignore'
  - expression: >-
      !('sluice.dev/only-latest' in variables.judged)
      || (variables.annotations['sluice.dev/only-latest'].matches('^[a-z0-9]+([-.][a-z0-9]+)*$')
          && variables.annotations['sluice.dev/only-latest'].size() <= 63)
    messageExpression: >-
      'annotation sluice.dev/only-latest: '
      + strings.quote(variables.annotations['sluice.dev/only-latest'].size() > 64 ? variables.annotations['sluice.dev/only-latest'].substring(0, 64) + '...' : variables.annotations['sluice.dev/only-latest']) + (variables.annotations['sluice.dev/only-latest'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not a valid name: expected at most 63 characters a-z and 0-9, separated by a single "-" or ".", such as deploy-shop'
  - expression: >-
      !('sluice.dev/priority' in variables.judged)
      || (variables.annotations['sluice.dev/priority'].matches('^(0|-?[1-9][0-9]{0,9})$')
          && int(variables.annotations['sluice.dev/priority']) >= -2147483648
          && int(variables.annotations['sluice.dev/priority']) <= 2147483647)
    messageExpression: >-
      'annotation sluice.dev/priority: '
      + strings.quote(variables.annotations['sluice.dev/priority'].size() > 64 ? variables.annotations['sluice.dev/priority'].substring(0, 64) + '...' : variables.annotations['sluice.dev/priority']) + (variables.annotations['sluice.dev/priority'].find('[^ -~]') == '' ? '' : ' (contains an invisible or non-ASCII character)')
      + ' is not a whole number from -2147483648 to 2147483647'
  - expression: variables.unsupportedKeys.size() == 0
    messageExpression: >-
      'annotation ' + variables.unsupportedKeys[0] + ' of the pod template: '
      + (variables.unsupportedKeys[0] == 'sluice.dev/only-latest'
        ? 'a pod that replaces a failed one would count as newer and supersede the newest request; remove it'
        : 'not supported; supported annotations are'
          + ' sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority and if-missing')
  - expression: >-
      !variables.fresh.exists(k, k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'])
      || variables.podTemplate.spec.?nodeName.orValue('') == ''
    message: >-
      a pod template with spec.nodeName set creates pods that cannot wait for slots or locks: remove spec.nodeName (use
      a nodeSelector or node affinity to select the node), or remove the annotations sluice.dev/slots, sluice.dev/locks
      and sluice.dev/rate-limits
  - expression: variables.new_excludedRequests.size() == 0
    messageExpression: >-
      'annotation ' + variables.new_excludedRequests[0][0] + ' cannot make pods wait in namespace ' + request.namespace
        + ' (chart value admission.excludedNamespaces): use another namespace. To start them immediately and only count them as'
        + ' holders, add sluice.dev/managed: "true" to ' + variables.effectivePath + 'labels'
  - expression: variables.new_unknownAnnotations.size() == 0
    messageExpression: >-
      'annotation ' + variables.new_unknownAnnotations[0][0] + ' is unknown and has no effect; ' + (variables.new_unknownAnnotations[0][0] == 'sluice'
        ? 'helm --set splits a key at its dots, so put a backslash before the dot of sluice.dev, and quote the argument'
        : 'supported annotations are sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority, if-missing and only-latest; set sluice.dev/worker as a label')
  - expression: variables.new_requestLabels.size() == 0
    messageExpression: >-
      'label ' + variables.new_requestLabels[0][0] + ' has no effect: use annotations to request slots and locks, and move it to ' + variables.effectivePath + 'annotations'
  - expression: variables.new_misplacedAnnotations.size() == 0
    messageExpression: >-
      'annotation ' + variables.new_misplacedAnnotations[0][0] + ' has no effect '
      + (variables.isWholeJob
        ? 'outside the Job, which requests slots as a whole: move it to ' + variables.jobMetadataPath + 'annotations'
        : variables.new_misplacedAnnotations[0][0] != 'sluice.dev/only-latest'
        ? (variables.hasJobSpec && 'kueue.x-k8s.io/queue-name' in variables.job.?metadata.?labels.orValue({})
            ? 'on a Job that Kueue starts (label kueue.x-k8s.io/queue-name)'
            : variables.kind == 'Job' && variables.isOfOperator ? 'on a Job that another controller starts'
            : 'outside the pod template')
          + ': move it to ' + variables.podMetadataPath + 'annotations'
        : variables.hasJobSpec && variables.hasRequest
        ? 'on a request in the pod template: move the request to ' + variables.jobMetadataPath + 'annotations'
        : 'except on a pod or a Job with its own request: remove it from the annotations')
      + ' of this ' + variables.kind
      + (variables.new_misplacedAnnotations[0][0] in variables.effective ? ', and merge it with the different value there' : '')
  - expression: variables.new_failedReplicas.size() == 0
    messageExpression: >-
      'sluice.dev/on-timeout: Fail leaves a failed pod behind on every timeout, because a ' + variables.kind
      + ' replaces failed pods without deleting them; remove the annotation to keep the pods waiting'
  - expression: variables.new_missingTimeouts.size() == 0
    messageExpression: >-
      'annotation sluice.dev/on-timeout has no effect without a timeout: remove it, or add sluice.dev/timeout, such as 1h'
  - expression: variables.new_limitsWithoutCount.size() == 0
    messageExpression: >-
      'up to ' + string(variables.parallelPods) + ' pods of this Job run in parallel on one slot of ' + variables.new_limitsWithoutCount[0][0]
      + ': for one slot per pod, move the annotation to ' + variables.podMetadataPath + 'annotations, or write '
      + variables.new_limitsWithoutCount[0][0] + '=' + string(variables.parallelPods)
      + ' to start the pods together. If they do share one slot, write ' + variables.new_limitsWithoutCount[0][0] + '=1'
  - expression: variables.new_deadlockedRollouts.size() == 0
    messageExpression: >-
      'a rolling update of this Deployment can never finish: new pods wait for the exclusive lock '
      + variables.exclusiveLocks[0] + ', and the old pod keeps it until they are ready. Set "maxUnavailable: 100%" in'
      + ' spec.strategy.rollingUpdate; see "Deployments: rolling updates can deadlock" in the manual'
---
# Warns about annotations on an Argo Workflow or a JobSet that do not reach the pods, because the pods would silently
# run without their slots. It denies nothing, and has no effect if these tools are not installed.
#
# These tools do not forward warnings about the Jobs and pods that they create, so the warning is issued for the parent
# object.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-tool-hint
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Ignore
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
    # Only creation is checked, because Argo rewrites the whole Workflow, which can be large, whenever a step starts or
    # finishes.
    - apiGroups: [argoproj.io]
      apiVersions: ["*"]
      operations: [CREATE]
      resources: [workflows]
      scope: "*"
    - apiGroups: [argoproj.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [cronworkflows, workflowtemplates, clusterworkflowtemplates]
      scope: "*"
    - apiGroups: [jobset.x-k8s.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [jobsets]
      scope: "*"
  matchConditions:
  # A CronWorkflow copies its annotations to its Workflows, and its controller ignores warnings.
  - name: written-by-its-user
    expression: >-
      !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false))
      && !(request.namespace in ['kube-system'])
  variables:
  - name: requestKeys
    expression: "['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits']"
  - name: isJobSet
    expression: request.kind.kind == 'JobSet'
  - name: workflow
    expression: "request.kind.kind == 'CronWorkflow' ? object.spec.workflowSpec : object.spec"
  # Argo ignores the metadata of these types of template, which have no pod.
  - name: podlessTypes
    expression: "['steps', 'dag', 'suspend', 'http', 'plugin']"
  # The annotations of each pod template in the object.
  - name: podAnnotations
    expression: >-
      variables.isJobSet
      ? object.spec.?replicatedJobs.orValue([]).map(j, j.template.spec.template.?metadata.?annotations.orValue({}))
      : [variables.workflow.?podMetadata.?annotations.orValue({})]
        + variables.workflow.?templates.orValue([]).filter(t, !variables.podlessTypes.exists(field, field in t))
          .map(t, t.?metadata.?annotations.orValue({}))
  # Tools often write the same annotations on an object and on its pods, which is harmless.
  - name: misplacedKeys
    expression: >-
      variables.requestKeys.filter(k, k in object.metadata.?annotations.orValue({}) && !variables.podAnnotations.exists(p, k in p))
  - name: annotatedJobs
    expression: >-
      !variables.isJobSet ? []
      : object.spec.?replicatedJobs.orValue([]).filter(j, variables.requestKeys.exists(k,
          k in j.template.?metadata.?annotations.orValue({}))
        && !variables.requestKeys.exists(k, k in j.template.spec.template.?metadata.?annotations.orValue({})))
  # The start of the warning for each template that has a request but no pod.
  - name: podlessRequests
    expression: >-
      variables.isJobSet ? []
      : variables.workflow.?templates.orValue([])
        .filter(t, variables.requestKeys.exists(k, k in t.?metadata.?annotations.orValue({}))
          && variables.podlessTypes.exists(field, field in t))
        .map(t, 'annotation ' + variables.requestKeys.filter(k, k in t.metadata.annotations)[0] + ' has no effect on the '
          + variables.podlessTypes.filter(field, field in t)[0] + ' template ' + strings.quote(t.?name.orValue('')))
  validations:
  - expression: variables.misplacedKeys.size() == 0
    messageExpression: >-
      'annotation ' + variables.misplacedKeys[0] + ' has no effect on a ' + request.kind.kind + ': move it to '
      + (variables.isJobSet ? 'spec.replicatedJobs[].template.spec.template.metadata.annotations'
        : (request.kind.kind == 'CronWorkflow' ? 'spec.workflowSpec.' : 'spec.')
          + 'templates[].metadata.annotations of a container or script template, so that each of its pods waits for its own slots')
  - expression: variables.podlessRequests.size() == 0
    messageExpression: >-
      variables.podlessRequests[0] + ', which has no pod: move it to a container or script template, so that each of its'
      + ' pods waits for its own slots'
  - expression: variables.annotatedJobs.size() == 0
    messageExpression: >-
      'the JobSet starts its Jobs itself, so the sluice.dev annotations on the Job ' + variables.annotatedJobs[0].name
      + ' have no effect: move them to template.spec.template.metadata.annotations, so that each pod waits for its own slots'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-claim-cage
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-claim-cage
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-claim-guard
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-claim-guard
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-claim
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-claim
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-edit-hint
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-edit-hint
  validationActions: [Warn]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-guard
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-guard
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-hint
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-hint
  validationActions: [Warn]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-job-cage
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-job-cage
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-job-guard
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-job-guard
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-job-hint
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-job-hint
  validationActions: [Warn]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-job-request
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-job-request
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-limit-cage
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-limit-cage
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-limit-hint
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-limit-hint
  validationActions: [Warn]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-binding
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-binding
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-request
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-request
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-status
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-status
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-template
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-template
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-tool-hint
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-tool-hint
  validationActions: [Warn]
---
# Empties the configuration from before the cluster supported mutating admission policies. `kubectl apply`, and Argo CD
# without pruning, delete no objects, and a fail-closed webhook without a server would deny pods.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: sluice-gate
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
---
# Older servers do not know this kind. The last thing that kubectl prints there is the name of this object, which says what to
# do. It has no effect anywhere.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: before-kubernetes-1.36-apply-install-before-1.36.yaml-instead
  labels:
    app.kubernetes.io/part-of: sluice
spec:
  policyName: none
