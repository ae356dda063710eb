{{- if .Values.admission.guards }}
# Validates every pod update. This is a single policy because each matching policy adds a fixed cost to a request, and
# kubelets update pod statuses constantly.
#
# - After a pod is created, only the controller and users with the "bypass" verb on concurrencylimits.sluice.dev can
#   change Sluice's state on it. Releasing slots depends on this: a user who could edit `granted` could free slots that
#   are in use.
# - Users can still edit the request while the pod is waiting, with the same grammar as in the "request" policy.
# - Sluice's service accounts cannot change anything else; see _cage.tpl.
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
      || {{ include "sluice.serves" . }} && (
        {{ include "sluice.hasOurs" "object.metadata.annotations" }}
        || {{ include "sluice.hasOurs" "oldObject.metadata.annotations" }}
        || {{ include "sluice.hasOurs" "object.metadata.labels" }}
        || {{ include "sluice.hasOurs" "oldObject.metadata.labels" }}
        || {{ include "sluice.hasOurs" "object.metadata.finalizers" }}
        || {{ include "sluice.hasOurs" "oldObject.metadata.finalizers" }}
        || has(oldObject.spec.schedulingGates) && oldObject.spec.schedulingGates.exists(g, g.name == 'sluice.dev/slots'))
      && (object.metadata.?annotations != oldObject.metadata.?annotations
        || object.metadata.?labels != oldObject.metadata.?labels
        || object.metadata.?finalizers != oldObject.metadata.?finalizers
        || object.spec.?schedulingGates != oldObject.spec.?schedulingGates)
  # The API server sets up every variable for every pod, even if it is unused, so keep their number small.
  variables:
  - name: caged
    expression: {{ include "sluice.ourAccounts" . }}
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
            || k == 'sluice.dev/attempt' && variables.edited && variables.raised)))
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
  # The baseline for the grammar checks. Only the controller can change sluice.dev annotations in a status write.
  - name: before
    expression: "variables.isStatus ? variables.annotations : variables.oldAnnotations"
  {{- include "sluice.grammar.variables" . | nindent 2 }}
  # The API server evaluates every message, even for a valid request, so the messages skip the controller too.
  validations:
  # An exported manifest contains its original's grant record, so "bypass" is no exemption. A controller that runs under
  # another user name is recognised by its field manager. Ansible, Terraform and Velero send none.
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
      || !variables.changedAnnotations.exists(k, k in [{{ include "sluice.keys.resources" . }}]
        || k == 'sluice.dev/rules' && variables.gated != variables.wasGated)
    message: >-
      the request cannot change, because pod rules apply to this pod (see its annotation sluice.dev/rules); create a new pod.
      To apply a manifest again, list the entries of the rules in it
    reason: Forbidden
  - expression: '!variables.guarded || variables.deniedAnnotations.size() == 0 || variables.bypasses'
    messageExpression: >-
      !variables.guarded ? '' : 'annotation ' + variables.deniedAnnotations[0]
      + (variables.deniedAnnotations[0] in variables.annotations && {{ include "sluice.isUnknownKey" "variables.deniedAnnotations[0]" }}
        ? ' is unknown; {{ include "sluice.grammar.supported" . }}'
        : variables.deniedAnnotations[0] in [{{ include "sluice.keys.request" . }}]
          && ![{{ include "sluice.keys.resources" . }}].exists(k, k in variables.oldAnnotations) && !variables.wasGated
        ? ' cannot make an existing pod wait: {{ include "sluice.grammar.setAtCreation" . }}'
        : (variables.deniedAnnotations[0] == 'sluice.dev/rules' && 'sluice.dev/rules' in variables.oldAnnotations
          ? ': cannot change, because pod rules apply to this pod'
          : variables.deniedAnnotations[0] in [{{ include "sluice.keys.request" . }}]
          ? ': cannot change after the pod has its slots; create a new pod'
          : ': only the Sluice controller may change it')
          + '. Users with the "bypass" verb on concurrencylimits.sluice.dev are exempt')
    reason: Forbidden
  - expression: '!variables.guarded || variables.deniedLabels.size() == 0 || variables.bypasses'
    messageExpression: >-
      !variables.guarded ? '' : 'label ' + variables.deniedLabels[0]
      + (variables.deniedLabels[0] in variables.labels && variables.deniedLabels[0] in [{{ include "sluice.keys.request" . }}]
        ? ' has no effect: use annotations to request slots and locks'
        : (variables.deniedLabels[0] == 'sluice.dev/worker'
          ? ': cannot change after the pod has its slots; create a new pod'
          : ': only the Sluice controller may change it')
          + '. Users with the "bypass" verb on concurrencylimits.sluice.dev are exempt')
    reason: Forbidden
  # Annotations that were already too large before this policy was installed can still be shrunk incrementally.
  - expression: >-
      !variables.guarded || !variables.gated || variables.annotations == variables.oldAnnotations
      || {{ include "sluice.grammar.bytes" "variables.annotations" }} <= {{ include "sluice.grammar.bytesMax" . }}
      || {{ include "sluice.grammar.bytes" "variables.annotations" }}
         <= {{ include "sluice.grammar.bytes" "variables.oldAnnotations" }}
    message: >-
      {{- include "sluice.grammar.tooManyBytes" . | nindent 6 }}
  {{- if include "sluice.mutates" . }}
  # Denies edits that evade the "attempt" policy, through a later webhook or through pods/status. Adding a label is
  # allowed: no grant depended on its absence, and removing it again raises the attempt. This lets other policies and
  # webhooks add default labels on update.
  - expression: >-
      !variables.guarded || !variables.edited || !variables.wasGated || !variables.gated || variables.raised
      || variables.changedLabels.size() == 0
         && variables.oldLabels.all(k, k in variables.labels && variables.labels[k] == variables.oldLabels[k])
         && !variables.changedAnnotations.exists(k, k in [{{ include "sluice.keys.grantInputs" . }}])
      || !variables.oldAttempt.matches('^[0-9]{1,9}$')
    message: >-
      an edit to the request or labels of a waiting pod must raise its annotation sluice.dev/attempt by one. The
      "attempt" policy normally does this, but this edit was made by a later webhook, through pods/status, or on a pod
      without the label sluice.dev/managed
    reason: Forbidden
  {{- end }}
  - expression: "!variables.guarded || !variables.wasGated || variables.gated || variables.bypasses"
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
  {{- include "sluice.grammar.validations" (dict "Exempt" "!variables.guarded") | nindent 2 }}
  {{- include "sluice.cage.validations" . | nindent 2 }}
---
{{ include "sluice.binding" (list . "guard" "Deny") }}
---
# Denies the remaining pod subresources to Sluice's service accounts, even if RBAC is changed to allow them. (This
# policy comes after "guard", so that an upgrade from a version that had the whole cage here applies "guard" first.)
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-cage
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE, UPDATE, CONNECT]
      resources: [pods/ephemeralcontainers, pods/resize, pods/exec, pods/attach, pods/portforward, pods/proxy]
      scope: "*"
  validations:
  - expression: "!({{ include "sluice.ourAccounts" . }})"
    message: Sluice's service account may only patch pods and pods/status
    reason: Forbidden
---
{{ include "sluice.binding" (list . "cage" "Deny") }}
---
# Binding a pod to a node copies the annotations and labels of the Binding to the pod, which would bypass the "guard"
# policy.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-binding
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods/binding, bindings]
      scope: "*"
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  validations:
  - expression: >-
      !object.metadata.?annotations.orValue({}).exists(k, k.startsWith('sluice.dev/'))
      && !object.metadata.?labels.orValue({}).exists(k, k.startsWith('sluice.dev/'))
    message: a binding must not have sluice.dev annotations or labels, because they would be copied to the pod
    reason: Forbidden
---
{{ include "sluice.binding" (list . "binding" "Deny") }}
{{- end }}
