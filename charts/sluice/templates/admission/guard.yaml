{{- if .Values.admission.guards }}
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
  name: {{ include "sluice.fullname" . }}-guard
  labels: {{- include "sluice.labels" . | nindent 4 }}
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
      {{ include "sluice.ourAccounts" . }}
      || {{ include "sluice.serves" . }} && (
        {{ include "sluice.hasOurs" "object.metadata.annotations" }}
        || {{ include "sluice.hasOurs" "oldObject.metadata.annotations" }}
        || {{ include "sluice.hasOurs" "object.metadata.labels" }}
        || {{ include "sluice.hasOurs" "oldObject.metadata.labels" }}
        || {{ include "sluice.hasOurs" "object.metadata.finalizers" }}
        || {{ include "sluice.hasOurs" "oldObject.metadata.finalizers" }}
        || has(oldObject.spec.schedulingGates) && oldObject.spec.schedulingGates.exists(g, g.name == 'sluice.dev/slots'))
  # The server prepares each of these for every pod, whether it is used or not. So there are no more than the text needs.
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
      || variables.changedAnnotations.exists(k, k in [{{ include "sluice.keys.grantInputs" . }}])
  # By one, as the policy "attempt" does for every edit. It does not matter who raised it: a raised attempt makes leases
  # void and never valid.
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
  # The policy "end" removes the finalizer in the write by which the kubelet reports the end.
  - name: confirms
    expression: >-
      variables.isStatus && !object.metadata.?finalizers.orValue([]).exists(f, f.startsWith('sluice.dev/'))
      && {{ include "sluice.podHasEnded" . }}
  - name: bypasses
    expression: >-
      {{ include "sluice.bypasses" . }}
  # What the grammar compares with. A status write by others than the controller changes no annotation of ours.
  - name: before
    expression: "variables.guarded && !variables.isStatus ? variables.oldAnnotations : variables.annotations"
  {{- include "sluice.grammar.variables" . | nindent 2 }}
  validations:
  - expression: '!variables.guarded || variables.deniedAnnotations.size() == 0 || variables.bypasses'
    messageExpression: >-
      'annotation ' + variables.deniedAnnotations[0] + (variables.deniedAnnotations[0] in [{{ include "sluice.keys.request" . }}]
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
      || {{ include "sluice.grammar.bytes" "variables.annotations" }} <= {{ include "sluice.grammar.bytesMax" . }}
      || {{ include "sluice.grammar.bytes" "variables.annotations" }}
         <= {{ include "sluice.grammar.bytes" "variables.oldAnnotations" }}
    message: >-
      {{- include "sluice.grammar.tooManyBytes" . | nindent 6 }}
  {{- if include "sluice.mutates" . }}
  # No edit gets past the policy "attempt": neither by a webhook that runs after it, nor through pods/status. A label that is only
  # added may: no grant was decided from its absence, and the edit that removes it again raises the attempt. So other policies and
  # webhooks may give default labels to whatever is updated.
  - expression: >-
      !variables.guarded || !variables.edited || !variables.wasGated || !variables.gated || variables.raised
      || variables.changedLabels.size() == 0
         && variables.oldLabels.all(k, k in variables.labels && variables.labels[k] == variables.oldLabels[k])
         && !variables.changedAnnotations.exists(k, k in [{{ include "sluice.keys.grantInputs" . }}])
      || !variables.oldAttempt.matches('^[0-9]{1,9}$')
    message: >-
      an edit of the request or the labels of a waiting pod must raise its annotation sluice.dev/attempt by one. Usually
      the policy "attempt" does that; this edit was made by a webhook that runs after it, through pods/status, or on a pod
      without the label sluice.dev/managed
    reason: Forbidden
  {{- end }}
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
  {{- include "sluice.grammar.validations" . | nindent 2 }}
  {{- include "sluice.cage.validations" . | nindent 2 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "sluice.fullname" . }}-guard
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  policyName: {{ include "sluice.fullname" . }}-guard
  validationActions: [Deny]
---
# Our own accounts have no rights for the other ways into a pod. Whatever rights they are given, they do not take them. (It
# stands below "guard", so that an upgrade from a version with the whole cage in here writes "guard" first.)
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-cage
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE, UPDATE, CONNECT]
      resources: [pods/ephemeralcontainers, pods/resize, pods/exec, pods/attach, pods/portforward, pods/proxy]
  validations:
  - expression: "!({{ include "sluice.ourAccounts" . }})"
    message: Sluice's own account may change pods only by patches of the pod and of its status
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "sluice.fullname" . }}-cage
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  policyName: {{ include "sluice.fullname" . }}-cage
  validationActions: [Deny]
---
# The other way in: binding a pod to a node copies the annotations and labels of the Binding onto the pod.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-binding
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods/binding, bindings]
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  validations:
  - expression: >-
      !object.metadata.?annotations.orValue({}).exists(k, k.startsWith('sluice.dev/'))
      && !object.metadata.?labels.orValue({}).exists(k, k.startsWith('sluice.dev/'))
    message: a binding may not bring annotations or labels of sluice.dev to a pod
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "sluice.fullname" . }}-binding
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  policyName: {{ include "sluice.fullname" . }}-binding
  validationActions: [Deny]
{{- end }}
