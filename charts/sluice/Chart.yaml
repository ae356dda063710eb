apiVersion: v2
name: sluice
description: Concurrency limits and locks for Kubernetes pods, enforced with scheduling gates
type: application
version: 0.1.0
appVersion: "0.1.0"
# 1.33 is the oldest version with the CEL libraries that the policies and CRDs use. "-0" allows vendor suffixes.
kubeVersion: ">=1.33.0-0"
keywords: [concurrency, semaphore, lock, mutex, scheduling, operator]
home: https://github.com/sluice-dev/sluice
sources: [https://github.com/sluice-dev/sluice]
annotations:
  artifacthub.io/license: Apache-2.0
  artifacthub.io/category: integration-delivery
  artifacthub.io/operator: "true"
  artifacthub.io/operatorCapabilities: Basic Install
  artifacthub.io/prerelease: "true"
  artifacthub.io/crds: |
    - kind: ConcurrencyLimit
      version: v1alpha1
      name: concurrencylimits.sluice.dev
      displayName: ConcurrencyLimit
      description: A pool of slots shared by pods
    - kind: Lock
      version: v1alpha1
      name: locks.sluice.dev
      displayName: Lock
      description: A lock that pods hold in exclusive or shared mode
    - kind: SlotClaim
      version: v1alpha1
      name: slotclaims.sluice.dev
      displayName: SlotClaim
      description: A request for slots and locks from a script or an application
  artifacthub.io/crdsExamples: |
    - apiVersion: sluice.dev/v1alpha1
      kind: ConcurrencyLimit
      metadata: {name: matlab}
      spec: {slots: 3}
    - apiVersion: sluice.dev/v1alpha1
      kind: Lock
      metadata: {name: deploy}
      spec: {}
