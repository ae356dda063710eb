{{- if hasPrefix "v1" (include "sluice.mutates" .) }}
# Defaults spec.user of a claim to its creator, so that manifests can omit it. A claim that specifies another user is
# left unchanged, and the "claim" policy denies it.
{{ include "sluice.mutatingHeader" (list . "claim-user" "MutatingAdmissionPolicy") }}
spec:
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  matchConstraints:
    {{- include "sluice.matchAll" . | nindent 4 }}
    resourceRules:
    - apiGroups: [sluice.dev]
      apiVersions: ["*"]
      operations: [CREATE]
      resources: [slotclaims]
      scope: "*"
  matchConditions:
  {{- include "sluice.served" . | nindent 2 }}
  - name: user-is-unset
    expression: object.spec.?user.orValue('') == ''
  mutations:
  # A JSON patch does not need the CRD's schema, which the API server loads some time after the CRD is installed.
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        [JSONPatch{op: "add", path: "/spec/user", value: request.userInfo.username}]
---
{{ include "sluice.binding" (list . "claim-user" "Mutate") }}
{{- end }}
