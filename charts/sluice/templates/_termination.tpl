{{/* CEL: the pod's termination is confirmed. Either the pod is being deleted and was never scheduled, or the kubelet
has reported a terminal phase and no container can still run. This must match
src/controller/translate/pod_termination.rs and crates/core/src/request/termination.rs. */}}
{{- define "sluice.podHasEnded" -}}
((object.spec.?nodeName.orValue('') == '' && has(object.metadata.deletionTimestamp))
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
{{- end -}}
