"""A Dagster Pipes client whose pods can wait for Sluice's slots for any length of time.

`PipesK8sClient` has a fixed 5-hour start timeout, and hangs for 24 hours after `sluice.dev/on-timeout` fails a pod.
This subclass waits for the slots first, and copies the pod's events to the run's log. It needs permission to list
events.
"""

import time
from typing import Any

from dagster import AssetExecutionContext, Failure, MaterializeResult, asset
from dagster_k8s import PipesK8sClient


class QueuedPipesK8sClient(PipesK8sClient):
    def consume_pod_logs(self, context: Any, client: Any, namespace: str, pod_name: str, **options: Any) -> Any:
        api, logged = client.core_api, set()
        while (pod := api.read_namespaced_pod(pod_name, namespace)).spec.scheduling_gates:
            if pod.status.phase == "Failed":
                raise Failure(pod.status.message)
            events = api.list_namespaced_event(namespace, field_selector=f"involvedObject.name={pod_name}")
            for message in {event.message for event in events.items} - logged:
                context.log.info(message)
                logged.add(message)
            time.sleep(self.poll_interval)
        return super().consume_pod_logs(context, client, namespace, pod_name, **options)


@asset
def train(context: AssetExecutionContext) -> MaterializeResult:
    annotations = {"sluice.dev/slots": "matlab", "sluice.dev/timeout": "24h", "sluice.dev/on-timeout": "Fail"}
    pod = {"annotations": annotations}
    run = QueuedPipesK8sClient().run(context=context, image="example.com/train", base_pod_meta=pod)
    return run.get_materialize_result()
