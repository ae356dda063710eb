# Which Jobs ask for their slots as a whole. One table drives the controller (src/controller/translate/job.rs), the webhook and
# the admission policies of the chart, so that they cannot drift apart.
#
#   name      of the case, and of the Job
#   metadata  of the Job, merged into its own
#   template  metadata of its pod template
#   whole     it is suspended, labelled and given podReplacementPolicy: Failed when it is created, and the controller grants it slots

- {name: slots, metadata: {annotations: {sluice.dev/slots: gpu=8}}, whole: true}
- {name: locks, metadata: {annotations: {sluice.dev/locks: deploy}}, whole: true}
- {name: rate-limits, metadata: {annotations: {sluice.dev/rate-limits: api=3}}, whole: true}
- {name: with-labels, metadata: {annotations: {sluice.dev/slots: gpu}, labels: {app: x}}, whole: true}
- {name: template-has-others, metadata: {annotations: {sluice.dev/slots: gpu}},
   template: {annotations: {example.com/note: x}}, whole: true}
- name: of-a-cron-job
  metadata:
    annotations: {sluice.dev/slots: gpu}
    ownerReferences: [{apiVersion: batch/v1, kind: CronJob, name: nightly, uid: u, controller: true}]
  whole: true
- name: owned-and-not-controlled
  metadata:
    annotations: {sluice.dev/slots: gpu}
    ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: c, uid: u}]
  whole: true

- {name: asks-nothing, metadata: {annotations: {example.com/note: x}}, whole: false}
- {name: timeout-alone, metadata: {annotations: {sluice.dev/timeout: 1m}}, whole: false}
- {name: template-asks, metadata: {annotations: {sluice.dev/slots: gpu=8}},
   template: {annotations: {sluice.dev/slots: gpu}}, whole: false}
- {name: template-asks-for-another, metadata: {annotations: {sluice.dev/slots: gpu}},
   template: {annotations: {sluice.dev/locks: deploy}}, whole: false}
- {name: template-alone, metadata: {}, template: {annotations: {sluice.dev/slots: gpu}}, whole: false}
- {name: kueue, metadata: {annotations: {sluice.dev/slots: gpu}, labels: {kueue.x-k8s.io/queue-name: team}}, whole: false}
- name: of-a-job-set
  metadata:
    annotations: {sluice.dev/slots: gpu}
    ownerReferences: [{apiVersion: jobset.x-k8s.io/v1alpha2, kind: JobSet, name: s, uid: u, controller: true}]
  whole: false
- name: of-a-foreign-cron-job
  metadata:
    annotations: {sluice.dev/slots: gpu}
    ownerReferences: [{apiVersion: example.com/v1, kind: CronJob, name: s, uid: u, controller: true}]
  whole: false
