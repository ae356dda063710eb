# Lets Argo CD report the health of limits and locks. Add these keys to the data of the ConfigMap `argocd-cm`.
resource.customizations.health.sluice.dev_ConcurrencyLimit: &health |
  local hs = {status = "Progressing", message = "waiting for the controller"}
  if obj.status ~= nil and obj.status.conditions ~= nil then
    for _, c in ipairs(obj.status.conditions) do
      if c.type == "Ready" and c.observedGeneration == obj.metadata.generation then
        hs.message = c.message
        if c.status == "True" then hs.status = "Healthy"
        elseif c.reason == "Recounting" or c.reason == "Deleting" then hs.status = "Progressing"
        else hs.status = "Degraded" end
      end
    end
  end
  return hs
resource.customizations.health.sluice.dev_Lock: *health
