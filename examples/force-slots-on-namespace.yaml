# Forces every pod in a namespace to take a slot of the limit "batch", even if its manifest does not request one. Users of
# the namespace cannot opt out. Requires Kubernetes 1.36 or newer.
#
#   kubectl label namespace team-a example.com/force-slots=batch
#
# The label names the limit, which must be in the same namespace. For a limit in another namespace, hard-code its key, such
# as "shared/batch", in the policy instead of using the label value. If a pod already requests other slots, it acquires all
# of them together. A pod that sets spec.nodeName is denied, because it cannot wait.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: force-slots
spec:
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  matchConstraints:
    namespaceSelector:
      matchExpressions:
      - {key: example.com/force-slots, operator: Exists}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods]
  matchConditions:
  # Mirror pods represent static pods that are already running on a node, so they cannot wait. Only nodes create them.
  - name: not-a-mirror-pod
    expression: >-
      !('kubernetes.io/config.mirror' in object.metadata.?annotations.orValue({})
        && 'system:nodes' in request.userInfo.groups)
  variables:
  - name: forced
    expression: namespaceObject.metadata.labels['example.com/force-slots']
  - name: asked
    expression: object.metadata.?annotations[?'sluice.dev/slots'].orValue('')
  mutations:
  # This policy also adds the gate and the label, because Sluice's policy may have run before the annotation was added
  # and is not reinvoked. The mutation is idempotent.
  - patchType: ApplyConfiguration
    applyConfiguration:
      expression: >-
        Object{
          metadata: Object.metadata{
            labels: {'sluice.dev/managed': 'true'},
            annotations: {
              'sluice.dev/slots':
                variables.asked == '' ? variables.forced
                : variables.asked.split(',').exists(e, e.trim().split('=')[0] == variables.forced) ? variables.asked
                : variables.asked + ', ' + variables.forced
            }
          },
          spec: Object.spec{schedulingGates: [Object.spec.schedulingGates{name: 'sluice.dev/slots'}]}
        }
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: force-slots
spec:
  policyName: force-slots
---
# Users can edit the request of a waiting pod. This policy prevents them from removing the forced slot.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: force-slots-stay
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
      - {key: example.com/force-slots, operator: Exists}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [UPDATE]
      resources: [pods]
  variables:
  - name: forced
    expression: namespaceObject.metadata.labels['example.com/force-slots']
  - name: has
    expression: >-
      [oldObject, object].map(o, o.metadata.?annotations[?'sluice.dev/slots'].orValue('').split(',')
        .exists(e, e.trim().split('=')[0] == variables.forced))
  validations:
  - expression: "!variables.has[0] || variables.has[1]"
    messageExpression: "'pods of this namespace take a slot of the limit ' + variables.forced"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: force-slots-stay
spec:
  policyName: force-slots-stay
  validationActions: [Deny]
