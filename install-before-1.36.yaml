# Sluice, for Kubernetes 1.33 to 1.35. For 1.36 and later there is install.yaml.
# Generated from charts/sluice by release/install-yaml.
#
#   sed 's,replace-with-your-registry.invalid,YOUR-REGISTRY,' install-before-1.36.yaml | kubectl apply -f -
#
# The policies name the namespace sluice-system. For another one, use the chart: helm template sluice charts/sluice -n NAMESPACE
#
# On GKE, remove the RoleBinding sluice-lease-reader from this file, or name your own group in it. GKE can reject a binding to
# system:authenticated, which there includes every Google account.
#
# To uninstall, start all waiting pods and Jobs first. The second command deletes everything, with all limits and locks:
#
#   sluice ungate-all --remove-admission-binding sluice-gate,sluice-job-gate,sluice-request,sluice-job-request
#   kubectl delete -f install-before-1.36.yaml
apiVersion: v1
kind: Namespace
metadata:
  name: sluice-system
---
# A drain evicts one replica at a time, so that another one can take over at once.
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
    - jsonPath: .status['taken','inUse']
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
        description: A number of slots that pods share. A pod that asks for slots
          is scheduled when it has them. The limit `gpu--worker-1` is written `gpu:worker-1`
          in annotations.
        properties:
          spec:
            default: {}
            description: Spec of a `ConcurrencyLimit`.
            properties:
              allowedNamespaces:
                default:
                  from: Same
                description: Namespaces whose pods may take slots. By default only
                  the namespace of the limit.
                properties:
                  from:
                    default: Same
                    description: '`Same` (default): only its own namespace. `All`:
                      every namespace. `Selector`: its own, and those whose labels
                      match `selector`.'
                    enum:
                    - Same
                    - All
                    - Selector
                    type: string
                  selector:
                    description: 'Labels of the namespaces that are allowed; needed
                      with `from: Selector`, not read otherwise. An empty selector
                      matches every namespace.'
                    nullable: true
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
                description: 'Makes this a rate limit: this many slots come back in
                  this many seconds. Slots that are held start to come back after
                  their release.'
                nullable: true
                properties:
                  perSeconds:
                    default: 1
                    description: In how many seconds.
                    format: int32
                    maximum: 86400
                    minimum: 1
                    type: integer
                  slots:
                    description: How many slots come back.
                    format: int32
                    maximum: 1000000
                    minimum: 1
                    type: integer
                required:
                - slots
                type: object
              leaseDurationSeconds:
                description: Longest time in seconds that the grant of a claim lasts
                  without a renewal. A claim may ask for less. By default a claim
                  gets 60, and may ask for up to 3600.
                format: int32
                maximum: 86400
                minimum: 15
                nullable: true
                type: integer
              lockDelaySeconds:
                default: 0
                description: Seconds that slots stay taken after the lease of a claim
                  has expired, so that late requests of its holder can arrive.
                format: int32
                maximum: 86400
                minimum: 0
                type: integer
              maxSlotsPerNamespace:
                description: Most slots that the pods and claims of one namespace
                  may hold together. By default all of them.
                format: int32
                maximum: 1000000
                minimum: 1
                nullable: true
                type: integer
              mode:
                default: Active
                description: '`Active` (default) grants free slots. `Paused` grants
                  nothing new, and holders keep their slots. `Disabled` lets every
                  pod start and counts no holders.'
                enum:
                - Active
                - Paused
                - Disabled
                type: string
              order:
                default: Backfill
                description: 'Among waiting pods of the same priority: with `Backfill`
                  (default), a pod that fits may overtake one that does not fit yet,
                  until that one has waited `reserveAfterSeconds`. With `Strict`,
                  no pod overtakes another.'
                enum:
                - Strict
                - Backfill
                type: string
              perWorker:
                description: Gives each worker a separate limit with this number of
                  slots.
                nullable: true
                properties:
                  idleSeconds:
                    default: 600
                    description: Seconds without holders and waiting pods after which
                      the limit of a worker is deleted.
                    format: int32
                    maximum: 86400
                    minimum: 0
                    type: integer
                  maxWorkers:
                    default: 100
                    description: Largest number of workers. Pods of further workers
                      wait.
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
                    description: Number of slots for single workers, by name, instead
                      of `spec.slots`.
                    maxProperties: 1000
                    type: object
                  podLabel:
                    default: sluice.dev/worker
                    description: Label of the pod whose value is the worker's name.
                      A pod without it waits.
                    maxLength: 317
                    minLength: 1
                    type: string
                type: object
              releasePolicy:
                default: Presumed
                description: 'When the end of a pod cannot be confirmed, because it
                  was deleted by force or its node is lost: `Presumed` (default) releases
                  its slots after `settleSeconds`, `Confirmed` keeps them until the
                  end is confirmed or an operator releases them.'
                enum:
                - Presumed
                - Confirmed
                type: string
              reserveAfterSeconds:
                default: 60
                description: 'With `order: Backfill`: seconds after which a blocked
                  pod can no longer be overtaken, and free slots are kept for it.'
                format: int32
                maximum: 86400
                minimum: 0
                type: integer
              settleSeconds:
                default: 10
                description: 'With `releasePolicy: Presumed`: seconds until the slots
                  are released.'
                format: int32
                maximum: 86400
                minimum: 0
                type: integer
              sharing:
                default: FirstCome
                description: 'Among waiting pods of the same priority: with `FirstCome`
                  (default), the one that was created first is next. With `Fair`,
                  it is one of the namespace that holds the fewest slots.'
                enum:
                - FirstCome
                - Fair
                type: string
              slots:
                default: 1
                description: 'Number of slots, by default 1. Lowering it never evicts
                  running pods: nothing new is granted until they fit. Leave it out
                  of manifests if an autoscaler sets it.'
                format: int32
                maximum: 1000000
                minimum: 0
                type: integer
            type: object
          status:
            description: Status of a `ConcurrencyLimit`.
            nullable: true
            properties:
              adopted:
                default: []
                description: Holders that were found running and do not fit. Nothing
                  is granted while there are any.
                items:
                  description: The record that a holder has its slots, or the lock.
                  properties:
                    attempt:
                      description: Attempt of the request that the lease belongs to.
                        Not written for 0, the first one.
                      format: int64
                      minimum: 0
                      type: integer
                    comesBack:
                      description: How fast the slots become available to their holder
                        again, which has this part of the limit's rate.
                      nullable: true
                      properties:
                        perSeconds:
                          default: 1
                          description: In how many seconds.
                          format: int32
                          maximum: 86400
                          minimum: 1
                          type: integer
                        slots:
                          description: How many slots come back.
                          format: int32
                          maximum: 1000000
                          minimum: 1
                          type: integer
                      required:
                      - slots
                      type: object
                    grantedAt:
                      description: When it was granted.
                      format: date-time
                      type: string
                    kind:
                      description: 'What the holder is. Not written for a pod: a status
                        may have a thousand leases.'
                      enum:
                      - Pod
                      - Claim
                      - Job
                      type: string
                    lingerSeconds:
                      description: 'Seconds that the slots stay taken after the claim
                        was deleted without a release. Of a holder that is gone: seconds
                        that remain.'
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
                      description: Namespace of the holder, where it is not that of
                        the limit or lock.
                      maxLength: 63
                      nullable: true
                      type: string
                    rate:
                      description: Taken from a limit with `decay` by a request that
                        does not hold them. It becomes part of `level` after the request
                        was granted.
                      type: boolean
                    slots:
                      description: How many slots it takes.
                      format: int32
                      maximum: 64000000
                      minimum: 1
                      type: integer
                    token:
                      description: 'Fencing token: higher than that of every earlier
                        lease of this key.'
                      format: int64
                      maximum: 4503599627370496
                      minimum: 0
                      type: integer
                    uid:
                      description: UID of the holder. Its name is only for display.
                      maxLength: 64
                      minLength: 1
                      type: string
                    uses:
                      description: For how many acquisitions its program may use it,
                        one after the other; `token` is that of the last one. Not
                        written for one.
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
                description: Id of the write that made this status.
                maxLength: 64
                type: string
              conditions:
                default: []
                description: '`Ready` (also when all is taken), `Saturated`, `OverCommitted`,
                  `Quarantined`, `Unguarded`.'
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
                description: Number of the leader's term; it never goes back.
                format: int64
                maximum: 4503599627370496
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - message: status.epoch may not go back
                  rule: self >= oldSelf
              fenced:
                default: false
                description: True once the pods that already ran have been counted.
                  Nothing is granted before.
                type: boolean
              inUse:
                default: 0
                description: 'How much is held, adopted holders included: slots of
                  a limit, holders of a lock.'
                format: int32
                minimum: 0
                type: integer
              lastToken:
                default: 0
                description: Highest fencing token given out so far; it never goes
                  back.
                format: int64
                maximum: 4503599627370496
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - message: status.lastToken may not go back, nor the status be removed
                  rule: self >= oldSelf
              leader:
                default: ""
                description: The process that led in that term.
                maxLength: 64
                type: string
              leases:
                default: []
                description: The holders, and what each of them holds.
                items:
                  description: The record that a holder has its slots, or the lock.
                  properties:
                    attempt:
                      description: Attempt of the request that the lease belongs to.
                        Not written for 0, the first one.
                      format: int64
                      minimum: 0
                      type: integer
                    comesBack:
                      description: How fast the slots become available to their holder
                        again, which has this part of the limit's rate.
                      nullable: true
                      properties:
                        perSeconds:
                          default: 1
                          description: In how many seconds.
                          format: int32
                          maximum: 86400
                          minimum: 1
                          type: integer
                        slots:
                          description: How many slots come back.
                          format: int32
                          maximum: 1000000
                          minimum: 1
                          type: integer
                      required:
                      - slots
                      type: object
                    grantedAt:
                      description: When it was granted.
                      format: date-time
                      type: string
                    kind:
                      description: 'What the holder is. Not written for a pod: a status
                        may have a thousand leases.'
                      enum:
                      - Pod
                      - Claim
                      - Job
                      type: string
                    lingerSeconds:
                      description: 'Seconds that the slots stay taken after the claim
                        was deleted without a release. Of a holder that is gone: seconds
                        that remain.'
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
                      description: Namespace of the holder, where it is not that of
                        the limit or lock.
                      maxLength: 63
                      nullable: true
                      type: string
                    rate:
                      description: Taken from a limit with `decay` by a request that
                        does not hold them. It becomes part of `level` after the request
                        was granted.
                      type: boolean
                    slots:
                      description: How many slots it takes.
                      format: int32
                      maximum: 64000000
                      minimum: 1
                      type: integer
                    token:
                      description: 'Fencing token: higher than that of every earlier
                        lease of this key.'
                      format: int64
                      maximum: 4503599627370496
                      minimum: 0
                      type: integer
                    uid:
                      description: UID of the holder. Its name is only for display.
                      maxLength: 64
                      minLength: 1
                      type: string
                    uses:
                      description: For how many acquisitions its program may use it,
                        one after the other; `token` is that of the last one. Not
                        written for one.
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
                description: What was taken from a limit with `decay` and has not
                  come back yet.
                nullable: true
                properties:
                  units:
                    description: How much is used, in units of which `unitsPerSlot`
                      are a slot. With whole numbers no fraction is lost.
                    format: int64
                    maximum: 4503599627370496
                    minimum: 0
                    type: integer
                  unitsPerSlot:
                    description: How many units a slot has.
                    format: int64
                    maximum: 4503599627370496
                    minimum: 1
                    type: integer
                required:
                - units
                - unitsPerSlot
                type: object
              observedGeneration:
                description: Generation of the spec that the conditions describe.
                format: int64
                nullable: true
                type: integer
              open:
                default: false
                description: 'True while pods may have started uncounted because of
                  `mode: Disabled`. Nothing is granted until they are counted.'
                type: boolean
              previousBatch:
                default: ""
                description: Id of the write before it.
                maxLength: 64
                type: string
              schema:
                default: 0
                description: Version of this record; 0 before the first write. A controller
                  does not touch objects with a newer version than it knows.
                format: int32
                minimum: 0
                type: integer
              selector:
                default: sluice.dev/none,!sluice.dev/none
                description: A selector that matches no pod. Autoscalers refuse to
                  set the number of slots without one.
                maxLength: 253
                nullable: true
                type: string
              slots:
                description: 'Number of slots that is in force: that of the spec when
                  this status was written.'
                format: int32
                maximum: 1000000
                minimum: 0
                nullable: true
                type: integer
              taken:
                description: 'Of a limit with `decay`: how much is taken. That is
                  what is held, and what was used and had not come back when this
                  was written. `kubectl get` shows it.'
                format: int32
                minimum: 0
                nullable: true
                type: integer
              waiting:
                default: 0
                description: How many requests wait for it; up to five seconds old.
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
            - message: a lease's token may not be above status.lastToken
              rule: '[self.lastToken].all(last, self.leases.all(l, l.token <= last))'
            - message: a holder's uid may stand only once in leases and adopted
              rule: '(self.leases.map(l, l.uid) + self.adopted.map(l, l.uid)).transformMapEntry(i,
                uid, {uid: i}).size() == self.leases.size() + self.adopted.size()'
            - message: a new status.batch must name the one before it in status.previousBatch
              rule: self.previousBatch == oldSelf.batch || self.batch == oldSelf.batch
                || oldSelf.batch == ''
            - message: status.leases and status.adopted are written by the controller
                only; to free the slots of a holder, use `sluice release`
              rule: self.batch != oldSelf.batch || (self.leases == oldSelf.leases
                && self.adopted == oldSelf.adopted)
            - message: status.leader may change only with a higher status.epoch
              rule: self.leader == oldSelf.leader || self.epoch != oldSelf.epoch
        required:
        - spec
        title: ConcurrencyLimit
        type: object
        x-kubernetes-validations:
        - message: 'the name must be a key: segments of a-z and 0-9 with single ''-''
            or ''.'' between them, joined by ''--'''
          rule: self.metadata.name.matches('^[a-z0-9]+([-.][a-z0-9]+)*(--[a-z0-9]+([-.][a-z0-9]+)*)*$')
        - message: 'spec.allowedNamespaces.from: Selector needs a selector'
          rule: self.spec.allowedNamespaces.from != 'Selector' || has(self.spec.allowedNamespaces.selector)
        - message: leases and adopted holders may not exceed spec.slots; while they
            do, nothing can be granted
          rule: '!has(self.status) || self.status.leases.size() == 0 || self.status.leases.map(l,
            l.slots).sum() + self.status.adopted.map(l, l.slots).sum() <= self.spec.slots
            || (has(oldSelf.status) && self.status.lastToken == oldSelf.status.lastToken
            && self.status.leases.map(l, l.slots).sum() <= oldSelf.status.leases.map(l,
            l.slots).sum())'
        - message: status.lastToken may not go back, nor the status be removed
          rule: '!has(oldSelf.status) || has(self.status)'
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
        description: A lock that one pod holds exclusively, or several pods share.
          The lock `tag--etl` is written `tag:etl` in annotations.
        properties:
          spec:
            default: {}
            description: Spec of a `Lock`.
            properties:
              allowedNamespaces:
                default:
                  from: Same
                description: Namespaces whose pods may take the lock. By default only
                  its own namespace.
                properties:
                  from:
                    default: Same
                    description: '`Same` (default): only its own namespace. `All`:
                      every namespace. `Selector`: its own, and those whose labels
                      match `selector`.'
                    enum:
                    - Same
                    - All
                    - Selector
                    type: string
                  selector:
                    description: 'Labels of the namespaces that are allowed; needed
                      with `from: Selector`, not read otherwise. An empty selector
                      matches every namespace.'
                    nullable: true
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
                description: The controller deletes the lock when nothing has held
                  it or waited for it for this many seconds. For locks that programs
                  create as they need them. By default a lock is never deleted.
                format: int32
                maximum: 86400
                minimum: 1
                nullable: true
                type: integer
              leaseDurationSeconds:
                description: Longest time in seconds that the grant of a claim lasts
                  without a renewal. A claim may ask for less. By default a claim
                  gets 60, and may ask for up to 3600.
                format: int32
                maximum: 86400
                minimum: 15
                nullable: true
                type: integer
              lockDelaySeconds:
                default: 0
                description: Seconds that the lock stays taken after the lease of
                  a claim has expired, so that late requests of its holder can arrive.
                format: int32
                maximum: 86400
                minimum: 0
                type: integer
              mode:
                default: Active
                description: '`Active` (default) grants free slots. `Paused` grants
                  nothing new, and holders keep their slots. `Disabled` lets every
                  pod start and counts no holders.'
                enum:
                - Active
                - Paused
                - Disabled
                type: string
              order:
                default: Backfill
                description: 'Among waiting pods of the same priority: with `Backfill`
                  (default), a pod may overtake a blocked one. With `Strict`, no pod
                  does. In both, shared requests wait behind an earlier exclusive
                  one.'
                enum:
                - Strict
                - Backfill
                type: string
              releasePolicy:
                default: Presumed
                description: 'When the end of a pod cannot be confirmed, because it
                  was deleted by force or its node is lost: `Presumed` (default) releases
                  the lock after `settleSeconds`, `Confirmed` keeps it until the end
                  is confirmed or an operator releases it.'
                enum:
                - Presumed
                - Confirmed
                type: string
              settleSeconds:
                default: 10
                description: 'With `releasePolicy: Presumed`: seconds until the lock
                  is released.'
                format: int32
                maximum: 86400
                minimum: 0
                type: integer
            type: object
          status:
            description: What the controller keeps in the status of a limit or lock.
            nullable: true
            properties:
              adopted:
                default: []
                description: Holders that were found running and do not fit. Nothing
                  is granted while there are any.
                items:
                  description: The record that a holder has its slots, or the lock.
                  properties:
                    attempt:
                      description: Attempt of the request that the lease belongs to.
                        Not written for 0, the first one.
                      format: int64
                      minimum: 0
                      type: integer
                    grantedAt:
                      description: When it was granted.
                      format: date-time
                      type: string
                    kind:
                      description: 'What the holder is. Not written for a pod: a status
                        may have a thousand leases.'
                      enum:
                      - Pod
                      - Claim
                      - Job
                      type: string
                    lingerSeconds:
                      description: 'Seconds that the slots stay taken after the claim
                        was deleted without a release. Of a holder that is gone: seconds
                        that remain.'
                      format: int32
                      maximum: 259200
                      minimum: 0
                      nullable: true
                      type: integer
                    mode:
                      description: '`Exclusive`: alone. `Shared`: together with other
                        shared holders.'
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
                      description: Namespace of the holder, where it is not that of
                        the limit or lock.
                      maxLength: 63
                      nullable: true
                      type: string
                    token:
                      description: 'Fencing token: higher than that of every earlier
                        lease of this key.'
                      format: int64
                      maximum: 4503599627370496
                      minimum: 0
                      type: integer
                    uid:
                      description: UID of the holder. Its name is only for display.
                      maxLength: 64
                      minLength: 1
                      type: string
                    uses:
                      description: For how many acquisitions its program may use it,
                        one after the other; `token` is that of the last one. Not
                        written for one.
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
                description: Id of the write that made this status.
                maxLength: 64
                type: string
              conditions:
                default: []
                description: '`Ready` (also when all is taken), `Saturated`, `OverCommitted`,
                  `Quarantined`, `Unguarded`.'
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
                description: Number of the leader's term; it never goes back.
                format: int64
                maximum: 4503599627370496
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - message: status.epoch may not go back
                  rule: self >= oldSelf
              fenced:
                default: false
                description: True once the pods that already ran have been counted.
                  Nothing is granted before.
                type: boolean
              inUse:
                default: 0
                description: 'How much is held, adopted holders included: slots of
                  a limit, holders of a lock.'
                format: int32
                minimum: 0
                type: integer
              lastToken:
                default: 0
                description: Highest fencing token given out so far; it never goes
                  back.
                format: int64
                maximum: 4503599627370496
                minimum: 0
                type: integer
                x-kubernetes-validations:
                - message: status.lastToken may not go back, nor the status be removed
                  rule: self >= oldSelf
              leader:
                default: ""
                description: The process that led in that term.
                maxLength: 64
                type: string
              leases:
                default: []
                description: The holders, and what each of them holds.
                items:
                  description: The record that a holder has its slots, or the lock.
                  properties:
                    attempt:
                      description: Attempt of the request that the lease belongs to.
                        Not written for 0, the first one.
                      format: int64
                      minimum: 0
                      type: integer
                    grantedAt:
                      description: When it was granted.
                      format: date-time
                      type: string
                    kind:
                      description: 'What the holder is. Not written for a pod: a status
                        may have a thousand leases.'
                      enum:
                      - Pod
                      - Claim
                      - Job
                      type: string
                    lingerSeconds:
                      description: 'Seconds that the slots stay taken after the claim
                        was deleted without a release. Of a holder that is gone: seconds
                        that remain.'
                      format: int32
                      maximum: 259200
                      minimum: 0
                      nullable: true
                      type: integer
                    mode:
                      description: '`Exclusive`: alone. `Shared`: together with other
                        shared holders.'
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
                      description: Namespace of the holder, where it is not that of
                        the limit or lock.
                      maxLength: 63
                      nullable: true
                      type: string
                    token:
                      description: 'Fencing token: higher than that of every earlier
                        lease of this key.'
                      format: int64
                      maximum: 4503599627370496
                      minimum: 0
                      type: integer
                    uid:
                      description: UID of the holder. Its name is only for display.
                      maxLength: 64
                      minLength: 1
                      type: string
                    uses:
                      description: For how many acquisitions its program may use it,
                        one after the other; `token` is that of the last one. Not
                        written for one.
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
                description: 'True while pods may have started uncounted because of
                  `mode: Disabled`. Nothing is granted until they are counted.'
                type: boolean
              previousBatch:
                default: ""
                description: Id of the write before it.
                maxLength: 64
                type: string
              schema:
                default: 0
                description: Version of this record; 0 before the first write. A controller
                  does not touch objects with a newer version than it knows.
                format: int32
                minimum: 0
                type: integer
              waiting:
                default: 0
                description: How many requests wait for it; up to five seconds old.
                format: int32
                minimum: 0
                type: integer
            type: object
            x-kubernetes-validations:
            - message: a lease's token may not be above status.lastToken
              rule: '[self.lastToken].all(last, self.leases.all(l, l.token <= last))'
            - message: a holder's uid may stand only once in leases and adopted
              rule: '(self.leases.map(l, l.uid) + self.adopted.map(l, l.uid)).transformMapEntry(i,
                uid, {uid: i}).size() == self.leases.size() + self.adopted.size()'
            - message: a new status.batch must name the one before it in status.previousBatch
              rule: self.previousBatch == oldSelf.batch || self.batch == oldSelf.batch
                || oldSelf.batch == ''
            - message: status.leases and status.adopted are written by the controller
                only; to free the slots of a holder, use `sluice release`
              rule: self.batch != oldSelf.batch || (self.leases == oldSelf.leases
                && self.adopted == oldSelf.adopted)
            - message: status.leader may change only with a higher status.epoch
              rule: self.leader == oldSelf.leader || self.epoch != oldSelf.epoch
        required:
        - spec
        title: Lock
        type: object
        x-kubernetes-validations:
        - message: 'the name must be a key: segments of a-z and 0-9 with single ''-''
            or ''.'' between them, joined by ''--''; the last one may not be shared
            or exclusive'
          rule: self.metadata.name.matches('^[a-z0-9]+([-.][a-z0-9]+)*(--[a-z0-9]+([-.][a-z0-9]+)*)*$')
            && !self.metadata.name.matches('(^|--)(shared|exclusive)$')
        - message: 'spec.allowedNamespaces.from: Selector needs a selector'
          rule: self.spec.allowedNamespaces.from != 'Selector' || has(self.spec.allowedNamespaces.selector)
        - message: an exclusive holder must be the only one, adopted ones counted;
            while it is not, nothing can be granted
          rule: '!has(self.status) || self.status.leases.size() == 0 || self.status.leases.size()
            + self.status.adopted.size() == 1 || (self.status.leases.all(l, l.mode
            == ''Shared'') && self.status.adopted.all(l, l.mode == ''Shared'')) ||
            (has(oldSelf.status) && self.status.lastToken == oldSelf.status.lastToken
            && self.status.leases.size() <= oldSelf.status.leases.size() && self.status.leases.filter(l,
            l.mode == ''Exclusive'').size() <= oldSelf.status.leases.filter(l, l.mode
            == ''Exclusive'').size())'
        - message: status.lastToken may not go back, nor the status be removed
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
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Asks for slots and locks for a program. The program renews it
          while it works, and sets spec.release when it is done.
        properties:
          spec:
            description: Spec of a `SlotClaim`. All of it but `session`, `copies`,
              `renew` and `release` stays as it was created.
            properties:
              copies:
                description: 'How many acquisitions can use the grant at once, each
                  with all of `slots`. By default one. The claim waits for the slots
                  of one acquisition, and gets those of more if they are free at once
                  (`status.copies`). While the claim is granted, the program can lower
                  this number to give slots back. Only with `reusable`, without locks,
                  and not with `kind: RateLimit`.'
                format: int32
                maximum: 10000
                minimum: 1
                nullable: true
                type: integer
              holder:
                default: ""
                description: A description of the holder, such as a host, a run or
                  a purpose.
                maxLength: 256
                type: string
              ifMissing:
                default: Deny
                description: 'What to do if a limit or lock does not exist or is too
                  small when the claim arrives: `Deny` (default), `Wait`, or `Ignore`
                  (continue without those that do not exist).'
                enum:
                - Wait
                - Deny
                - Ignore
                type: string
              kind:
                default: Concurrency
                description: '`Concurrency` (default): held until released or lost.
                  `RateLimit`: taken from limits with `decay`, never held; they come
                  back with time.'
                enum:
                - Concurrency
                - RateLimit
                type: string
              leaseDurationSeconds:
                description: Seconds that a grant lasts without a renewal, no longer
                  than its limits and locks allow. By default the shortest `leaseDurationSeconds`
                  of them, else 60.
                format: int32
                maximum: 86400
                minimum: 15
                nullable: true
                type: integer
              locks:
                default: []
                description: Locks.
                items:
                  description: One lock.
                  properties:
                    lock:
                      description: Key of the lock, as in `deploy` or `team/schema`.
                      maxLength: 317
                      minLength: 1
                      type: string
                    mode:
                      default: Exclusive
                      description: '`Exclusive` (default): alone. `Shared`: together
                        with other shared holders.'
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
                description: Seconds after which the claim is revoked, even if it
                  is renewed.
                format: int32
                maximum: 31536000
                minimum: 1
                nullable: true
                type: integer
              onlyLatest:
                description: A name such as `deploy-shop`. Of the claims and pods
                  of this namespace with the same name, only the newest waits. Older
                  ones that wait are `Denied` with the reason `Superseded`.
                maxLength: 63
                nullable: true
                pattern: ^[a-z0-9]+([-.][a-z0-9]+)*$
                type: string
              podRef:
                description: The pod that the holder runs in. The claim then lasts
                  as long as that pod, without renewals.
                nullable: true
                properties:
                  name:
                    description: Its name.
                    maxLength: 253
                    minLength: 1
                    type: string
                  uid:
                    description: Its UID.
                    maxLength: 64
                    minLength: 1
                    type: string
                required:
                - name
                - uid
                type: object
              priority:
                description: 'Place in the queue; higher is earlier. Capped as for
                  pods: above 0 only as far as the operator allows.'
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
                description: The last renewal.
                properties:
                  seq:
                    default: 0
                    description: Number of the attempt to renew. It never falls, and
                      rises by at most 1,000 at once.
                    format: int64
                    maximum: 4503599627370496
                    minimum: 0
                    type: integer
                  time:
                    description: When it was sent by the holder's clock, as in `2026-01-31T09:30:00Z`.
                      Only for display.
                    maxLength: 35
                    nullable: true
                    pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]{1,9})?(Z|[+-][0-9]{2}:[0-9]{2})$
                    type: string
                type: object
              reusable:
                description: 'True if the program may use the grant for one acquisition
                  after the other. It gives the slots back when it has no use for
                  them, and when the controller asks for them (`status.allowedCopies`).
                  With `kind: RateLimit` and one limit, the claim gets a part of the
                  rate (`status.comesBack`).'
                type: boolean
              session:
                default: ""
                description: Random id of the process and attempt. A process that
                  takes over the claim writes its own id, and the previous holder
                  has lost it.
                maxLength: 63
                type: string
              slots:
                default: []
                description: Limits, and how many slots of each. Several entries of
                  one limit add up.
                items:
                  description: Slots of one limit.
                  properties:
                    limit:
                      description: Key of the limit, as in `gpu`, `gpu:worker-1` or
                        `licences/matlab`.
                      maxLength: 317
                      minLength: 1
                      type: string
                    slots:
                      default: 1
                      description: How many slots.
                      format: int32
                      maximum: 1000000
                      minimum: 1
                      type: integer
                    worker:
                      description: 'Worker of a family: `limit: gpu, worker: worker-1`
                        is `gpu:worker-1`.'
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
                description: True if another process may take over the claim by its
                  name. The grant then has several fencing tokens (`status.uses`),
                  so that each holder has a higher one than the holder before it.
                type: boolean
              timeoutSeconds:
                description: Seconds of waiting after which the claim is `TimedOut`.
                  0 tries once.
                format: int32
                maximum: 31536000
                minimum: 0
                nullable: true
                type: integer
              user:
                default: ""
                description: The user that created the claim, which a policy checks.
                  Only that user can change or delete it, and hand it over by writing
                  another user here.
                maxLength: 512
                type: string
            type: object
          status:
            default: {}
            description: What became of a claim.
            properties:
              allowedCopies:
                description: How many acquisitions can use the grant from now on.
                  Set when another request waits for the slots, or when the limit
                  grants nothing now. After the current uses, the program lowers `spec.copies`
                  to this number. At 0 it releases the claim. Only for a claim with
                  `spec.reusable`.
                format: int32
                maximum: 10000
                minimum: 0
                nullable: true
                type: integer
              attempt:
                default: 0
                description: 'Raising this number makes all earlier grants of the
                  claim void. 2^32: the claim has given up.'
                format: int64
                maximum: 4294967296
                minimum: 0
                type: integer
              comesBack:
                description: How fast the granted slots become available to the program
                  again. All of them are available at first. Only for a claim of kind
                  `RateLimit` with `spec.reusable`.
                nullable: true
                properties:
                  perSeconds:
                    default: 1
                    description: In how many seconds.
                    format: int32
                    maximum: 86400
                    minimum: 1
                    type: integer
                  slots:
                    description: How many slots come back.
                    format: int32
                    maximum: 1000000
                    minimum: 1
                    type: integer
                required:
                - slots
                type: object
              copies:
                description: 'How many acquisitions can use the grant at once, fixed
                  when the claim was granted. Absent: one.'
                format: int32
                maximum: 10000
                minimum: 1
                nullable: true
                type: integer
              expiresAt:
                description: When the grant would have ended without any renewal.
                  Only for display.
                format: date-time
                nullable: true
                type: string
              grantedAt:
                description: When it was granted. Only for display.
                format: date-time
                nullable: true
                type: string
              grants:
                default: []
                description: What was granted to each acquisition, several entries
                  of one limit merged.
                items:
                  description: One limit or lock that was granted to a claim.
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
                      description: How a lock is held.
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
                      description: 'Taken from a limit with `decay`: nothing is held,
                        and the slots come back with time.'
                      type: boolean
                    slots:
                      description: How many slots, of a limit.
                      format: int32
                      maximum: 64000000
                      minimum: 1
                      nullable: true
                      type: integer
                    token:
                      description: 'Fencing token; 0 if the limit was disabled and
                        did not count it. Of a grant that is reused: that of the last
                        use.'
                      format: int64
                      maximum: 4503599627370496
                      minimum: 0
                      type: integer
                    uid:
                      description: UID of the object.
                      maxLength: 64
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
                  when the claim was granted.
                format: int32
                maximum: 86400
                minimum: 15
                nullable: true
                type: integer
              lockDelaySeconds:
                description: Seconds that the slots stay taken after the lease has
                  expired, fixed when the claim was granted.
                format: int32
                maximum: 86400
                minimum: 0
                nullable: true
                type: integer
              message:
                description: The reason in one or two sentences.
                maxLength: 1024
                type: string
              phase:
                default: Pending
                description: '`Pending` waits, `Granted` holds. `Denied`, `TimedOut`,
                  `Revoked` and `Released` are final; the slots of a `Revoked` one
                  can stay taken for a while, because its holder may not know yet.'
                enum:
                - Pending
                - Granted
                - Denied
                - TimedOut
                - Revoked
                - Released
                type: string
              reason:
                description: The reason for this phase, in one word.
                maxLength: 64
                type: string
              uses:
                description: 'How many acquisitions may use the grant, one after the
                  other. Each has its own fencing token: those of the last one are
                  in `grants`, those of the first one are lower by `uses` - 1. Absent:
                  for one.'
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
        - message: only spec.session, spec.renew, spec.release and the name in spec.user
            of a claim may change, and spec.copies may fall while it is granted; create
            another claim instead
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
        - message: a claim names at least one limit in spec.slots or one lock in spec.locks
          rule: self.spec.slots.size() + self.spec.locks.size() > 0
        - message: a claim of kind RateLimit names limits only
          rule: self.spec.kind != 'RateLimit' || self.spec.locks.size() == 0
        - message: spec.copies needs spec.reusable, and a claim of kind Concurrency
            without locks
          rule: '!has(self.spec.copies) || (self.spec.?reusable.orValue(false) &&
            self.spec.kind == ''Concurrency'' && self.spec.locks.size() == 0)'
        - message: spec.renew.seq may rise by 1 to 1000, or stay with all of spec.renew;
            spec.session changes only together with it and not with a release; neither
            changes once the claim is released or in a final phase
          rule: (self.spec.renew == oldSelf.spec.renew && self.spec.session == oldSelf.spec.session)
            || (self.spec.renew.seq > oldSelf.spec.renew.seq && self.spec.renew.seq
            <= oldSelf.spec.renew.seq + 1000 && !oldSelf.spec.release && (!self.spec.release
            || self.spec.session == oldSelf.spec.session) && (!has(oldSelf.status)
            || oldSelf.status.phase in ['Pending', 'Granted']))
        - message: spec.release may not be taken back
          rule: '!oldSelf.spec.release || self.spec.release'
        - message: a claim in phase Denied, TimedOut, Revoked or Released does not
            change any more; a Granted one can only end as Revoked or Released, or
            get fewer allowedCopies, and keeps its grants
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
        - message: status.attempt may not go back, nor the status be removed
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
  name: sluice-webhook
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
rules:
- apiGroups: [admissionregistration.k8s.io]
  resources: [mutatingwebhookconfigurations]
  # Its certificate goes into caBundle. The policy below leaves nothing else of this patch.
  resourceNames: [sluice-gate]
  verbs: [get, patch]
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
  # Worker limits of families are created, put right and deleted; the policy "limit-cage" leaves no others.
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [sluice.dev]
  resources: [locks]
  # Locks with an idle time are deleted in their time; the policy "limit-cage" leaves no others.
  verbs: [get, list, watch, delete]
- apiGroups: [sluice.dev]
  resources: [concurrencylimits/status, locks/status]
  # A patch in place of the update where somebody keeps touching the object.
  verbs: [update, patch]
- apiGroups: [sluice.dev]
  resources: [slotclaims]
  # Claims that have ended are deleted in their time; the policy "claim-cage" lets it delete no other.
  verbs: [get, list, watch, delete]
- apiGroups: [sluice.dev]
  resources: [slotclaims/status]
  verbs: [patch]
- apiGroups: [""]
  resources: [pods]
  # The policy "guard" leaves of this patch only our gate, annotations, label and finalizer.
  verbs: [get, list, watch, patch]
- apiGroups: [""]
  resources: [pods/status]
  # A timeout with on-timeout: Fail.
  verbs: [patch]
- apiGroups: [batch]
  resources: [jobs]
  # Jobs that ask for slots as a whole are suspended until they have them. The policy "job-cage" leaves nothing else of this
  # patch.
  verbs: [get, list, watch, patch]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
- apiGroups: [""]
  resources: [namespaces]
  # Labels, for limits with allowedNamespaces.from: Selector.
  verbs: [list, watch]
- apiGroups: [""]
  resources: [nodes]
  # Proof of a pod's end, for limits with releasePolicy: Confirmed.
  verbs: [get]
- apiGroups: [scheduling.k8s.io]
  resources: [priorityclasses]
  # A Job names a class where a pod has its priority.
  verbs: [list]
- apiGroups: [admissionregistration.k8s.io]
  # Are the policies of this release in force? If not, limits say Unguarded. (One list each, in place of a read for
  # each name.)
  resources:
  - validatingadmissionpolicies
  - validatingadmissionpolicybindings
  - mutatingadmissionpolicies
  - mutatingadmissionpolicybindings
  verbs: [list]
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
# For programs that take slots themselves: bind it to their ServiceAccount, in the namespace of their claims. No other
# role includes it. The policy "claim-guard" lets users change only their own claims. The rights to read limits and locks
# are for messages that name the holders; without these rights the messages leave them out.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: sluice-claimer
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
rules:
- apiGroups: [sluice.dev]
  resources: [slotclaims]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [sluice.dev]
  resources: [concurrencylimits, locks]
  verbs: [get, list]
---
# A limit is a decision about a shared resource: users with `edit` use it, users with `admin` set it.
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
  verbs: [create, update, patch, delete]
- apiGroups: [sluice.dev]
  resources: [concurrencylimits/scale]
  verbs: [get, update, patch]
# `sluice release` records in an event who released the slots of which holder, and why.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
---
# To remove gates manually. Bind it with a ClusterRoleBinding: in one namespace alone it does nothing. It is not bound to anyone. Cluster administrators have this right by their wildcard.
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
  name: sluice-webhook
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: sluice-webhook}
subjects:
- kind: ServiceAccount
  name: sluice
  namespace: sluice-system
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
# The Lease by which the replicas take turns: that one alone, in the release's own namespace. A right to create cannot
# be limited to a name.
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
# Events on the Lease say which controller leads, and since which term.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
---
# Whether a controller leads: without that, users cannot tell a full limit from one that no controller serves.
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
  name: sluice-webhook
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
  - {name: webhook, port: 443, targetPort: webhook}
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
  # One replica leads, the others are ready to take over. Without any, running pods keep running and waiting pods keep waiting.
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
      containers:
      - name: controller
        image: "replace-with-your-registry.invalid/sluice:0.1.0"
        imagePullPolicy: IfNotPresent
        env:
        - name: SLUICE_ADMISSION_POLICIES
          value: sluice-request,sluice-template,sluice-guard,sluice-binding,sluice-status,sluice-claim,sluice-claim-guard,sluice-cage,sluice-limit-cage,sluice-claim-cage,sluice-job-request,sluice-job-guard,sluice-job-cage
        - name: SLUICE_LOG
          value: info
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
        # Every family that the node has: with IPv4 alone it would be out of reach on IPv6 clusters.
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
        - --webhook-addr
        - "[::]:10250"
        - --webhook-configuration=sluice-gate
        - --webhook-host=sluice-webhook.sluice-system.svc
        ports:
        - {name: metrics, containerPort: 9090}
        - {name: health, containerPort: 8080}
        - {name: webhook, containerPort: 10250}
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
# A separate flow for the requests that grants depend on, so that other clients cannot delay them. Events are not in it:
# they share the level of all ServiceAccounts, and cannot delay a grant.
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
  # Before "service-accounts" (9000), after what the cluster itself needs (up to 900).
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
    # A leader that cannot renew has to stop.
    - apiGroups: [coordination.k8s.io]
      resources: [leases]
      verbs: [get, list, watch, create, update]
      namespaces: [sluice-system]
---
# What the mutating policies do, for a cluster that does not serve them: the same objects are sent to the controller,
# which answers with the same changes. API servers check the conditions before they call, so a pod without annotations of
# Sluice never comes here and can be created while no controller runs. A pod with them is then refused, and its Job or
# ReplicaSet tries again.
#
# caBundle is left out: each replica adds its own certificate to it.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata:
  name: sluice-gate
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
  annotations:
    # AKS would change the namespaceSelector, and the next upgrade would fail with a conflict. Others do not read it.
    admissions.enforcer/disabled: "true"
webhooks:
- name: gate.sluice.dev
  clientConfig:
    service: {name: sluice-webhook, namespace: sluice-system, path: /gate, port: 443}
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  sideEffects: None
  timeoutSeconds: 5
  admissionReviewVersions: [v1]
  namespaceSelector:
    matchExpressions:
    - key: kubernetes.io/metadata.name
      operator: NotIn
      values:
      - kube-system
  objectSelector:
    {}
  rules:
  - apiGroups:
    - ""
    apiVersions:
    - v1
    operations:
    - CREATE
    resources:
    - pods
  matchConditions:
  - expression: |-
      (has(object.metadata.annotations) && object.metadata.annotations.exists(k, k.startsWith('sluice.dev/'))
        || has(object.metadata.finalizers) && object.metadata.finalizers.exists(k, k.startsWith('sluice.dev/')))
      && !(request.namespace in ['kube-system']) && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/granted', 'sluice.dev/tokens',
       'sluice.dev/lock-tokens', 'sluice.dev/attempt', 'sluice.dev/confirmed-by'].exists(k, k in object.metadata.?annotations.orValue({}))
        || 'sluice.dev/confirm-end' in object.metadata.?finalizers.orValue([]))
      && !('kubernetes.io/config.mirror' in object.metadata.?annotations.orValue({})) && (object.spec.?nodeName.orValue('') == '' || 'sluice.dev/granted' in object.metadata.?annotations.orValue({})
          || object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true')
    name: concerns-sluice
- name: attempt.sluice.dev
  clientConfig:
    service: {name: sluice-webhook, namespace: sluice-system, path: /attempt, port: 443}
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  sideEffects: None
  timeoutSeconds: 5
  admissionReviewVersions: [v1]
  namespaceSelector:
    matchExpressions:
    - key: kubernetes.io/metadata.name
      operator: NotIn
      values:
      - kube-system
  objectSelector:
    matchExpressions:
    - key: sluice.dev/managed
      operator: Exists
  rules:
  - apiGroups:
    - ""
    apiVersions:
    - v1
    operations:
    - UPDATE
    resources:
    - pods
  matchConditions:
  - expression: '!(request.namespace in [''kube-system''])'
    name: served
  - expression: request.userInfo.username != 'system:serviceaccount:sluice-system:sluice'
    name: not-the-controller
  - expression: |-
      oldObject.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots') && (object.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')
        || !('sluice.dev/managed' in object.metadata.?labels.orValue({}))
          && ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({})))
    name: still-gated
  - expression: |-
      object.metadata.?labels.orValue({}) != oldObject.metadata.?labels.orValue({}) || ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/if-missing'].exists(k,
           object.metadata.?annotations[k] != oldObject.metadata.?annotations[k])
    name: request-edited
  - expression: oldObject.metadata.?annotations['sluice.dev/attempt'].orValue('0').matches('^[0-9]{1,9}$')
    name: attempt-is-a-number
- name: claim-user.sluice.dev
  clientConfig:
    service: {name: sluice-webhook, namespace: sluice-system, path: /claim-user, port: 443}
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  sideEffects: None
  timeoutSeconds: 5
  admissionReviewVersions: [v1]
  namespaceSelector:
    matchExpressions:
    - key: kubernetes.io/metadata.name
      operator: NotIn
      values:
      - kube-system
  objectSelector:
    {}
  rules:
  - apiGroups:
    - sluice.dev
    apiVersions:
    - '*'
    operations:
    - CREATE
    resources:
    - slotclaims
  matchConditions:
  - expression: '!(request.namespace in [''kube-system''])'
    name: served
  - expression: object.spec.?user.orValue('') == ''
    name: names-nobody
- name: job-gate.sluice.dev
  clientConfig:
    service: {name: sluice-webhook, namespace: sluice-system, path: /job-gate, port: 443}
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  sideEffects: None
  timeoutSeconds: 5
  admissionReviewVersions: [v1]
  namespaceSelector:
    matchExpressions:
    - key: kubernetes.io/metadata.name
      operator: NotIn
      values:
      - kube-system
  objectSelector:
    {}
  rules:
  - apiGroups:
    - batch
    apiVersions:
    - v1
    operations:
    - CREATE
    - UPDATE
    resources:
    - jobs
  matchConditions:
  - expression: '!(request.namespace in [''kube-system''])'
    name: served
  - expression: |-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/granted', 'sluice.dev/attempt']
        .exists(k, k in object.metadata.?annotations.orValue({}))
    name: concerns-sluice
  - expression: |-
      request.operation == 'CREATE' || object.spec.?podReplacementPolicy.orValue('') != 'Failed' && request.userInfo.username != 'system:serviceaccount:sluice-system:sluice' && (object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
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
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))))
    name: created-or-replaces-stopping-pods
- name: job-attempt.sluice.dev
  clientConfig:
    service: {name: sluice-webhook, namespace: sluice-system, path: /job-attempt, port: 443}
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  sideEffects: None
  timeoutSeconds: 5
  admissionReviewVersions: [v1]
  namespaceSelector:
    matchExpressions:
    - key: kubernetes.io/metadata.name
      operator: NotIn
      values:
      - kube-system
  objectSelector:
    {}
  rules:
  - apiGroups:
    - batch
    apiVersions:
    - v1
    operations:
    - UPDATE
    resources:
    - jobs
  matchConditions:
  - expression: '!(request.namespace in [''kube-system''])'
    name: served
  - expression: object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
    name: still-labelled
  - expression: request.userInfo.username != 'system:serviceaccount:sluice-system:sluice'
    name: not-the-controller
  - expression: |-
      ('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({})
        && !oldObject.spec.?suspend.orValue(false) && object.spec.?suspend.orValue(false)
        && oldObject.metadata.annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').contains('"suspend":true')
        && object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration']
          == oldObject.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration']
        && request.?options.?fieldManager.orValue('').matches('^(kubectl-client-side-apply$|argocd)'))
      || !('sluice.dev/granted' in object.metadata.?annotations.orValue({})) && !(object.metadata.?annotations[?'sluice.dev/attempt'].orValue('') == 'timed-out' && object.spec.?parallelism.orValue(1) == 0)
    name: not-granted-now
  - expression: |-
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
        && oldObject.metadata.annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').contains('"suspend":true')
        && object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration']
          == oldObject.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration']
        && request.?options.?fieldManager.orValue('').matches('^(kubectl-client-side-apply$|argocd)'))
    name: waits-or-applied-again
  - expression: |-
      ('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({})
        && !oldObject.spec.?suspend.orValue(false) && object.spec.?suspend.orValue(false)
        && oldObject.metadata.annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').contains('"suspend":true')
        && object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration']
          == oldObject.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration']
        && request.?options.?fieldManager.orValue('').matches('^(kubectl-client-side-apply$|argocd)'))
      || !object.spec.?suspend.orValue(false) || object.metadata.?labels.orValue({}) != oldObject.metadata.?labels.orValue({}) || ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/if-missing'].exists(k,
           object.metadata.?annotations[k] != oldObject.metadata.?annotations[k])
    name: resumed-or-edited
---
# A cage for our own accounts: of a claim they write the status and nothing else, and delete only what has ended. A
# stolen token of the controller takes no claim away that its holder counts on without the history showing it. Like the
# other cage it holds in every namespace, whichever are served. (Creating claims is not in their roles; a claim that
# they made would be theirs by its user.)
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
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [UPDATE, DELETE]
      resources: [slotclaims]
  matchConditions:
  - name: our-accounts
    expression: >-
      request.userInfo.username in ['system:serviceaccount:sluice-system:sluice', 'system:serviceaccount:sluice-system:sluice-cleanup']
  validations:
  - expression: request.operation == 'DELETE'
    message: Sluice's own account may change nothing of a claim but its status
    reason: Forbidden
  - expression: >-
      request.operation != 'DELETE' || oldObject.spec.?release.orValue(false)
      || oldObject.?status.?phase.orValue('Pending') in ['Denied', 'TimedOut', 'Revoked', 'Released']
    message: Sluice's own account may delete only claims that were released or are in a final phase
    reason: Forbidden
---
# A claim belongs to the user that created it. Other users cannot renew, release, relabel or delete it, whatever roles
# they have. The controller, the garbage collector, the namespace controller and holders of the verb "bypass" on
# concurrencylimits.sluice.dev are exempt. Without this policy, users could free slots that are in use.
#
# A write that changes nothing is let through: that is how Kubernetes stores objects anew after a change of the API's version.
#
# The user is read from the object before the change, so a claim is handed over by its user alone. A client does that when
# newer credentials have another name. (An operator frees slots with the annotation sluice.dev/release on the limit, which
# changes no claim.)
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
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [UPDATE, DELETE]
      resources: [slotclaims]
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  - name: not-its-user
    expression: request.userInfo.username != oldObject.spec.?user.orValue('')
  - name: not-the-controller
    expression: request.userInfo.username != 'system:serviceaccount:sluice-system:sluice'
  - name: not-a-collector
    expression: >-
      !(request.userInfo.username in ['system:serviceaccount:kube-system:generic-garbage-collector', 'system:serviceaccount:kube-system:namespace-controller', 'system:kube-controller-manager'])
  variables:
  # dyn: compared key by key, which covers fields that are not invented yet.
  - name: metadata
    expression: "request.operation == 'DELETE' ? dyn({}) : dyn(object.metadata)"
  - name: oldMetadata
    expression: dyn(oldObject.metadata)
  - name: kept
    expression: "['managedFields', 'resourceVersion', 'generation']"
  - name: changes
    expression: >-
      request.operation == 'DELETE' || object.spec != oldObject.spec
      || variables.metadata.exists(k, !(k in variables.kept)
        && !(k in variables.oldMetadata && variables.metadata[k] == variables.oldMetadata[k]))
      || variables.oldMetadata.exists(k, !(k in variables.kept) && !(k in variables.metadata))
  validations:
  - expression: >-
      !variables.changes || (request.userInfo.username == 'system:serviceaccount:sluice-system:sluice-cleanup'
        || authorizer.group('sluice.dev').resource('concurrencylimits').check('bypass').allowed())
    messageExpression: >-
      'this claim belongs to ' + strings.quote(oldObject.spec.?user.orValue(''))
      + ', and no other user may change or delete it. If its holder is gone, an operator can release its slots with the'
      + ' annotation sluice.dev/release: ' + oldObject.metadata.uid
      + ' on the limit. Holders of the verb "bypass" on concurrencylimits.sluice.dev may change the claim'
    reason: Forbidden
---
# Warns about a claim whose priority the controller will lower. It denies nothing. The SDKs and the CLI log the warning.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-claim-hint
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [CREATE]
      resources: [slotclaims]
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  validations:
  - expression: object.spec.?priority.orValue(0) <= 0
    message: >-
      the priority is lowered to 0, the maximum on this cluster. Give other requests a lower priority instead, or ask
      the operator to raise the chart value controller.maxPriority
---
# Checks what a claim asks for when it is created. The message names the bad entry. The grammar is that of the annotations
# of pods (crates/api/src/key.rs). A rule of the CRD keeps the request from changing, so updates are checked only for the label.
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
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [slotclaims]
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  variables:
  - name: creates
    expression: request.operation == 'CREATE'
  - name: user
    expression: object.spec.?user.orValue('')
  - name: label
    expression: object.metadata.?labels[?'sluice.dev/session']
  - name: slots
    expression: "variables.creates ? object.spec.?slots.orValue([]) : []"
  - name: locks
    expression: "variables.creates ? object.spec.?locks.orValue([]) : []"
  # The object of a key has ':' as '--' in its name, which has at most 253 characters; a worker is one segment more.
  - name: badSlots
    expression: >-
      variables.slots.map(s, s.limit).filter(k, !(
        k.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*$')
        && k.substring(k.lastIndexOf('/') + 1).replace(':', '--').size() <= 253))
  - name: badWorkers
    expression: >-
      variables.slots.filter(s, has(s.worker) && !(
        s.worker.matches('^[a-z0-9]+([-.][a-z0-9]+)*$')
        && s.limit.substring(s.limit.lastIndexOf('/') + 1).replace(':', '--').size() + 2 + s.worker.size() <= 253))
        .map(s, s.worker)
  - name: badLocks
    expression: >-
      variables.locks.map(l, l.lock).filter(k, !(
        k.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*$')
        && !k.matches('(^|[/:])(shared|exclusive)$')
        && k.substring(k.lastIndexOf('/') + 1).replace(':', '--').size() <= 253))
  # What the token of a pod says about that pod; other credentials say nothing.
  - name: tokenPodUid
    expression: request.userInfo.?extra[?'authentication.kubernetes.io/pod-uid'].orValue([])
  - name: tokenPodName
    expression: request.userInfo.?extra[?'authentication.kubernetes.io/pod-name'].orValue([])
  validations:
  - expression: "!variables.creates || variables.user == request.userInfo.username"
    messageExpression: >-
      variables.user == ''
      ? 'spec.user: must be the creator of the claim: write ' + strings.quote(request.userInfo.username)
      : 'spec.user: ' + strings.quote(variables.user.size() > 64 ? variables.user.substring(0, 64) + '...' : variables.user) + (variables.user.find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)') + ' is not the creator of this claim: write '
        + strings.quote(request.userInfo.username) + ', or leave it out if the cluster fills it in'
    reason: Forbidden
  - expression: variables.badSlots.size() == 0
    messageExpression: >-
      'spec.slots: limit ' + strings.quote(variables.badSlots[0].size() > 64 ? variables.badSlots[0].substring(0, 64) + '...' : variables.badSlots[0]) + (variables.badSlots[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not of the form [namespace/]limit, as in gpu, gpu:worker-1 or licences/matlab: a-z and 0-9 with single'
      + ' "-" or "." between them, ":" between segments, the name at most 253 characters'
  - expression: variables.badWorkers.size() == 0
    messageExpression: >-
      'spec.slots: worker ' + strings.quote(variables.badWorkers[0].size() > 64 ? variables.badWorkers[0].substring(0, 64) + '...' : variables.badWorkers[0]) + (variables.badWorkers[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not of the form worker-1: a-z and 0-9 with single "-" or "." between them, at most 253 characters'
      + ' together with its limit'
  - expression: variables.badLocks.size() == 0
    messageExpression: >-
      'spec.locks: lock ' + strings.quote(variables.badLocks[0].size() > 64 ? variables.badLocks[0].substring(0, 64) + '...' : variables.badLocks[0]) + (variables.badLocks[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not of the form [namespace/]lock, as in deploy or infra/schema: a-z and 0-9 with single "-" or "." between'
      + ' them, ":" between segments, the name at most 253 characters, the last segment not shared or exclusive'
      + ' (the mode is a field of its own)'
  - expression: >-
      !variables.creates || !has(object.spec.podRef)
      || (variables.tokenPodUid == [object.spec.podRef.uid] && variables.tokenPodName == [object.spec.podRef.name])
    messageExpression: >-
      'spec.podRef: pod ' + strings.quote(object.spec.podRef.name.size() > 64 ? object.spec.podRef.name.substring(0, 64) + '...' : object.spec.podRef.name) + (object.spec.podRef.name.find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' did not send this request. Only a request with the token of that pod can bind a claim to it; '
      + (variables.tokenPodName.size() == 0 ? 'this request has no token of a pod'
      : 'this request comes from pod ' + strings.quote(variables.tokenPodName[0]))
      + '. Leave podRef out and renew the claim within its lease instead'
    reason: Forbidden
  # By this label a holder watches its claims.
  - expression: >-
      variables.label == optional.none() || variables.label.value() == object.spec.?session.orValue('')
      || (!variables.creates && variables.label == oldObject.metadata.?labels[?'sluice.dev/session'])
    messageExpression: >-
      'label sluice.dev/session: ' + strings.quote(variables.label.value().size() > 64 ? variables.label.value().substring(0, 64) + '...' : variables.label.value()) + (variables.label.value().find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not spec.session, ' + strings.quote(object.spec.?session.orValue('')) + '; write the same into both'
---
# Judges every change of a pod, in one policy: the API server pays for each policy that sees a request, before it evaluates
# anything of it, and kubelets report the status of pods all the time.
#
# - After a pod was created, only the controller, and holders of the verb "bypass" on concurrencylimits.sluice.dev, may change
#   what Sluice stores on it. The release of slots depends on this: a user who could edit `granted` could free slots that are
#   in use.
# - Users may still change the request while the pod waits, by the same grammar as in "request".
# - Our own accounts may change nothing else: _cage.tpl.
#
# The match looks at the object before and after the change, and never at a label, because a user could remove the label
# first. The garbage collector, the namespace controller, kubelets and workload controllers change none of these.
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
  # The cage holds in every namespace, whichever are served.
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [pods, pods/status]
  matchConditions:
  # One condition: the server evaluates all of them, and of one only as much as it needs. A gate can only be removed.
  - name: concerns-sluice
    expression: >-
      request.userInfo.username in ['system:serviceaccount:sluice-system:sluice', 'system:serviceaccount:sluice-system:sluice-cleanup']
      || !(request.namespace in ['kube-system']) && (
        has(object.metadata.annotations) && object.metadata.annotations.exists(k, k.startsWith('sluice.dev/'))
        || has(oldObject.metadata.annotations) && oldObject.metadata.annotations.exists(k, k.startsWith('sluice.dev/'))
        || has(object.metadata.labels) && object.metadata.labels.exists(k, k.startsWith('sluice.dev/'))
        || has(oldObject.metadata.labels) && oldObject.metadata.labels.exists(k, k.startsWith('sluice.dev/'))
        || has(object.metadata.finalizers) && object.metadata.finalizers.exists(k, k.startsWith('sluice.dev/'))
        || has(oldObject.metadata.finalizers) && oldObject.metadata.finalizers.exists(k, k.startsWith('sluice.dev/'))
        || has(oldObject.spec.schedulingGates) && oldObject.spec.schedulingGates.exists(g, g.name == 'sluice.dev/slots'))
  # The server prepares each of these for every pod, whether it is used or not. So there are no more than the text needs.
  variables:
  - name: caged
    expression: request.userInfo.username in ['system:serviceaccount:sluice-system:sluice', 'system:serviceaccount:sluice-system:sluice-cleanup']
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
  # A status write carries no edit of a request: nothing would raise the attempt.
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
  # What the request is decided from; any label, because a family may take its worker from any.
  - name: edited
    expression: >-
      variables.labels != variables.oldLabels
      || variables.changedAnnotations.exists(k, k in ['sluice.dev/slots', 'sluice.dev/locks',
           'sluice.dev/rate-limits', 'sluice.dev/if-missing'])
  # By one, as the policy "attempt" does for every edit. It does not matter who raised it: a raised attempt makes leases
  # void and never valid.
  - name: raised
    expression: >-
      variables.oldAttempt.matches('^[0-9]{1,9}$') && variables.attempt == string(int(variables.oldAttempt) + 1)
  - name: deniedAnnotations
    expression: >-
      variables.changedAnnotations.filter(k, !(variables.editable
        && (k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout',
                  'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest']
            || k == 'sluice.dev/attempt' && variables.edited && variables.raised)))
  - name: deniedLabels
    expression: >-
      variables.changedLabels.filter(k, !(variables.editable && k == 'sluice.dev/worker'))
  # The policy "end" removes the finalizer in the write by which the kubelet reports the end.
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
  # What the grammar compares with. A status write by others than the controller changes no annotation of ours.
  - name: before
    expression: "variables.guarded && !variables.isStatus ? variables.oldAnnotations : variables.annotations"
  # Annotations of ours that are new or changed.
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
  # The object of a key has ':' as '--' in its name, which has at most 253 characters.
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
  # One limit is named in one of the two; either may be the one that changed.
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
  # A mode is the last segment of an entry and never the last one of a key.
  - name: badLocks
    expression: >-
      variables.locks.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*$')
        && !e.matches('(^|/)(shared|exclusive)$')
        && !e.matches('(^|[/:])(shared|exclusive):(shared|exclusive)$')
        && e.substring(e.lastIndexOf('/') + 1).replace(':', '--').size()
           - (e.endsWith(':shared') ? 8 : e.endsWith(':exclusive') ? 11 : 0) <= 253))
  validations:
  - expression: '!variables.guarded || variables.deniedAnnotations.size() == 0 || variables.bypasses'
    messageExpression: >-
      'annotation ' + variables.deniedAnnotations[0] + (variables.deniedAnnotations[0] in ['sluice.dev/slots',
      'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout',
      'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest']
      ? ': cannot change after the pod has its slots; create a new pod'
      : ': only the controller of Sluice may change it')
      + '. Holders of the verb "bypass" on concurrencylimits.sluice.dev are exempt'
    reason: Forbidden
  - expression: '!variables.guarded || variables.deniedLabels.size() == 0 || variables.bypasses'
    messageExpression: >-
      'label ' + variables.deniedLabels[0] + (variables.deniedLabels[0] == 'sluice.dev/worker'
      ? ': cannot change after the pod has its slots; create a new pod'
      : ': only the controller of Sluice may change it')
      + '. Holders of the verb "bypass" on concurrencylimits.sluice.dev are exempt'
    reason: Forbidden
  # Annotations that were too large before this policy existed may still be made smaller step by step.
  - expression: >-
      !variables.guarded || !variables.gated || variables.annotations == variables.oldAnnotations
      || variables.annotations.map(k, size(bytes(k)) + size(bytes(variables.annotations[k]))).sum() <= 131072
      || variables.annotations.map(k, size(bytes(k)) + size(bytes(variables.annotations[k]))).sum()
         <= variables.oldAnnotations.map(k, size(bytes(k)) + size(bytes(variables.oldAnnotations[k]))).sum()
    message: >-
      the annotations of this pod have more than 131072 bytes together, which leaves no room for what the
      controller of Sluice writes there; make them smaller, or keep large data in a ConfigMap
  # No edit gets past the policy "attempt": neither by a webhook that runs after it, nor through pods/status. A label that is only
  # added may: no grant was decided from its absence, and the edit that removes it again raises the attempt. So other policies and
  # webhooks may give default labels to whatever is updated.
  - expression: >-
      !variables.guarded || !variables.edited || !variables.wasGated || !variables.gated || variables.raised
      || variables.changedLabels.size() == 0
         && variables.oldLabels.all(k, k in variables.labels && variables.labels[k] == variables.oldLabels[k])
         && !variables.changedAnnotations.exists(k, k in ['sluice.dev/slots', 'sluice.dev/locks',
              'sluice.dev/rate-limits', 'sluice.dev/if-missing'])
      || !variables.oldAttempt.matches('^[0-9]{1,9}$')
    message: >-
      an edit of the request or the labels of a waiting pod must raise its annotation sluice.dev/attempt by one. Usually
      the policy "attempt" does that; this edit was made by a webhook that runs after it, through pods/status, or on a pod
      without the label sluice.dev/managed
    reason: Forbidden
  - expression: "!variables.guarded || !variables.wasGated || variables.gated || variables.bypasses"
    message: >-
      only the controller of Sluice removes the scheduling gate sluice.dev/slots, when the pod has its slots. To remove it
      manually you need the verb "bypass" on concurrencylimits.sluice.dev
    reason: Forbidden
  - expression: >-
      !variables.guarded || object.metadata.?finalizers.orValue([]).filter(f, f.startsWith('sluice.dev/'))
        == oldObject.metadata.?finalizers.orValue([]).filter(f, f.startsWith('sluice.dev/'))
      || variables.confirms || variables.bypasses
    message: >-
      Sluice removes the finalizer sluice.dev/confirm-end when the end of the pod is confirmed (for a lost node: delete the
      Node, or annotate the limit with sluice.dev/release). To remove it manually you need the verb "bypass" on
      concurrencylimits.sluice.dev
    reason: Forbidden
  - expression: variables.tooLong.size() == 0
    messageExpression: "'annotation ' + variables.tooLong[0] + ': has more than 4096 bytes; at most 4096 are read'"
  - expression: variables.slots.size() <= 64 && variables.locks.size() <= 64 && variables.rates.size() <= 64
    messageExpression: >-
      'annotation sluice.dev/'
      + (variables.slots.size() > 64 ? 'slots' : variables.locks.size() > 64 ? 'locks' : 'rate-limits') + ': has '
      + string(variables.slots.size() > 64 ? variables.slots.size()
        : variables.locks.size() > 64 ? variables.locks.size() : variables.rates.size())
      + ' entries; at most 64 are allowed'
  - expression: variables.badSlots.size() == 0
    messageExpression: >-
      'annotation sluice.dev/slots: entry ' + strings.quote(variables.badSlots[0].size() > 64 ? variables.badSlots[0].substring(0, 64) + '...' : variables.badSlots[0]) + (variables.badSlots[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not of the form [namespace/]limit[=slots], as in gpu, db=2 or licences/matlab: a-z and 0-9 with single'
      + ' "-" or "." between them, ":" between segments, 1 to 1000000 slots, no entry empty, the name'
      + ' at most 253 characters'
  - expression: variables.badRates.size() == 0
    messageExpression: >-
      'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.badRates[0].size() > 64 ? variables.badRates[0].substring(0, 64) + '...' : variables.badRates[0]) + (variables.badRates[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not of the form [namespace/]limit[=slots], as in api=3 or billing/api: a-z and 0-9 with single'
      + ' "-" or "." between them, ":" between segments, 1 to 1000000 slots, no entry empty, the name'
      + ' at most 253 characters'
  - expression: variables.bothWays.size() == 0
    messageExpression: >-
      'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.bothWays[0].size() > 64 ? variables.bothWays[0].substring(0, 64) + '...' : variables.bothWays[0]) + (variables.bothWays[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ': the limit is named in sluice.dev/slots too; a pod either holds slots of it or takes them for a rate'
  - expression: variables.badLocks.size() == 0
    messageExpression: >-
      'annotation sluice.dev/locks: entry ' + strings.quote(variables.badLocks[0].size() > 64 ? variables.badLocks[0].substring(0, 64) + '...' : variables.badLocks[0]) + (variables.badLocks[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not of the form [namespace/]lock[:shared|:exclusive], as in deploy or infra/schema:shared: a-z and 0-9 with'
      + ' single "-" or "." between them, ":" between segments, no number, no entry empty, the lock itself not called'
      + ' shared or exclusive'
  - expression: >-
      !('sluice.dev/timeout' in variables.judged)
      || (variables.annotations['sluice.dev/timeout'].matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$')
          && duration(variables.annotations['sluice.dev/timeout']) > duration('0s')
          && duration(variables.annotations['sluice.dev/timeout']) <= duration('8760h'))
    messageExpression: >-
      'annotation sluice.dev/timeout: '
      + strings.quote(variables.annotations['sluice.dev/timeout'].size() > 64 ? variables.annotations['sluice.dev/timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/timeout']) + (variables.annotations['sluice.dev/timeout'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not a duration of up to four numbers with units h, m, s or ms, as in 1h30m, longer than 0s and at most 8760h'
  - expression: >-
      !('sluice.dev/on-timeout' in variables.judged)
      || variables.annotations['sluice.dev/on-timeout'] in ['Wait', 'Fail']
    messageExpression: >-
      'annotation sluice.dev/on-timeout: '
      + strings.quote(variables.annotations['sluice.dev/on-timeout'].size() > 64 ? variables.annotations['sluice.dev/on-timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/on-timeout']) + (variables.annotations['sluice.dev/on-timeout'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)') + ' is neither Wait nor Fail'
  - expression: >-
      !('sluice.dev/if-missing' in variables.judged)
      || variables.annotations['sluice.dev/if-missing'] in ['Wait', 'Ignore']
    messageExpression: >-
      'annotation sluice.dev/if-missing: '
      + strings.quote(variables.annotations['sluice.dev/if-missing'].size() > 64 ? variables.annotations['sluice.dev/if-missing'].substring(0, 64) + '...' : variables.annotations['sluice.dev/if-missing']) + (variables.annotations['sluice.dev/if-missing'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is neither Wait nor Ignore'
  - expression: >-
      !('sluice.dev/only-latest' in variables.judged)
      || (variables.annotations['sluice.dev/only-latest'].matches('^[a-z0-9]+([-.][a-z0-9]+)*$')
          && variables.annotations['sluice.dev/only-latest'].size() <= 63)
    messageExpression: >-
      'annotation sluice.dev/only-latest: '
      + strings.quote(variables.annotations['sluice.dev/only-latest'].size() > 64 ? variables.annotations['sluice.dev/only-latest'].substring(0, 64) + '...' : variables.annotations['sluice.dev/only-latest']) + (variables.annotations['sluice.dev/only-latest'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not a name such as deploy-shop: a-z and 0-9 with single "-" or "." between them, at most 63 characters'
  - expression: >-
      !('sluice.dev/priority' in variables.judged)
      || (variables.annotations['sluice.dev/priority'].matches('^(0|-?[1-9][0-9]{0,9})$')
          && int(variables.annotations['sluice.dev/priority']) >= -2147483648
          && int(variables.annotations['sluice.dev/priority']) <= 2147483647)
    messageExpression: >-
      'annotation sluice.dev/priority: '
      + strings.quote(variables.annotations['sluice.dev/priority'].size() > 64 ? variables.annotations['sluice.dev/priority'].substring(0, 64) + '...' : variables.annotations['sluice.dev/priority']) + (variables.annotations['sluice.dev/priority'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not a whole number from -2147483648 to 2147483647'
  - expression: >-
      !variables.caged || dyn(object.metadata).all(k, k in ['annotations', 'labels', 'finalizers', 'managedFields', 'resourceVersion', 'generation'] || (k in dyn(oldObject.metadata) && dyn(object.metadata)[k] == dyn(oldObject.metadata)[k]))
        && dyn(oldObject.metadata).all(k, k in ['annotations', 'labels', 'finalizers', 'managedFields', 'resourceVersion', 'generation'] || k in dyn(object.metadata))
    message: Sluice's own account may not change this part of a pod's metadata
    reason: Forbidden
  - expression: >-
      !variables.caged
      || variables.annotations.all(k, (k in variables.oldAnnotations && variables.annotations[k] == variables.oldAnnotations[k])
           || ((k.startsWith('sluice.dev/') || k in ['openshift.io/scc', 'security.openshift.io/validated-scc-subject-type']) ? variables.wasGated : (variables.wasGated || variables.oldAnnotations.exists(a, a.startsWith('sluice.dev/')))))
        && variables.oldAnnotations.all(k, k in variables.annotations || variables.wasGated && (k.startsWith('sluice.dev/') || k in ['openshift.io/scc', 'security.openshift.io/validated-scc-subject-type']))
    message: >-
      Sluice's own account may only change annotations of sluice.dev, and only while the pod waits at the gate sluice.dev/slots.
      Other policies may add and change annotations in its writes, but remove none
    reason: Forbidden
  - expression: >-
      !variables.caged
      || variables.labels.all(k, k == 'sluice.dev/managed'
           || (k in variables.oldLabels ? variables.labels[k] == variables.oldLabels[k]
               : !k.startsWith('sluice.dev/') && (variables.wasGated || variables.oldAnnotations.exists(a, a.startsWith('sluice.dev/')))))
        && variables.oldLabels.all(k, k == 'sluice.dev/managed' || k in variables.labels)
    messageExpression: >-
      "Sluice's own account may only change the label sluice.dev/managed. Other policies may add labels in its writes, but not change "
      + (variables.labels.filter(k, k in variables.oldLabels && variables.labels[k] != variables.oldLabels[k])
         + variables.oldLabels.filter(k, !(k in variables.labels))).filter(k, k != 'sluice.dev/managed').join(', ')
      + '. Another admission policy or webhook has changed this write on its way: it must leave out what ' + request.userInfo.username + ' writes'
    message: Sluice's own account may only change the label sluice.dev/managed
    reason: Forbidden
  - expression: >-
      !variables.caged
      || object.metadata.?finalizers.orValue([]).all(f, f == 'sluice.dev/confirm-end'
           || f in oldObject.metadata.?finalizers.orValue([])
           || !f.startsWith('sluice.dev/') && (variables.wasGated || variables.oldAnnotations.exists(a, a.startsWith('sluice.dev/'))))
        && oldObject.metadata.?finalizers.orValue([]).all(f, f == 'sluice.dev/confirm-end'
             || f in object.metadata.?finalizers.orValue([]))
    message: >-
      Sluice's own account may only change the finalizer sluice.dev/confirm-end. Other policies may add finalizers in its writes,
      but remove none
    reason: Forbidden
  - expression: >-
      !variables.caged || !('sluice.dev/confirm-end' in object.metadata.?finalizers.orValue([]))
      || 'sluice.dev/confirm-end' in oldObject.metadata.?finalizers.orValue([])
      || (variables.wasGated && !variables.gated)
    message: Sluice's own account may add the finalizer sluice.dev/confirm-end only when it removes the gate sluice.dev/slots
    reason: Forbidden
  - expression: >-
      !variables.caged || dyn(object.spec).all(k, k == 'schedulingGates' || (k in dyn(oldObject.spec) && dyn(object.spec)[k] == dyn(oldObject.spec)[k]))
        && dyn(oldObject.spec).all(k, k == 'schedulingGates' || k in dyn(object.spec))
        && object.spec.?schedulingGates.orValue([]).filter(g, g.name != 'sluice.dev/slots')
           == oldObject.spec.?schedulingGates.orValue([]).filter(g, g.name != 'sluice.dev/slots')
    messageExpression: >-
      "Sluice's own account may change nothing in a pod's spec but the scheduling gate sluice.dev/slots, and not "
      + (dyn(object.spec).filter(k, !(k in dyn(oldObject.spec)) || dyn(object.spec)[k] != dyn(oldObject.spec)[k])
         + dyn(oldObject.spec).filter(k, !(k in dyn(object.spec)))).join(', ')
      + '. Another admission policy or webhook has changed this write on its way: it must leave out what ' + request.userInfo.username + ' writes'
    message: Sluice's own account may change nothing in a pod's spec but the scheduling gate sluice.dev/slots
    reason: Forbidden
  - expression: >-
      !variables.caged || !variables.isStatus || dyn(object).?status.orValue({}).all(k, k in ['phase', 'reason', 'message', 'conditions'] || (k in dyn(oldObject).?status.orValue({}) && dyn(object).?status.orValue({})[k] == dyn(oldObject).?status.orValue({})[k]))
        && dyn(oldObject).?status.orValue({}).all(k, k in ['phase', 'reason', 'message', 'conditions'] || k in dyn(object).?status.orValue({}))
    message: Sluice's own account may change only phase, reason, message and conditions of a pod's status
    reason: Forbidden
  - expression: >-
      !variables.caged || !variables.isStatus || variables.wasGated && object.status.?phase.orValue('') == 'Failed'
        && variables.oldAnnotations[?'sluice.dev/attempt'].orValue('') == 'timed-out'
    message: Sluice's own account may write the status only of a pod that has timed out at the gate sluice.dev/slots
    reason: Forbidden
---
# Our own accounts have no rights for the other ways into a pod. Whatever rights they are given, they do not take them. (It
# stands below "guard", so that an upgrade from a version with the whole cage in here writes "guard" first.)
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-cage
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE, UPDATE, CONNECT]
      resources: [pods/ephemeralcontainers, pods/resize, pods/exec, pods/attach, pods/portforward, pods/proxy]
  validations:
  - expression: "!(request.userInfo.username in ['system:serviceaccount:sluice-system:sluice', 'system:serviceaccount:sluice-system:sluice-cleanup'])"
    message: Sluice's own account may change pods only by patches of the pod and of its status
    reason: Forbidden
---
# The other way in: binding a pod to a node copies the annotations and labels of the Binding onto the pod.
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
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods/binding, bindings]
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  validations:
  - expression: >-
      !object.metadata.?annotations.orValue({}).exists(k, k.startsWith('sluice.dev/'))
      && !object.metadata.?labels.orValue({}).exists(k, k.startsWith('sluice.dev/'))
    message: a binding may not bring annotations or labels of sluice.dev to a pod
    reason: Forbidden
---
# Warns about annotations and labels of sluice.dev that have no effect, because the pods would silently run without their
# slots. kubectl prints the warning, and the object is created. The policies "request" and "template" refuse most typing
# errors. This policy covers what they allow: pods of holders of the verb "bypass", such as cluster administrators, and
# everything outside a pod template.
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
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods]
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [deployments, statefulsets, daemonsets, replicasets]
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs, cronjobs]
  matchConditions:
  # Most pods have a controller: a Deployment copies its annotations to its ReplicaSets, and warnings to a controller are not
  # read. The rest spares the server pods that have nothing to do with Sluice.
  - name: written-by-its-user
    expression: >-
      !(has(object.metadata.ownerReferences) && object.metadata.ownerReferences.exists(o, o.?controller.orValue(false)))
      && (request.kind.kind != 'Pod'
        || has(object.metadata.annotations) && object.metadata.annotations.exists(k, k.startsWith('sluice.dev/'))
        || has(object.metadata.labels) && object.metadata.labels.exists(k, k.startsWith('sluice.dev/')))
      && !(request.namespace in ['kube-system'])
  variables:
  - name: kind
    expression: request.kind.kind
  - name: template
    expression: >-
      variables.kind == 'Pod' ? object
      : variables.kind == 'CronJob' ? object.spec.jobTemplate.spec.template : object.spec.template
  - name: annotations
    expression: variables.template.?metadata.?annotations.orValue({})
  - name: labels
    expression: variables.template.?metadata.?labels.orValue({})
  # The metadata that a CronJob gives its Jobs does not reach the pods either.
  - name: jobs
    expression: "variables.kind == 'CronJob' ? object.spec.jobTemplate.?metadata.orValue({}) : {}"
  - name: place
    expression: "(variables.kind == 'CronJob' ? 'spec.jobTemplate.' : '') + 'spec.template.metadata.'"
  - name: unknown
    expression: >-
      variables.annotations.filter(k, k.startsWith('sluice.dev/') && !(k in ['sluice.dev/slots', 'sluice.dev/locks',
        'sluice.dev/rate-limits', 'sluice.dev/timeout', 'sluice.dev/on-timeout', 'sluice.dev/priority',
        'sluice.dev/if-missing', 'sluice.dev/only-latest', 'sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/tokens',
        'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by']))
  - name: labelled
    expression: >-
      variables.labels.filter(k, k.startsWith('sluice.dev/') && !(k in ['sluice.dev/managed', 'sluice.dev/worker']))
  # A Job that asks itself, and not in its pod template, asks for all of its pods together.
  - name: wholeJob
    expression: >-
      variables.kind in ['Job', 'CronJob']
      && ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k,
        k in (variables.kind == 'Job' ? object.metadata.?annotations.orValue({}) : variables.jobs.?annotations.orValue({}))
        && !(k in variables.annotations))
  # What the controller has written stays on a Job whose request is removed.
  - name: forJobs
    expression: >-
      ['sluice.dev/attempt', 'sluice.dev/granted', 'sluice.dev/managed']
      + (variables.wholeJob ? ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout',
        'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest',
        'sluice.dev/worker'] : [])
  # Tools write the same annotations and labels on a workload and on its template: these are right.
  - name: outside
    expression: >-
      variables.kind == 'Pod' ? []
      : object.metadata.?annotations.orValue({}).filter(k, k.startsWith('sluice.dev/') && !(k in variables.annotations)
          && !(variables.kind == 'Job' && k in variables.forJobs))
        + variables.jobs.?annotations.orValue({}).filter(k, k.startsWith('sluice.dev/') && !(k in variables.annotations)
          && !(k in variables.forJobs))
  - name: outsideLabels
    expression: >-
      variables.kind == 'Pod' ? []
      : object.metadata.?labels.orValue({}).filter(k, k.startsWith('sluice.dev/') && !(k in variables.labels)
          && !(variables.kind == 'Job' && k in variables.forJobs))
        + variables.jobs.?labels.orValue({}).filter(k, k.startsWith('sluice.dev/') && !(k in variables.labels)
          && !(k in variables.forJobs))
  validations:
  - expression: variables.unknown.size() == 0
    messageExpression: >-
      'annotation ' + variables.unknown[0] + ' is unknown and has no effect; a pod may ask with sluice.dev/slots, locks,'
      + ' rate-limits, timeout, on-timeout, priority, if-missing and only-latest'
  - expression: variables.labelled.size() == 0
    messageExpression: >-
      'label ' + variables.labelled[0] + ' has no effect: a pod asks for slots and locks with annotations'
  - expression: >-
      !(variables.kind in ['Deployment', 'ReplicaSet'])
      || variables.annotations[?'sluice.dev/on-timeout'].orValue('') != 'Fail'
    messageExpression: >-
      'sluice.dev/on-timeout: Fail leaves a failed pod behind at each time-out, as a ' + variables.kind
      + ' replaces such pods and does not delete them; leave the annotation out, and the pods go on waiting'
  - expression: variables.outside.size() == 0
    messageExpression: >-
      'annotation ' + variables.outside[0] + ' has no effect outside the pod template: write it into '
      + variables.place + 'annotations of this ' + variables.kind
  - expression: variables.outsideLabels.size() == 0
    messageExpression: >-
      'label ' + variables.outsideLabels[0] + ' has no effect outside the pod template: write it into ' + variables.place
      + (variables.outsideLabels[0] == 'sluice.dev/worker' ? 'labels' : 'annotations') + ' of this ' + variables.kind
---
# A cage for our own accounts: RBAC can only say "patch jobs", which would include images. As the controller or the uninstall
# hook, a write to a Job may change its label sluice.dev/managed, and while the Job waits for its slots also:
#
# - annotations of sluice.dev and `suspend`;
# - `parallelism` to 0 and `activeDeadlineSeconds` to 1, once the Job has timed out: then it fails without a pod.
#
# Other policies and webhooks change our writes on their way. So a write to a Job that asks for slots may also add labels and
# finalizers, and add or change annotations, outside sluice.dev: on the Job and, as policies for pods do that also look at
# workloads, on the pod template of a Job that waits. What exists stays.
#
# All this holds in every namespace, whichever are served.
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
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [jobs, jobs/status]
  matchConditions:
  - name: our-accounts
    expression: >-
      request.userInfo.username in ['system:serviceaccount:sluice-system:sluice', 'system:serviceaccount:sluice-system:sluice-cleanup']
  variables:
  - name: waits
    expression: >-
      (oldObject.spec.?suspend.orValue(false)
        && oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
        && !('sluice.dev/granted' in oldObject.metadata.?annotations.orValue({}))
        && (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in oldObject.metadata.?labels.orValue({}))
        && !oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/')))))
  - name: gaveUp
    expression: variables.waits && oldObject.metadata.?annotations[?'sluice.dev/attempt'].orValue('') == 'timed-out'
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: oldAnnotations
    expression: oldObject.metadata.?annotations.orValue({})
  - name: labels
    expression: object.metadata.?labels.orValue({})
  - name: oldLabels
    expression: oldObject.metadata.?labels.orValue({})
  # Our accounts cannot make a Job pass for one that uses Sluice: they write annotations of sluice.dev only while it waits.
  - name: uses
    expression: variables.oldAnnotations.exists(k, k.startsWith('sluice.dev/'))
  # dyn: compared key by key, which covers fields that are not invented yet.
  - name: metadata
    expression: dyn(object.metadata)
  - name: oldMetadata
    expression: dyn(oldObject.metadata)
  - name: spec
    expression: dyn(object.spec)
  - name: oldSpec
    expression: dyn(oldObject.spec)
  # The last three are kept by the server itself.
  - name: openMetadata
    expression: "['annotations', 'labels', 'finalizers', 'managedFields', 'resourceVersion', 'generation']"
  - name: openSpec
    expression: "variables.gaveUp ? ['suspend', 'parallelism', 'activeDeadlineSeconds'] : variables.waits ? ['suspend'] : []"
  - name: pods
    expression: dyn(object.spec.template).?metadata.orValue({})
  - name: oldPods
    expression: dyn(oldObject.spec.template).?metadata.orValue({})
  # Labels or annotations of the pod template were added, or annotations changed, and nothing else of it. Only while the Job
  # waits: the API server refuses it later.
  - name: onlyMarksPods
    expression: >-
      variables.waits && variables.spec.template.?spec == variables.oldSpec.template.?spec
      && variables.pods.all(k, k in ['annotations', 'labels'] || k in variables.oldPods && variables.pods[k] == variables.oldPods[k])
      && variables.oldPods.all(k, k in variables.pods)
      && variables.pods.?labels.orValue({}).all(k, k in variables.oldPods.?labels.orValue({})
           ? variables.pods.labels[k] == variables.oldPods.labels[k] : !k.startsWith('sluice.dev/'))
      && variables.oldPods.?labels.orValue({}).all(k, k in variables.pods.?labels.orValue({}))
      && variables.pods.?annotations.orValue({}).all(k, !k.startsWith('sluice.dev/')
           || k in variables.oldPods.?annotations.orValue({})
              && variables.pods.annotations[k] == variables.oldPods.annotations[k])
      && variables.oldPods.?annotations.orValue({}).all(k, k in variables.pods.?annotations.orValue({}))
  validations:
  - expression: request.?subResource.orValue('') == ''
    message: Sluice's own account may not write the status of a Job
    reason: Forbidden
  - expression: >-
      variables.metadata.all(k, k in variables.openMetadata
        || (k in variables.oldMetadata && variables.metadata[k] == variables.oldMetadata[k]))
      && variables.oldMetadata.all(k, k in variables.openMetadata || k in variables.metadata)
    message: Sluice's own account may not change this part of a Job's metadata
    reason: Forbidden
  - expression: >-
      variables.annotations.all(k, (k in variables.oldAnnotations && variables.annotations[k] == variables.oldAnnotations[k])
        || (k.startsWith('sluice.dev/') ? variables.waits : variables.uses))
      && variables.oldAnnotations.all(k, (variables.waits && k.startsWith('sluice.dev/')) || k in variables.annotations)
    message: >-
      Sluice's own account may only change annotations of sluice.dev, and only while the Job waits for its slots. Other policies
      may add and change annotations in its writes, but remove none
    reason: Forbidden
  # The API server gives a Job without labels those of its pod template: so when ours was the only one.
  - expression: >-
      variables.labels.all(k, k == 'sluice.dev/managed'
        || (k in variables.oldLabels ? variables.labels[k] == variables.oldLabels[k]
            : variables.uses && !k.startsWith('sluice.dev/')
              || object.spec.template.?metadata.?labels[?k].orValue('') == variables.labels[k]))
      && variables.oldLabels.all(k, k == 'sluice.dev/managed' || k in variables.labels)
    messageExpression: >-
      "Sluice's own account may only change the label sluice.dev/managed. Other policies may add labels in its writes, but not change "
      + (variables.labels.filter(k, k in variables.oldLabels && variables.labels[k] != variables.oldLabels[k])
         + variables.oldLabels.filter(k, !(k in variables.labels))).filter(k, k != 'sluice.dev/managed').join(', ')
      + '. Another admission policy or webhook has changed this write on its way: it must leave out what ' + request.userInfo.username + ' writes'
    message: Sluice's own account may only change the label sluice.dev/managed
    reason: Forbidden
  - expression: >-
      object.metadata.?finalizers.orValue([]).all(f, f in oldObject.metadata.?finalizers.orValue([])
        || variables.uses && !f.startsWith('sluice.dev/'))
      && oldObject.metadata.?finalizers.orValue([]).all(f, f in object.metadata.?finalizers.orValue([]))
    message: >-
      Sluice's own account may not change the finalizers of a Job. Other policies may add some in its writes, but remove none
    reason: Forbidden
  - expression: >-
      variables.spec.all(k, k in variables.openSpec
        || (k in variables.oldSpec && variables.spec[k] == variables.oldSpec[k])
        || k == 'template' && variables.onlyMarksPods)
      && variables.oldSpec.all(k, k in variables.openSpec || k in variables.spec)
    messageExpression: >-
      "Sluice's own account may change nothing in a Job's spec but suspend, and only while the Job waits for its slots; and not "
      + (variables.spec.filter(k, !(k in variables.oldSpec) || variables.spec[k] != variables.oldSpec[k])
         + variables.oldSpec.filter(k, !(k in variables.spec))).join(', ')
      + '. Another admission policy or webhook has changed this write on its way: it must leave out what ' + request.userInfo.username + ' writes'
    message: Sluice's own account may change nothing in a Job's spec but suspend, and only while the Job waits for its slots
    reason: Forbidden
  - expression: >-
      !variables.gaveUp || object.spec.?suspend.orValue(false)
      || (object.spec.?parallelism.orValue(1) == 0 && object.spec.?activeDeadlineSeconds.orValue(0) == 1)
      || request.userInfo.username == 'system:serviceaccount:sluice-system:sluice-cleanup'
    message: Sluice's own account may start a Job that has timed out only with parallelism 0 and activeDeadlineSeconds 1
    reason: Forbidden
---
# What Sluice stores on a Job that asks for slots as a whole is changed by the controller, and by holders of the verb "bypass"
# on concurrencylimits.sluice.dev. Users may edit the request of a waiting Job, but cannot start the Job.
#
# The match looks at the object before the change, because a user could remove the label first.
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
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [jobs, jobs/status]
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  - name: was-ours
    expression: >-
      oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
      || 'sluice.dev/granted' in object.metadata.?annotations.orValue({})
  - name: not-the-controller
    expression: request.userInfo.username != 'system:serviceaccount:sluice-system:sluice'
  - name: asked-as-a-whole
    expression: >-
      (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in oldObject.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in oldObject.metadata.?labels.orValue({}))
        && !oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
  variables:
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: oldAnnotations
    expression: oldObject.metadata.?annotations.orValue({})
  - name: waited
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
  - name: edited
    expression: >-
      object.metadata.?labels.orValue({}) != oldObject.metadata.?labels.orValue({})
      || ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/if-missing'].exists(k,
           variables.annotations[?k] != variables.oldAnnotations[?k])
  - name: oldAttempt
    expression: variables.oldAnnotations[?'sluice.dev/attempt'].orValue('0')
  # By one, as the policy "job-attempt" does for every edit.
  - name: raised
    expression: >-
      variables.oldAttempt.matches('^[0-9]{1,9}$')
      && variables.annotations[?'sluice.dev/attempt'].orValue('0') == string(int(variables.oldAttempt) + 1)
  - name: bypasses
    expression: >-
      (request.userInfo.username == 'system:serviceaccount:sluice-system:sluice-cleanup'
        || authorizer.group('sluice.dev').resource('concurrencylimits').check('bypass').allowed())
  validations:
  - expression: >-
      variables.annotations[?'sluice.dev/granted'] == variables.oldAnnotations[?'sluice.dev/granted']
      && (variables.annotations[?'sluice.dev/attempt'] == variables.oldAnnotations[?'sluice.dev/attempt']
        || variables.waited && variables.edited && variables.raised && !variables.isStatus)
      || variables.bypasses
    message: >-
      only the controller of Sluice may change the annotations sluice.dev/granted and sluice.dev/attempt of a Job
    reason: Forbidden
  - expression: >-
      object.metadata.?labels[?'sluice.dev/managed'].orValue('') == oldObject.metadata.?labels[?'sluice.dev/managed'].orValue('')
      || variables.bypasses
    message: only the controller of Sluice may change the label sluice.dev/managed of a Job that asks for slots
    reason: Forbidden
  # A Job that was adopted has no record: its annotations say what it holds.
  - expression: >-
      variables.waited || 'sluice.dev/granted' in variables.oldAnnotations || !variables.edited
      || ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/if-missing'].all(k,
           variables.annotations[?k] == variables.oldAnnotations[?k])
      || variables.bypasses
    message: the request of a Job cannot change while the Job runs; create a new Job
    reason: Forbidden
  - expression: "!variables.waited || object.spec.?suspend.orValue(false) || variables.bypasses"
    message: >-
      this Job waits for its slots, and the controller of Sluice starts it when it has them. To start it without them you need
      the verb "bypass" on concurrencylimits.sluice.dev
    reason: Forbidden
  - expression: >-
      !variables.waited || variables.bypasses
      || (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
        && !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
    message: >-
      this Job waits for its slots as a whole, and after this edit nothing would start it: its annotations are gone, its pod
      template asks too, or another controller is to start it. Delete the Job and create it again
    reason: Forbidden
  # A label that is only added need not, as in the policy "guard".
  - expression: >-
      !variables.waited || !variables.edited || variables.raised || variables.bypasses
      || oldObject.metadata.?labels.orValue({}).all(k, object.metadata.?labels[?k] == oldObject.metadata.?labels[?k])
         && object.metadata.?labels.orValue({}).all(k, !k.startsWith('sluice.dev/') || k in oldObject.metadata.?labels.orValue({}))
         && ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/if-missing'].all(k,
              variables.annotations[?k] == variables.oldAnnotations[?k])
      || !variables.oldAttempt.matches('^[0-9]{1,9}$')
    message: >-
      an edit of the request or the labels of a waiting Job must raise its annotation sluice.dev/attempt by one. Usually the
      policy "job-attempt" does that; this edit was made by a webhook that runs after it, or through jobs/status
    reason: Forbidden
  # The controller has resumed it without a pod, so that it fails.
  - expression: >-
      variables.oldAttempt != 'timed-out' || oldObject.spec.?parallelism.orValue(1) != 0
      || object.spec.?parallelism.orValue(1) == 0 || variables.bypasses
    message: this Job has waited as long as it was willing to, and fails now; create a new Job
    reason: Forbidden
---
# Warns about Jobs whose own annotations have no effect, because another controller starts the Job, and when a Job that has its
# slots is suspended, and about a podReplacementPolicy other than Failed. It refuses nothing.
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
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs]
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  - name: created-or-suspended
    expression: >-
      request.operation == 'CREATE'
      || 'sluice.dev/granted' in oldObject.metadata.?annotations.orValue({})
         && object.spec.?suspend.orValue(false) && !oldObject.spec.?suspend.orValue(false)
  # Where the pod template asks too, the template counts, and all is right.
  - name: asks-outside-its-template
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
      && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
  validations:
  - expression: request.operation == 'CREATE'
    message: >-
      this suspends a Job that has its slots: Kubernetes deletes its pods, and the Job keeps the slots until it has ended. If the
      manifest says "suspend: true", remove that line, because Sluice suspends and starts the Job itself
  - expression: "request.operation != 'CREATE' || !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))"
    message: >-
      Kueue starts this Job (label kueue.x-k8s.io/queue-name), so its annotations of sluice.dev have no effect: write them into
      spec.template.metadata.annotations, and each pod waits for its own slots
  - expression: >-
      request.operation != 'CREATE' || !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
        && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/')))
    message: >-
      another controller starts this Job, so its annotations of sluice.dev have no effect: write them into
      spec.template.metadata.annotations, and each pod waits for its own slots
  # The policy "job-gate" has overridden the field by now, but the annotation of kubectl still has the manifest.
  - expression: >-
      request.operation != 'CREATE' || !(['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
        && !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
      || object.spec.?podReplacementPolicy.orValue('Failed') == 'Failed'
      && !object.metadata.annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')
        .contains('"podReplacementPolicy":"TerminatingOrFailed"')
    message: >-
      a Job that requests slots as a whole needs "podReplacementPolicy: Failed", or a stopping pod and its replacement would use
      the same slots. Sluice has set that value; write it into the manifest
---
# Checks the annotations of Jobs that ask for slots as a whole, by the grammar of pods: when such a Job is created, and when
# its annotations are edited. A Job whose pod template asks is none of them; the policy "template" judges that.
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
    resourceRules:
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs]
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  - name: asks-as-a-whole
    expression: >-
      (['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.metadata.?annotations.orValue({}))
        && !['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in object.spec.template.?metadata.?annotations.orValue({}))
        && !('kueue.x-k8s.io/queue-name' in object.metadata.?labels.orValue({}))
        && !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false)
          && !(o.kind == 'CronJob' && o.apiVersion.startsWith('batch/'))))
  - name: not-the-controller
    expression: request.userInfo.username != 'system:serviceaccount:sluice-system:sluice'
  variables:
  - name: creates
    expression: request.operation == 'CREATE'
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: before
    expression: "variables.creates ? {} : oldObject.metadata.?annotations.orValue({})"
  # Annotations of ours that are new or changed.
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
  # The object of a key has ':' as '--' in its name, which has at most 253 characters.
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
  # One limit is named in one of the two; either may be the one that changed.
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
  # A mode is the last segment of an entry and never the last one of a key.
  - name: badLocks
    expression: >-
      variables.locks.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*$')
        && !e.matches('(^|/)(shared|exclusive)$')
        && !e.matches('(^|[/:])(shared|exclusive):(shared|exclusive)$')
        && e.substring(e.lastIndexOf('/') + 1).replace(':', '--').size()
           - (e.endsWith(':shared') ? 8 : e.endsWith(':exclusive') ? 11 : 0) <= 253))
  validations:
  - expression: "!variables.creates || !object.spec.?manualSelector.orValue(false)"
    message: >-
      a Job with spec.manualSelector cannot ask for slots as a whole, because its pods cannot be told from others: write the
      annotations into spec.template.metadata
  # Argo CD takes a Job for finished that has the condition Suspended, whatever it says. Kubernetes leaves it there when the Job is
  # resumed. Argo CD also runs hooks of Helm charts, for which Helm itself waits correctly.
  - expression: >-
      !variables.creates || variables.annotations[?'argocd.argoproj.io/hook'].orValue('Skip') == 'Skip'
      && !('helm.sh/hook' in variables.annotations && ('argocd.argoproj.io/tracking-id' in variables.annotations
        || object.metadata.?managedFields.orValue([]).exists(m, m.?manager.orValue('').startsWith('argocd'))))
    message: >-
      Argo CD takes a Job that was suspended for finished: it would go on before this hook has run, and may delete it while it runs.
      Write the annotations of sluice.dev into spec.template.metadata, and the pods of the Job wait for their slots
  - expression: variables.tooLong.size() == 0
    messageExpression: "'annotation ' + variables.tooLong[0] + ': has more than 4096 bytes; at most 4096 are read'"
  - expression: variables.slots.size() <= 64 && variables.locks.size() <= 64 && variables.rates.size() <= 64
    messageExpression: >-
      'annotation sluice.dev/'
      + (variables.slots.size() > 64 ? 'slots' : variables.locks.size() > 64 ? 'locks' : 'rate-limits') + ': has '
      + string(variables.slots.size() > 64 ? variables.slots.size()
        : variables.locks.size() > 64 ? variables.locks.size() : variables.rates.size())
      + ' entries; at most 64 are allowed'
  - expression: variables.badSlots.size() == 0
    messageExpression: >-
      'annotation sluice.dev/slots: entry ' + strings.quote(variables.badSlots[0].size() > 64 ? variables.badSlots[0].substring(0, 64) + '...' : variables.badSlots[0]) + (variables.badSlots[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not of the form [namespace/]limit[=slots], as in gpu, db=2 or licences/matlab: a-z and 0-9 with single'
      + ' "-" or "." between them, ":" between segments, 1 to 1000000 slots, no entry empty, the name'
      + ' at most 253 characters'
  - expression: variables.badRates.size() == 0
    messageExpression: >-
      'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.badRates[0].size() > 64 ? variables.badRates[0].substring(0, 64) + '...' : variables.badRates[0]) + (variables.badRates[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not of the form [namespace/]limit[=slots], as in api=3 or billing/api: a-z and 0-9 with single'
      + ' "-" or "." between them, ":" between segments, 1 to 1000000 slots, no entry empty, the name'
      + ' at most 253 characters'
  - expression: variables.bothWays.size() == 0
    messageExpression: >-
      'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.bothWays[0].size() > 64 ? variables.bothWays[0].substring(0, 64) + '...' : variables.bothWays[0]) + (variables.bothWays[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ': the limit is named in sluice.dev/slots too; a pod either holds slots of it or takes them for a rate'
  - expression: variables.badLocks.size() == 0
    messageExpression: >-
      'annotation sluice.dev/locks: entry ' + strings.quote(variables.badLocks[0].size() > 64 ? variables.badLocks[0].substring(0, 64) + '...' : variables.badLocks[0]) + (variables.badLocks[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not of the form [namespace/]lock[:shared|:exclusive], as in deploy or infra/schema:shared: a-z and 0-9 with'
      + ' single "-" or "." between them, ":" between segments, no number, no entry empty, the lock itself not called'
      + ' shared or exclusive'
  - expression: >-
      !('sluice.dev/timeout' in variables.judged)
      || (variables.annotations['sluice.dev/timeout'].matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$')
          && duration(variables.annotations['sluice.dev/timeout']) > duration('0s')
          && duration(variables.annotations['sluice.dev/timeout']) <= duration('8760h'))
    messageExpression: >-
      'annotation sluice.dev/timeout: '
      + strings.quote(variables.annotations['sluice.dev/timeout'].size() > 64 ? variables.annotations['sluice.dev/timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/timeout']) + (variables.annotations['sluice.dev/timeout'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not a duration of up to four numbers with units h, m, s or ms, as in 1h30m, longer than 0s and at most 8760h'
  - expression: >-
      !('sluice.dev/on-timeout' in variables.judged)
      || variables.annotations['sluice.dev/on-timeout'] in ['Wait', 'Fail']
    messageExpression: >-
      'annotation sluice.dev/on-timeout: '
      + strings.quote(variables.annotations['sluice.dev/on-timeout'].size() > 64 ? variables.annotations['sluice.dev/on-timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/on-timeout']) + (variables.annotations['sluice.dev/on-timeout'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)') + ' is neither Wait nor Fail'
  - expression: >-
      !('sluice.dev/if-missing' in variables.judged)
      || variables.annotations['sluice.dev/if-missing'] in ['Wait', 'Ignore']
    messageExpression: >-
      'annotation sluice.dev/if-missing: '
      + strings.quote(variables.annotations['sluice.dev/if-missing'].size() > 64 ? variables.annotations['sluice.dev/if-missing'].substring(0, 64) + '...' : variables.annotations['sluice.dev/if-missing']) + (variables.annotations['sluice.dev/if-missing'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is neither Wait nor Ignore'
  - expression: >-
      !('sluice.dev/only-latest' in variables.judged)
      || (variables.annotations['sluice.dev/only-latest'].matches('^[a-z0-9]+([-.][a-z0-9]+)*$')
          && variables.annotations['sluice.dev/only-latest'].size() <= 63)
    messageExpression: >-
      'annotation sluice.dev/only-latest: '
      + strings.quote(variables.annotations['sluice.dev/only-latest'].size() > 64 ? variables.annotations['sluice.dev/only-latest'].substring(0, 64) + '...' : variables.annotations['sluice.dev/only-latest']) + (variables.annotations['sluice.dev/only-latest'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not a name such as deploy-shop: a-z and 0-9 with single "-" or "." between them, at most 63 characters'
  - expression: >-
      !('sluice.dev/priority' in variables.judged)
      || (variables.annotations['sluice.dev/priority'].matches('^(0|-?[1-9][0-9]{0,9})$')
          && int(variables.annotations['sluice.dev/priority']) >= -2147483648
          && int(variables.annotations['sluice.dev/priority']) <= 2147483647)
    messageExpression: >-
      'annotation sluice.dev/priority: '
      + strings.quote(variables.annotations['sluice.dev/priority'].size() > 64 ? variables.annotations['sluice.dev/priority'].substring(0, 64) + '...' : variables.annotations['sluice.dev/priority']) + (variables.annotations['sluice.dev/priority'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not a whole number from -2147483648 to 2147483647'
  - expression: >-
      !variables.creates || !['sluice.dev/granted', 'sluice.dev/attempt'].exists(k, k in variables.annotations)
      || (request.userInfo.username == 'system:serviceaccount:sluice-system:sluice-cleanup'
        || authorizer.group('sluice.dev').resource('concurrencylimits').check('bypass').allowed())
    message: >-
      only the controller of Sluice writes the annotations sluice.dev/granted and sluice.dev/attempt; remove them from the
      manifest
  - expression: >-
      variables.annotations == variables.before
      || variables.annotations.map(k, size(bytes(k)) + size(bytes(variables.annotations[k]))).sum() <= 131072
      || variables.annotations.map(k, size(bytes(k)) + size(bytes(variables.annotations[k]))).sum()
         <= variables.before.map(k, size(bytes(k)) + size(bytes(variables.before[k]))).sum()
    message: >-
      the annotations of this Job have more than 131072 bytes together, which leaves no room for
      what the controller of Sluice writes there; make them smaller, or keep large data in a ConfigMap
  # The mutating policy writes these. They are missing only if it is not installed, or if they were changed afterwards.
  - expression: >-
      !variables.creates || (object.spec.?suspend.orValue(false)
        && object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true')
    message: >-
      a Job with the annotation sluice.dev/slots, sluice.dev/locks or sluice.dev/rate-limits must be created with
      "suspend: true" in its spec and the label sluice.dev/managed: "true", or it would run without its slots. This cluster
      does not add them: write them into the manifest
---
# A cage for our own accounts: RBAC can only say "create, patch and delete limits". They need that for the limits of the
# workers of a family, which are owned by the family's limit, and delete locks that have an idle time. Every other limit is its
# users' alone. Backups are often restored without owners: then the annotation sluice.dev/parent-generation tells that a limit was
# made for a worker, and the controller gives it its owner back. Like the other cages it holds in every namespace, whichever are
# served. (A status is the policy "status".)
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
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE, DELETE]
      resources: [concurrencylimits, locks]
  matchConditions:
  - name: our-accounts
    expression: >-
      request.userInfo.username in ['system:serviceaccount:sluice-system:sluice', 'system:serviceaccount:sluice-system:sluice-cleanup']
  variables:
  - name: isLost
    expression: >-
      request.operation == 'UPDATE' && 'sluice.dev/parent-generation' in oldObject.metadata.?annotations.orValue({})
      && oldObject.metadata.?ownerReferences.orValue([]).size() == 0
  validations:
  - expression: >-
      (variables.isLost ? [object] : [object, oldObject]).all(it, it == null || it.metadata.?ownerReferences.orValue([]).exists(owner,
        owner.?controller.orValue(false) && owner.kind == 'ConcurrencyLimit' && owner.apiVersion.startsWith('sluice.dev/')))
      || request.operation == 'DELETE' && request.resource.resource == 'locks' && has(dyn(oldObject).spec.idleSeconds)
    message: >-
      Sluice's own account may create, change and delete only the limits of a family's workers, and delete only locks with
      spec.idleSeconds
    reason: Forbidden
---
# Checks the request annotations when a pod is created. The message names the bad entry. The policy "guard" checks edits.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-request
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods]
  matchConditions:
  # The cheap check first: most pods do not use Sluice. Only nodes create mirror pods of their static pods, but every user may
  # write the annotation.
  - name: concerns-sluice
    expression: >-
      (has(object.metadata.annotations) && object.metadata.annotations.exists(k, k.startsWith('sluice.dev/'))
        || has(object.metadata.finalizers) && object.metadata.finalizers.exists(k, k.startsWith('sluice.dev/'))
        || has(object.spec.schedulingGates) && object.spec.schedulingGates.exists(g, g.name == 'sluice.dev/slots'))
      && !(request.namespace in ['kube-system'])
      && request.userInfo.username != 'system:serviceaccount:sluice-system:sluice'
      && !('kubernetes.io/config.mirror' in object.metadata.?annotations.orValue({})
        && 'system:nodes' in request.userInfo.groups)
  variables:
  - name: annotations
    expression: object.metadata.?annotations.orValue({})
  - name: before
    expression: "{}"
  # Annotations of ours that are new or changed.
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
  # The object of a key has ':' as '--' in its name, which has at most 253 characters.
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
  # One limit is named in one of the two; either may be the one that changed.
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
  # A mode is the last segment of an entry and never the last one of a key.
  - name: badLocks
    expression: >-
      variables.locks.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*$')
        && !e.matches('(^|/)(shared|exclusive)$')
        && !e.matches('(^|[/:])(shared|exclusive):(shared|exclusive)$')
        && e.substring(e.lastIndexOf('/') + 1).replace(':', '--').size()
           - (e.endsWith(':shared') ? 8 : e.endsWith(':exclusive') ? 11 : 0) <= 253))
  - name: requests
    expression: >-
      ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'].exists(k, k in variables.annotations)
  - name: gated
    expression: object.spec.?schedulingGates.orValue([]).exists(g, g.name == 'sluice.dev/slots')
  - name: foreign
    expression: >-
      variables.fresh.filter(k, !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout',
        'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing', 'sluice.dev/only-latest']))
  validations:
  - expression: >-
      !variables.requests || object.spec.?nodeName.orValue('') == ''
    message: >-
      a pod with spec.nodeName set cannot wait for slots or locks, because it bypasses the scheduler: leave
      spec.nodeName out (a nodeSelector or node affinity chooses the node too), or remove the annotations
      sluice.dev/slots, sluice.dev/locks and sluice.dev/rate-limits
  - expression: variables.tooLong.size() == 0
    messageExpression: "'annotation ' + variables.tooLong[0] + ': has more than 4096 bytes; at most 4096 are read'"
  - expression: variables.slots.size() <= 64 && variables.locks.size() <= 64 && variables.rates.size() <= 64
    messageExpression: >-
      'annotation sluice.dev/'
      + (variables.slots.size() > 64 ? 'slots' : variables.locks.size() > 64 ? 'locks' : 'rate-limits') + ': has '
      + string(variables.slots.size() > 64 ? variables.slots.size()
        : variables.locks.size() > 64 ? variables.locks.size() : variables.rates.size())
      + ' entries; at most 64 are allowed'
  - expression: variables.badSlots.size() == 0
    messageExpression: >-
      'annotation sluice.dev/slots: entry ' + strings.quote(variables.badSlots[0].size() > 64 ? variables.badSlots[0].substring(0, 64) + '...' : variables.badSlots[0]) + (variables.badSlots[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not of the form [namespace/]limit[=slots], as in gpu, db=2 or licences/matlab: a-z and 0-9 with single'
      + ' "-" or "." between them, ":" between segments, 1 to 1000000 slots, no entry empty, the name'
      + ' at most 253 characters'
  - expression: variables.badRates.size() == 0
    messageExpression: >-
      'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.badRates[0].size() > 64 ? variables.badRates[0].substring(0, 64) + '...' : variables.badRates[0]) + (variables.badRates[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not of the form [namespace/]limit[=slots], as in api=3 or billing/api: a-z and 0-9 with single'
      + ' "-" or "." between them, ":" between segments, 1 to 1000000 slots, no entry empty, the name'
      + ' at most 253 characters'
  - expression: variables.bothWays.size() == 0
    messageExpression: >-
      'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.bothWays[0].size() > 64 ? variables.bothWays[0].substring(0, 64) + '...' : variables.bothWays[0]) + (variables.bothWays[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ': the limit is named in sluice.dev/slots too; a pod either holds slots of it or takes them for a rate'
  - expression: variables.badLocks.size() == 0
    messageExpression: >-
      'annotation sluice.dev/locks: entry ' + strings.quote(variables.badLocks[0].size() > 64 ? variables.badLocks[0].substring(0, 64) + '...' : variables.badLocks[0]) + (variables.badLocks[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not of the form [namespace/]lock[:shared|:exclusive], as in deploy or infra/schema:shared: a-z and 0-9 with'
      + ' single "-" or "." between them, ":" between segments, no number, no entry empty, the lock itself not called'
      + ' shared or exclusive'
  - expression: >-
      !('sluice.dev/timeout' in variables.judged)
      || (variables.annotations['sluice.dev/timeout'].matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$')
          && duration(variables.annotations['sluice.dev/timeout']) > duration('0s')
          && duration(variables.annotations['sluice.dev/timeout']) <= duration('8760h'))
    messageExpression: >-
      'annotation sluice.dev/timeout: '
      + strings.quote(variables.annotations['sluice.dev/timeout'].size() > 64 ? variables.annotations['sluice.dev/timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/timeout']) + (variables.annotations['sluice.dev/timeout'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not a duration of up to four numbers with units h, m, s or ms, as in 1h30m, longer than 0s and at most 8760h'
  - expression: >-
      !('sluice.dev/on-timeout' in variables.judged)
      || variables.annotations['sluice.dev/on-timeout'] in ['Wait', 'Fail']
    messageExpression: >-
      'annotation sluice.dev/on-timeout: '
      + strings.quote(variables.annotations['sluice.dev/on-timeout'].size() > 64 ? variables.annotations['sluice.dev/on-timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/on-timeout']) + (variables.annotations['sluice.dev/on-timeout'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)') + ' is neither Wait nor Fail'
  - expression: >-
      !('sluice.dev/if-missing' in variables.judged)
      || variables.annotations['sluice.dev/if-missing'] in ['Wait', 'Ignore']
    messageExpression: >-
      'annotation sluice.dev/if-missing: '
      + strings.quote(variables.annotations['sluice.dev/if-missing'].size() > 64 ? variables.annotations['sluice.dev/if-missing'].substring(0, 64) + '...' : variables.annotations['sluice.dev/if-missing']) + (variables.annotations['sluice.dev/if-missing'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is neither Wait nor Ignore'
  - expression: >-
      !('sluice.dev/only-latest' in variables.judged)
      || (variables.annotations['sluice.dev/only-latest'].matches('^[a-z0-9]+([-.][a-z0-9]+)*$')
          && variables.annotations['sluice.dev/only-latest'].size() <= 63)
    messageExpression: >-
      'annotation sluice.dev/only-latest: '
      + strings.quote(variables.annotations['sluice.dev/only-latest'].size() > 64 ? variables.annotations['sluice.dev/only-latest'].substring(0, 64) + '...' : variables.annotations['sluice.dev/only-latest']) + (variables.annotations['sluice.dev/only-latest'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not a name such as deploy-shop: a-z and 0-9 with single "-" or "." between them, at most 63 characters'
  - expression: >-
      !('sluice.dev/priority' in variables.judged)
      || (variables.annotations['sluice.dev/priority'].matches('^(0|-?[1-9][0-9]{0,9})$')
          && int(variables.annotations['sluice.dev/priority']) >= -2147483648
          && int(variables.annotations['sluice.dev/priority']) <= 2147483647)
    messageExpression: >-
      'annotation sluice.dev/priority: '
      + strings.quote(variables.annotations['sluice.dev/priority'].size() > 64 ? variables.annotations['sluice.dev/priority'].substring(0, 64) + '...' : variables.annotations['sluice.dev/priority']) + (variables.annotations['sluice.dev/priority'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not a whole number from -2147483648 to 2147483647'
  - expression: >-
      variables.foreign.size() == 0
      || (request.userInfo.username == 'system:serviceaccount:sluice-system:sluice-cleanup'
        || authorizer.group('sluice.dev').resource('concurrencylimits').check('bypass').allowed())
    messageExpression: >-
      'annotation ' + variables.foreign[0] + (variables.foreign[0] in ['sluice.dev/attempt', 'sluice.dev/granted',
      'sluice.dev/tokens', 'sluice.dev/lock-tokens', 'sluice.dev/confirmed-by']
      ? ': only the controller of Sluice may write it; remove it from the manifest'
      : ': is unknown; a pod may ask with sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority,'
      + ' if-missing and only-latest')
  - expression: >-
      !object.metadata.?finalizers.orValue([]).exists(f, f.startsWith('sluice.dev/'))
      || (request.userInfo.username == 'system:serviceaccount:sluice-system:sluice-cleanup'
        || authorizer.group('sluice.dev').resource('concurrencylimits').check('bypass').allowed())
    message: >-
      only the controller of Sluice adds finalizers of sluice.dev; remove them from the manifest
  - expression: >-
      !variables.gated
      || variables.annotations.map(k, size(bytes(k)) + size(bytes(variables.annotations[k]))).sum() <= 131072
    message: >-
      the annotations of this pod have more than 131072 bytes together, which leaves no room for what the
      controller of Sluice writes there; make them smaller, or keep large data in a ConfigMap
  # The mutating policy adds these. They are missing only if it is not installed, or if they were removed afterwards.
  # Not for pods with spec.nodeName, which cannot have a gate. They were refused above.
  - expression: >-
      !variables.requests || variables.gated || object.spec.?nodeName.orValue('') != ''
    message: >-
      a pod with the annotation sluice.dev/slots, sluice.dev/locks or sluice.dev/rate-limits must be created with the scheduling gate
      sluice.dev/slots, or it would run without its slots. This cluster does not add it: write
      "schedulingGates: [{name: sluice.dev/slots}]" into the pod's spec and the label sluice.dev/managed: "true"
      into its metadata
  - expression: >-
      !variables.gated
      || object.metadata.?labels[?'sluice.dev/managed'].orValue('') == 'true'
    message: >-
      a pod with the scheduling gate sluice.dev/slots must be created with the label sluice.dev/managed: "true". Without it
      the controller does not see the pod
---
# The status of a limit or lock lists its holders, and the status of a claim is its grant. Only the controller writes
# them, whatever roles other users have, and no verb is exempt. (To repair a status manually, delete the binding of this
# policy first.)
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
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [UPDATE]
      resources: [concurrencylimits/status, locks/status, slotclaims/status]
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  validations:
  - expression: request.userInfo.username == 'system:serviceaccount:sluice-system:sluice'
    message: >-
      only the controller of Sluice writes the status of limits, locks and claims. To release a claim, set its spec.release.
      To release the slots of a holder that is gone, annotate the limit with sluice.dev/release: <uid of the holder>
    reason: Forbidden
---
# Checks the pod templates of workloads by the same grammar. So the user sees the mistake at once, and not the controller
# that creates the pods later.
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
    resourceRules:
    - apiGroups: [apps]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [deployments, statefulsets, daemonsets, replicasets]
    - apiGroups: [batch]
      apiVersions: [v1]
      operations: [CREATE, UPDATE]
      resources: [jobs, cronjobs]
  matchConditions:
  - name: served
    expression: "!(request.namespace in ['kube-system'])"
  - name: concerns-sluice
    expression: >-
      (request.kind.kind == 'CronJob' ? object.spec.jobTemplate.spec.template : object.spec.template)
        .?metadata.?annotations.orValue({}).exists(k, k.startsWith('sluice.dev/'))
  variables:
  - name: template
    expression: "request.kind.kind == 'CronJob' ? object.spec.jobTemplate.spec.template : object.spec.template"
  - name: oldTemplate
    expression: >-
      request.kind.kind == 'CronJob' ? oldObject.spec.jobTemplate.spec.template : oldObject.spec.template
  - name: annotations
    expression: variables.template.?metadata.?annotations.orValue({})
  - name: before
    expression: >-
      request.operation == 'CREATE' ? {} : variables.oldTemplate.?metadata.?annotations.orValue({})
  # Annotations of ours that are new or changed.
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
  # The object of a key has ':' as '--' in its name, which has at most 253 characters.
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
  # One limit is named in one of the two; either may be the one that changed.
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
  # A mode is the last segment of an entry and never the last one of a key.
  - name: badLocks
    expression: >-
      variables.locks.filter(e, !(
        e.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/)?[a-z0-9]+([-.][a-z0-9]+)*(:[a-z0-9]+([-.][a-z0-9]+)*)*$')
        && !e.matches('(^|/)(shared|exclusive)$')
        && !e.matches('(^|[/:])(shared|exclusive):(shared|exclusive)$')
        && e.substring(e.lastIndexOf('/') + 1).replace(':', '--').size()
           - (e.endsWith(':shared') ? 8 : e.endsWith(':exclusive') ? 11 : 0) <= 253))
  - name: foreign
    expression: >-
      variables.fresh.filter(k, !(k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits', 'sluice.dev/timeout',
        'sluice.dev/on-timeout', 'sluice.dev/priority', 'sluice.dev/if-missing']))
  validations:
  - expression: variables.tooLong.size() == 0
    messageExpression: "'annotation ' + variables.tooLong[0] + ': has more than 4096 bytes; at most 4096 are read'"
  - expression: variables.slots.size() <= 64 && variables.locks.size() <= 64 && variables.rates.size() <= 64
    messageExpression: >-
      'annotation sluice.dev/'
      + (variables.slots.size() > 64 ? 'slots' : variables.locks.size() > 64 ? 'locks' : 'rate-limits') + ': has '
      + string(variables.slots.size() > 64 ? variables.slots.size()
        : variables.locks.size() > 64 ? variables.locks.size() : variables.rates.size())
      + ' entries; at most 64 are allowed'
  - expression: variables.badSlots.size() == 0
    messageExpression: >-
      'annotation sluice.dev/slots: entry ' + strings.quote(variables.badSlots[0].size() > 64 ? variables.badSlots[0].substring(0, 64) + '...' : variables.badSlots[0]) + (variables.badSlots[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not of the form [namespace/]limit[=slots], as in gpu, db=2 or licences/matlab: a-z and 0-9 with single'
      + ' "-" or "." between them, ":" between segments, 1 to 1000000 slots, no entry empty, the name'
      + ' at most 253 characters'
  - expression: variables.badRates.size() == 0
    messageExpression: >-
      'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.badRates[0].size() > 64 ? variables.badRates[0].substring(0, 64) + '...' : variables.badRates[0]) + (variables.badRates[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not of the form [namespace/]limit[=slots], as in api=3 or billing/api: a-z and 0-9 with single'
      + ' "-" or "." between them, ":" between segments, 1 to 1000000 slots, no entry empty, the name'
      + ' at most 253 characters'
  - expression: variables.bothWays.size() == 0
    messageExpression: >-
      'annotation sluice.dev/rate-limits: entry ' + strings.quote(variables.bothWays[0].size() > 64 ? variables.bothWays[0].substring(0, 64) + '...' : variables.bothWays[0]) + (variables.bothWays[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ': the limit is named in sluice.dev/slots too; a pod either holds slots of it or takes them for a rate'
  - expression: variables.badLocks.size() == 0
    messageExpression: >-
      'annotation sluice.dev/locks: entry ' + strings.quote(variables.badLocks[0].size() > 64 ? variables.badLocks[0].substring(0, 64) + '...' : variables.badLocks[0]) + (variables.badLocks[0].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not of the form [namespace/]lock[:shared|:exclusive], as in deploy or infra/schema:shared: a-z and 0-9 with'
      + ' single "-" or "." between them, ":" between segments, no number, no entry empty, the lock itself not called'
      + ' shared or exclusive'
  - expression: >-
      !('sluice.dev/timeout' in variables.judged)
      || (variables.annotations['sluice.dev/timeout'].matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$')
          && duration(variables.annotations['sluice.dev/timeout']) > duration('0s')
          && duration(variables.annotations['sluice.dev/timeout']) <= duration('8760h'))
    messageExpression: >-
      'annotation sluice.dev/timeout: '
      + strings.quote(variables.annotations['sluice.dev/timeout'].size() > 64 ? variables.annotations['sluice.dev/timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/timeout']) + (variables.annotations['sluice.dev/timeout'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not a duration of up to four numbers with units h, m, s or ms, as in 1h30m, longer than 0s and at most 8760h'
  - expression: >-
      !('sluice.dev/on-timeout' in variables.judged)
      || variables.annotations['sluice.dev/on-timeout'] in ['Wait', 'Fail']
    messageExpression: >-
      'annotation sluice.dev/on-timeout: '
      + strings.quote(variables.annotations['sluice.dev/on-timeout'].size() > 64 ? variables.annotations['sluice.dev/on-timeout'].substring(0, 64) + '...' : variables.annotations['sluice.dev/on-timeout']) + (variables.annotations['sluice.dev/on-timeout'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)') + ' is neither Wait nor Fail'
  - expression: >-
      !('sluice.dev/if-missing' in variables.judged)
      || variables.annotations['sluice.dev/if-missing'] in ['Wait', 'Ignore']
    messageExpression: >-
      'annotation sluice.dev/if-missing: '
      + strings.quote(variables.annotations['sluice.dev/if-missing'].size() > 64 ? variables.annotations['sluice.dev/if-missing'].substring(0, 64) + '...' : variables.annotations['sluice.dev/if-missing']) + (variables.annotations['sluice.dev/if-missing'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is neither Wait nor Ignore'
  - expression: >-
      !('sluice.dev/only-latest' in variables.judged)
      || (variables.annotations['sluice.dev/only-latest'].matches('^[a-z0-9]+([-.][a-z0-9]+)*$')
          && variables.annotations['sluice.dev/only-latest'].size() <= 63)
    messageExpression: >-
      'annotation sluice.dev/only-latest: '
      + strings.quote(variables.annotations['sluice.dev/only-latest'].size() > 64 ? variables.annotations['sluice.dev/only-latest'].substring(0, 64) + '...' : variables.annotations['sluice.dev/only-latest']) + (variables.annotations['sluice.dev/only-latest'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not a name such as deploy-shop: a-z and 0-9 with single "-" or "." between them, at most 63 characters'
  - expression: >-
      !('sluice.dev/priority' in variables.judged)
      || (variables.annotations['sluice.dev/priority'].matches('^(0|-?[1-9][0-9]{0,9})$')
          && int(variables.annotations['sluice.dev/priority']) >= -2147483648
          && int(variables.annotations['sluice.dev/priority']) <= 2147483647)
    messageExpression: >-
      'annotation sluice.dev/priority: '
      + strings.quote(variables.annotations['sluice.dev/priority'].size() > 64 ? variables.annotations['sluice.dev/priority'].substring(0, 64) + '...' : variables.annotations['sluice.dev/priority']) + (variables.annotations['sluice.dev/priority'].find('[^ -~]') == '' ? '' : ' (it has a character that is invisible or not ASCII)')
      + ' is not a whole number from -2147483648 to 2147483647'
  - expression: variables.foreign.size() == 0
    messageExpression: >-
      'annotation ' + variables.foreign[0] + ' of the pod template: '
      + (variables.foreign[0] == 'sluice.dev/only-latest'
        ? 'a pod that replaces a failed one would count as newer, and take the place of the newest request; remove it'
        : 'is not one that a pod may ask with; these are'
          + ' sluice.dev/slots, locks, rate-limits, timeout, on-timeout, priority and if-missing')
  - expression: >-
      !variables.fresh.exists(k, k in ['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits'])
      || variables.template.spec.?nodeName.orValue('') == ''
    message: >-
      a pod template with spec.nodeName set makes pods that cannot wait for slots or locks: leave spec.nodeName out (a
      nodeSelector or node affinity chooses the node too), or remove the annotations sluice.dev/slots,
      sluice.dev/locks and sluice.dev/rate-limits
---
# Warns about annotations on a Workflow of Argo or on a JobSet that do not reach the pods, because the pods would silently run
# without their slots. It refuses nothing, and does nothing where these tools are not installed.
#
# These tools do not pass on warnings about the Jobs and pods that they create. So this one comes with the object itself.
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
    resourceRules:
    # Argo writes the whole Workflow, which can be large, with each step that begins or ends. So only its creation is looked at.
    - apiGroups: [argoproj.io]
      apiVersions: ["*"]
      operations: [CREATE]
      resources: [workflows]
    - apiGroups: [argoproj.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [cronworkflows, workflowtemplates, clusterworkflowtemplates]
    - apiGroups: [jobset.x-k8s.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [jobsets]
  matchConditions:
  # A CronWorkflow copies its annotations to its Workflows, and reads no warnings.
  - name: written-by-its-user
    expression: >-
      !object.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false))
      && !(request.namespace in ['kube-system'])
  variables:
  - name: keys
    expression: "['sluice.dev/slots', 'sluice.dev/locks', 'sluice.dev/rate-limits']"
  - name: isJobSet
    expression: request.kind.kind == 'JobSet'
  - name: workflow
    expression: "request.kind.kind == 'CronWorkflow' ? object.spec.workflowSpec : object.spec"
  # The annotations of each kind of pod that the object describes.
  - name: pods
    expression: >-
      variables.isJobSet
      ? object.spec.?replicatedJobs.orValue([]).map(j, j.template.spec.template.?metadata.?annotations.orValue({}))
      : [variables.workflow.?podMetadata.?annotations.orValue({})]
        + variables.workflow.?templates.orValue([]).map(t, t.?metadata.?annotations.orValue({}))
  # Tools write the same annotations on an object and on its pods: these are right.
  - name: own
    expression: >-
      variables.keys.filter(k, k in object.metadata.?annotations.orValue({}) && !variables.pods.exists(p, k in p))
  - name: jobs
    expression: >-
      !variables.isJobSet ? []
      : object.spec.?replicatedJobs.orValue([]).filter(j, variables.keys.exists(k,
          k in j.template.?metadata.?annotations.orValue({}))
        && !variables.keys.exists(k, k in j.template.spec.template.?metadata.?annotations.orValue({})))
  validations:
  - expression: variables.own.size() == 0
    messageExpression: >-
      'annotation ' + variables.own[0] + ' has no effect on a ' + request.kind.kind + ': write it into '
      + (variables.isJobSet ? 'spec.replicatedJobs[].template.spec.template.metadata.annotations'
        : (request.kind.kind == 'CronWorkflow' ? 'spec.workflowSpec.' : 'spec.')
          + 'templates[].metadata.annotations, and each pod of that template waits for its own slots')
  - expression: variables.jobs.size() == 0
    messageExpression: >-
      'the JobSet starts its Jobs itself, so the annotations of sluice.dev on the Job ' + variables.jobs[0].name
      + ' have no effect: write them into template.spec.template.metadata.annotations, and each pod waits for its own slots'
---
# A cage for our own account: a webhook can be pointed at any server and any kind of object, so of its configuration the
# controller may change the certificates and nothing else.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: sluice-webhook-cage
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [admissionregistration.k8s.io]
      apiVersions: ["*"]
      operations: [UPDATE]
      resources: [mutatingwebhookconfigurations]
  matchConditions:
  - name: our-account
    expression: request.userInfo.username == 'system:serviceaccount:sluice-system:sluice'
  variables:
  - name: webhooks
    expression: dyn(object.webhooks)
  - name: oldWebhooks
    expression: dyn(oldObject.webhooks)
  validations:
  - expression: >-
      variables.webhooks.size() == variables.oldWebhooks.size()
      && variables.webhooks.all(w, variables.oldWebhooks.exists(o,
        w.all(k, k == 'clientConfig' || (k in o && w[k] == o[k])) && o.all(k, k in w)
        && w.clientConfig.all(k, k == 'caBundle' || (k in o.clientConfig && w.clientConfig[k] == o.clientConfig[k]))
        && o.clientConfig.all(k, k in w.clientConfig)))
    message: Sluice's own account may change only the certificates (caBundle) of its webhook
    reason: Forbidden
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
  name: sluice-claim-hint
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-claim-hint
  validationActions: [Warn]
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
  name: sluice-cage
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-cage
  validationActions: [Deny]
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
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: sluice-webhook-cage
  labels:
    app.kubernetes.io/name: sluice
    app.kubernetes.io/instance: sluice
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/part-of: sluice
spec:
  policyName: sluice-webhook-cage
  validationActions: [Deny]
