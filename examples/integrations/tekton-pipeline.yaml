# Locks a whole Tekton pipeline. See "Tekton" in docs/integrations.md, which also creates the two locks.
#
# The first task takes a hold on `production`, and `finally` releases it. After a cancellation or a timeout, Tekton runs
# `finally` while the `deploy` pod is still stopping. `production-pods` stays held until that pod has stopped, so annotate
# every Task that changes production.
#
# - Set `--for` above the pipeline's timeout. A run that skips `finally` keeps the hold until then, so cancel with
#   `CancelledRunFinally`, and set `timeouts.tasks` below `timeouts.pipeline`.
# - Do not request `production` in a task's annotation. The task would wait for its own run's hold.
# - Keep the `lock` task out of every limit. Otherwise, waiting runs fill the limit, and the run with the hold cannot deploy.
# - A waiting `lock` task is a running pod. Its log explains the wait, and draining its node fails the run.
apiVersion: tekton.dev/v1
kind: Pipeline
metadata: {name: release}
spec:
  tasks:
  - name: lock
    params: [{name: id, value: run-$(context.pipelineRun.uid)}]
    taskSpec:
      params: [{name: id}]
      steps:
      - image: registry.example.com/team/sluice:0.1.0
        command: [/sluice, hold, lock/production, --for, 2h, --id, $(params.id)]
  - name: deploy
    runAfter: [lock]
    taskRef: {name: deploy}
  finally:
  - name: unlock
    params: [{name: id, value: run-$(context.pipelineRun.uid)}]
    taskSpec:
      params: [{name: id}]
      steps:
      - image: registry.example.com/team/sluice:0.1.0
        command: [/sluice, release, claim/$(params.id), --ignore-not-found]
---
apiVersion: tekton.dev/v1
kind: Task
metadata:
  name: deploy
  annotations: {sluice.dev/locks: "production-pods"}
spec: {}      # as usual
