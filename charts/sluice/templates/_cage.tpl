{{/*
The "cage" for pods: least-privilege rules for Sluice's service accounts. RBAC can only grant "patch pods", which
includes changing images. These rules restrict the controller and the uninstall hook to Sluice's gate, annotations,
label and finalizer. After the gate is removed, they can only change the label and remove the finalizer. They can write
the status only of a gated pod that has timed out. (Their roles do not allow creating pods; checking that here would
slow down every pod creation in the cluster.)

Other policies and webhooks can mutate Sluice's writes, for example to add a default label or an audit annotation to
every updated pod. If those writes were denied, the pod would never start. So a write to a pod that uses Sluice can also
add labels and finalizers, and add or change annotations, outside sluice.dev. Existing labels and finalizers must be
preserved: a label can select the worker, and a finalizer protects another controller.

The "guard" policy includes these rules and must define these variables first: caged (the writer is one of Sluice's
service accounts), wasGated, gated, isStatus, annotations, oldAnnotations, labels and oldLabels.
*/}}

{{/* CEL: the user is one of Sluice's service accounts. */}}
{{- define "sluice.ourAccounts" -}}
request.userInfo.username in [{{ include "sluice.controllerUser" . | squote }}, {{ include "sluice.cleanupUser" . | squote }}]
{{- end -}}

{{/* CEL: the maps `new` and `old` differ only in keys for which `open` is true. Comparing key by key also covers fields
added by future Kubernetes versions. The maps are not policy variables, because every variable adds overhead to every
pod write. */}}
{{- define "sluice.cage.changesOnly" -}}
({{ .new }}.all(k, {{ .open }} || (k in {{ .old }} && {{ .new }}[k] == {{ .old }}[k]))
      && {{ .old }}.all(k, {{ .open }} || k in {{ .new }}))
{{- end -}}

{{/* CEL: the pod uses Sluice. Sluice's service accounts cannot make this true for another pod: they can write
sluice.dev annotations only on gated pods, and can never add a gate. */}}
{{- define "sluice.cage.uses" -}}
(variables.wasGated || variables.oldAnnotations.exists(a, a.startsWith('sluice.dev/')))
{{- end -}}

{{/* CEL: a message suffix that points to the likely cause. */}}
{{- define "sluice.cage.others" -}}
'. Another admission policy or webhook mutated this request; configure it to skip requests from ' + request.userInfo.username
{{- end -}}

{{- define "sluice.cage.validations" -}}
{{- $metadata := dict "new" "dyn(object.metadata)" "old" "dyn(oldObject.metadata)" }}
{{- $spec := dict "new" "dyn(object.spec)" "old" "dyn(oldObject.spec)" }}
{{- $status := dict "new" "dyn(object).?status.orValue({})" "old" "dyn(oldObject).?status.orValue({})" }}
{{- /* The API server maintains the last three. */}}
{{- $_ := set $metadata "open" "k in ['annotations', 'labels', 'finalizers', 'managedFields', 'resourceVersion', 'generation']" }}
{{- $_ := set $spec "open" "k == 'schedulingGates'" }}
{{- $_ := set $status "open" "k in ['phase', 'reason', 'message', 'conditions']" }}
{{- /* OpenShift revalidates a pod when its gate is removed, and records the matching constraint in the same write. */}}
{{- $atGate := "(k.startsWith('sluice.dev/') || k in ['openshift.io/scc', 'security.openshift.io/validated-scc-subject-type'])" -}}
- expression: >-
    !variables.caged || {{ include "sluice.cage.changesOnly" $metadata }}
  message: Sluice's service account may not change this part of a pod's metadata
  reason: Forbidden
- expression: >-
    !variables.caged
    || (variables.annotations.all(k, (k in variables.oldAnnotations && variables.annotations[k] == variables.oldAnnotations[k])
         || ({{ $atGate }} ? variables.wasGated : {{ include "sluice.cage.uses" . }}))
      && variables.oldAnnotations.all(k, k in variables.annotations || (variables.wasGated && {{ $atGate }})))
  message: >-
    Sluice's service account may only change sluice.dev annotations, and only while the pod is waiting at the gate
    sluice.dev/slots. Other policies may add or change annotations in its requests, but not remove any
  reason: Forbidden
- expression: >-
    !variables.caged || variables.labels == variables.oldLabels
    || (variables.labels.all(k, k == 'sluice.dev/managed'
         || (k in variables.oldLabels ? variables.labels[k] == variables.oldLabels[k]
             : !k.startsWith('sluice.dev/') && {{ include "sluice.cage.uses" . }}))
      && variables.oldLabels.all(k, k == 'sluice.dev/managed' || k in variables.labels))
  messageExpression: >-
    variables.labels == variables.oldLabels ? ''
    : "Sluice's service account may only change the label sluice.dev/managed. Other policies may add labels in its requests, but not change "
    + (variables.labels.filter(k, k in variables.oldLabels && variables.labels[k] != variables.oldLabels[k])
       + variables.oldLabels.filter(k, !(k in variables.labels))).filter(k, k != 'sluice.dev/managed').join(', ')
    + {{ include "sluice.cage.others" . }}
  message: Sluice's service account may only change the label sluice.dev/managed
  reason: Forbidden
- expression: >-
    !variables.caged
    || (object.metadata.?finalizers.orValue([]).all(f, f == 'sluice.dev/confirm-end'
         || f in oldObject.metadata.?finalizers.orValue([])
         || (!f.startsWith('sluice.dev/') && {{ include "sluice.cage.uses" . }}))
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
    !variables.caged || ({{ include "sluice.cage.changesOnly" $spec }}
      && object.spec.?schedulingGates.orValue([]).filter(g, g.name != 'sluice.dev/slots')
         == oldObject.spec.?schedulingGates.orValue([]).filter(g, g.name != 'sluice.dev/slots'))
  messageExpression: >-
    "Sluice's service account may only change the scheduling gate sluice.dev/slots in a pod's spec, not "
    + (dyn(object.spec).filter(k, !(k in dyn(oldObject.spec)) || dyn(object.spec)[k] != dyn(oldObject.spec)[k])
       + dyn(oldObject.spec).filter(k, !(k in dyn(object.spec)))).join(', ')
    + {{ include "sluice.cage.others" . }}
  message: Sluice's service account may only change the scheduling gate sluice.dev/slots in a pod's spec
  reason: Forbidden
- expression: >-
    !variables.caged || !variables.isStatus || {{ include "sluice.cage.changesOnly" $status }}
  message: Sluice's service account may change only phase, reason, message and conditions of a pod's status
  reason: Forbidden
- expression: >-
    !variables.caged || !variables.isStatus || (variables.wasGated && object.status.?phase.orValue('') == 'Failed'
      && variables.oldAnnotations[?'sluice.dev/attempt'].orValue('') == 'timed-out')
  message: Sluice's service account may write the status only of a pod that has timed out at the gate sluice.dev/slots
  reason: Forbidden
{{- end -}}
