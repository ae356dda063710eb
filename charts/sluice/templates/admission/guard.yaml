{{- if .Values.admission.guards }}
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
  name: {{ include "sluice.fullname" . }}-guard
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  # The cage applies in every namespace, served or not.
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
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
      {{ include "sluice.ourAccounts" . }}
      || ({{ include "sluice.serves" . }} && (
        {{ include "sluice.hasSimilar" "object.metadata.annotations" }}
        || {{ include "sluice.hasOurs" "oldObject.metadata.annotations" }}
        || {{ include "sluice.hasOurs" "object.metadata.labels" }}
        || {{ include "sluice.hasOurs" "oldObject.metadata.labels" }}
        || {{ include "sluice.hasOurs" "object.metadata.finalizers" }}
        || {{ include "sluice.hasOurs" "oldObject.metadata.finalizers" }}
        || (has(oldObject.spec.schedulingGates) && oldObject.spec.schedulingGates.exists(g, g.name == 'sluice.dev/slots')))
      && (object.metadata.?annotations != oldObject.metadata.?annotations
        || object.metadata.?labels != oldObject.metadata.?labels
        || object.metadata.?finalizers != oldObject.metadata.?finalizers
        || object.spec.?schedulingGates != oldObject.spec.?schedulingGates))
  # The API server sets up every variable for every pod, even if it is unused, so keep their number small.
  variables:
  # Read by the validations of _cage.tpl.
  - name: caged
    expression: {{ include "sluice.ourAccounts" . }}
  # Whether the validations for users apply.
  - name: guarded
    expression: >-
      request.userInfo.username != {{ include "sluice.controllerUser" . | squote }} && {{ include "sluice.serves" . }}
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
      || variables.changedAnnotations.exists(k, k in [{{ include "sluice.keys.grantInputs" . }}])
  # Whether the attempt rose by one, as the "attempt" policy does on every edit. It does not matter who raised it:
  # raising the attempt can only invalidate leases.
  - name: raised
    expression: >-
      variables.oldAttempt.matches('^[0-9]{1,9}$') && variables.attempt == string(int(variables.oldAttempt) + 1)
  - name: deniedAnnotations
    expression: >-
      variables.changedAnnotations.filter(k, !(variables.editable
        && (k in [{{ include "sluice.keys.request" . }}]
            || (k == 'sluice.dev/attempt' && variables.edited && variables.raised))))
  - name: deniedLabels
    expression: >-
      variables.changedLabels.filter(k, !(variables.editable && k == 'sluice.dev/worker'))
  # The "end" policy removes the finalizer in the write in which the kubelet reports termination.
  - name: confirms
    expression: >-
      variables.isStatus && !object.metadata.?finalizers.orValue([]).exists(f, f.startsWith('sluice.dev/'))
      && {{ include "sluice.podHasEnded" . }}
  - name: bypasses
    expression: >-
      {{ include "sluice.bypasses" . }}
  - name: isExempt
    expression: >-
      {{ include "sluice.mistakes.isOwnedOrRestored" . }}
  - name: newMistakes
    expression: >-
      !variables.guarded || variables.isStatus ? []
      : {{ include "sluice.mistakes.ofPodEdit" . | indent 4 | trim }}
  # The baseline for the checks of _grammar.tpl. Only the controller can change sluice.dev annotations in a status write.
  - name: before
    expression: "variables.isStatus ? variables.annotations : variables.oldAnnotations"
  {{- include "sluice.grammar.variables" . | nindent 2 }}
  # The API server evaluates every message, even for a valid request, so the messages skip the controller too.
  validations:
  {{- /* Each validation lists the cases in which a write is allowed. Helm substitutes the named conditions, which unlike policy
  variables cost nothing at run time. */}}
  {{- $resourceKeys := printf "[%s]" (include "sluice.keys.resources" .) }}
  {{- $requestKeys := printf "[%s]" (include "sluice.keys.request" .) }}
  {{- $whoIsExempt := `'. Users with the "bypass" verb on concurrencylimits.sluice.dev are exempt'` }}

  {{- $hasGrant := "('sluice.dev/granted' in variables.annotations)" }}
  {{- $keepsGrant := "variables.annotations[?'sluice.dev/granted'] == variables.oldAnnotations[?'sluice.dev/granted']" }}
  {{- $isAnotherController := "request.?options.?fieldManager.orValue('') == 'sluice'" }}
  {{- $isDeniedBelow := "!variables.bypasses" }}
  # An exported manifest contains its original's grant record, so "bypass" is no exemption. Users without it are left to
  # the validation of annotations below. A controller that runs under another user name is recognised by its field
  # manager. Ansible, Terraform and Velero send none.
  - expression: >-
      !variables.guarded || !{{ $hasGrant }}
      || {{ $keepsGrant }}
      || {{ $isAnotherController }} || {{ $isDeniedBelow }}
    message: >-
      a manifest cannot set the annotation sluice.dev/granted, which records the slots of another pod; remove
      sluice.dev/granted and sluice.dev/attempt from the exported manifest
    reason: Forbidden

  {{- $hadRules := "('sluice.dev/rules' in variables.oldAnnotations)" }}
  {{- $isRulesRecordAtUngating := "(k == 'sluice.dev/rules' && variables.gated != variables.wasGated)" }}
  # Pipelines often apply manifests as cluster administrators, so "bypass" is no exemption.
  - expression: >-
      !variables.guarded || !{{ $hadRules }}
      || !variables.changedAnnotations.exists(k, k in {{ $resourceKeys }}
        || {{ $isRulesRecordAtUngating }})
    message: >-
      the request cannot change, because pod rules apply to this pod (see its annotation sluice.dev/rules); create a new pod.
      To apply a manifest again, list the entries of the rules in it
    reason: Forbidden

  {{- $annotation := "variables.deniedAnnotations[0]" }}
  {{- $isRequest := printf "%s in %s" $annotation $requestKeys }}
  {{- $isMisspelt := printf "%s in variables.annotations && %s" $annotation (include "sluice.isUnknownKey" $annotation) }}
  {{- $isFirstRequest := printf "%s && !%s.exists(k, k in variables.oldAnnotations) && !variables.wasGated" $isRequest $resourceKeys }}
  {{- $isRulesRecord := printf "%s == 'sluice.dev/rules' && %s" $annotation $hadRules }}
  # "bypass" would not make a misspelt key or a first request work, so only the other messages mention it.
  - expression: '!variables.guarded || variables.deniedAnnotations.size() == 0 || variables.bypasses'
    messageExpression: >-
      !variables.guarded ? '' : 'annotation ' + {{ $annotation }}
      + ({{ $isMisspelt }}
        ? ' is unknown; {{ include "sluice.grammar.supported" . }}'
        : {{ $isFirstRequest }}
        ? ' cannot make an existing pod wait: {{ include "sluice.grammar.setAtCreation" . }}'
        : ({{ $isRulesRecord }}
          ? ': cannot change, because pod rules apply to this pod'
          : {{ $isRequest }}
          ? ': cannot change after the pod has its slots; create a new pod'
          : ': only the Sluice controller may change it')
          + {{ $whoIsExempt }})
    reason: Forbidden

  {{- $label := "variables.deniedLabels[0]" }}
  {{- $isRequestAsLabel := printf "%s in variables.labels && %s in %s" $label $label $requestKeys }}
  - expression: '!variables.guarded || variables.deniedLabels.size() == 0 || variables.bypasses'
    messageExpression: >-
      !variables.guarded ? '' : 'label ' + {{ $label }}
      + ({{ $isRequestAsLabel }}
        ? ' has no effect: use annotations to request slots and locks'
        : ({{ $label }} == 'sluice.dev/worker'
          ? ': cannot change after the pod has its slots; create a new pod'
          : ': only the Sluice controller may change it')
          + {{ $whoIsExempt }})
    reason: Forbidden

  {{- $bytes := include "sluice.grammar.bytes" "variables.annotations" }}
  {{- $oldBytes := include "sluice.grammar.bytes" "variables.oldAnnotations" }}
  # Annotations that were already too large before this policy was installed can still be shrunk incrementally.
  - expression: >-
      !variables.guarded || !variables.gated || variables.annotations == variables.oldAnnotations
      || {{ $bytes }} <= {{ include "sluice.grammar.bytesMax" . }}
      || {{ $bytes }}
         <= {{ $oldBytes }}
    message: >-
      {{- include "sluice.grammar.tooManyBytes" . | nindent 6 }}

  {{- if include "sluice.mutates" . }}
  {{- $editsWaitingPod := "(variables.edited && variables.wasGated && variables.gated)" }}
  {{- $keepsLabels := "variables.oldLabels.all(k, k in variables.labels && variables.labels[k] == variables.oldLabels[k])" }}
  {{- $keepsRequest := printf "!variables.changedAnnotations.exists(k, k in [%s])" (include "sluice.keys.grantInputs" .) }}
  {{- $onlyAddsOtherLabels := printf "(variables.changedLabels.size() == 0 && %s && %s)" $keepsLabels $keepsRequest }}
  {{- $hasNoNumericAttempt := "!variables.oldAttempt.matches('^[0-9]{1,9}$')" }}
  # Denies edits that evade the "attempt" policy, through a later webhook or through pods/status. Adding a label is
  # allowed: no grant depended on its absence, and removing it again raises the attempt. This lets other policies and
  # webhooks add default labels on update. An attempt such as "timed-out" cannot be raised.
  - expression: >-
      !variables.guarded || !{{ $editsWaitingPod }} || variables.raised
      || {{ $onlyAddsOtherLabels }}
      || {{ $hasNoNumericAttempt }}
    message: >-
      an edit to the request or labels of a waiting pod must raise its annotation sluice.dev/attempt by one. The
      "attempt" policy normally does this, but this edit was made by a later webhook, through pods/status, or on a pod
      without the label sluice.dev/managed
    reason: Forbidden
  {{- end }}

  {{- $removesGate := "(variables.wasGated && !variables.gated)" }}
  - expression: "!variables.guarded || !{{ $removesGate }} || variables.bypasses"
    message: >-
      only the Sluice controller removes the scheduling gate sluice.dev/slots, once the pod has its slots. Removing it
      manually requires the "bypass" verb on concurrencylimits.sluice.dev
    reason: Forbidden

  {{- $ourFinalizers := "metadata.?finalizers.orValue([]).filter(f, f.startsWith('sluice.dev/'))" }}
  - expression: >-
      !variables.guarded || object.{{ $ourFinalizers }}
        == oldObject.{{ $ourFinalizers }}
      || variables.confirms || variables.bypasses
    message: >-
      Sluice removes the finalizer sluice.dev/confirm-end once the pod's termination is confirmed; for a lost node,
      see "Release a dead holder" in the runbook. Removing it manually requires the "bypass" verb on
      concurrencylimits.sluice.dev
    reason: Forbidden
  {{- include "sluice.grammar.validations" (dict "Exempt" "!variables.guarded") | nindent 2 }}
  - expression: variables.newMistakes.size() == 0
    messageExpression: "variables.newMistakes.size() == 0 ? '' : variables.newMistakes[0]"
  {{- include "sluice.cage.validations" . | nindent 2 }}
---
{{ include "sluice.binding" (list . "guard" "Deny") }}
{{- end }}
