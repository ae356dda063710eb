# A claim for two slots of matlab and a shared lock. The sluice command and the SDK normally create claims for you; see
# docs/scripts.md. Nothing renews this claim, so it is revoked one minute after it is granted. To release it earlier:
#   kubectl patch sclaim by-hand --type=merge -p '{"spec": {"release": true}}'
apiVersion: sluice.dev/v1alpha1
kind: SlotClaim
metadata:
  name: by-hand
spec:
  holder: manual example
  slots:
  - limit: matlab
    slots: 2
  locks:
  - lock: production
    mode: Shared
  timeoutSeconds: 600
  leaseDurationSeconds: 60
