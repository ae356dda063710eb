# The cluster of .ci/e2e where Docker is available. The script replaces the placeholder with a directory of the host.
apiVersion: kind.x-k8s.io/v1alpha4
kind: Cluster
kubeadmConfigPatches:
- |
  kind: KubeletConfiguration
  volumeStatsAggPeriod: 5s
nodes:
- role: control-plane
- role: worker
  extraMounts: [{hostPath: SHARED, containerPath: SHARED}]
- role: worker
  extraMounts: [{hostPath: SHARED, containerPath: SHARED}]
