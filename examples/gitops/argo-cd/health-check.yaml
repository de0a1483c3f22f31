# A patch for the ConfigMap argocd-cm. Without it, Argo CD reports every rollout as healthy.
data:
  resource.customizations.health.rollout.example.com_ClusterScopeRollout: |
    local health = {status = "Progressing", message = "Waiting for the controller"}
    if obj.status == nil or obj.status.observedGeneration ~= obj.metadata.generation then return health end
    for _, condition in ipairs(obj.status.conditions or {}) do
      if condition.type == "Ready" then health.message = condition.message end
      if condition.type == "Ready" and condition.status == "True" then health.status = "Healthy" end
      if condition.type == "Stalled" and condition.status == "True" then health.status = "Degraded" end
    end
    return health
