# Installs Sluice with Flux 2.7.5 or later. Replace COMMIT. To upgrade, change `commit` first, and then `tag`.
#
# - Keep `releaseName`, or the roles and the ServiceAccount get other names than in the manual.
# - Suspend the HelmRelease before you switch Sluice off or scale it to zero, or Flux reverts that within about a minute.
# - Deleting the HelmRelease uninstalls Sluice, unless it is suspended. Flux reports `UninstallFailed` and retries until no pod
#   is waiting.
# - Do not use `install.remediation`. If the controller's pods cannot start, the uninstall Job cannot either, so the release
#   stays `uninstalling`. To recover, set `uninstall.disableHooks: true`, delete the HelmRelease, and create this one.
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata: {name: sluice, namespace: flux-system}
spec:
  interval: 1h
  url: https://git.example.com/team/sluice.git
  ref: {commit: COMMIT}
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: sluice, namespace: flux-system}
spec:
  interval: 1m
  releaseName: sluice
  targetNamespace: sluice-system
  storageNamespace: sluice-system
  chart:
    spec:
      chart: charts/sluice
      sourceRef: {kind: GitRepository, name: sluice}
      reconcileStrategy: Revision
  install:
    createNamespace: true
    strategy: {name: RetryOnFailure}
  upgrade:
    strategy: {name: RetryOnFailure}
  driftDetection: {mode: enabled}
  values:
    image: {registry: registry.example.com/team, tag: 0.1.0}
