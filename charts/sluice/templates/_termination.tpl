{{/* CEL: the end of this pod is confirmed, as src/controller/translate/pod_end.rs and crates/core/src/request/end.rs judge it. It is
being deleted and never had a node, or the kubelet has reported its end and everything in it is over. */}}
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
