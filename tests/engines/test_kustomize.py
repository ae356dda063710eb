"""Builds the manual's recipe with Kustomize."""

import json

from manual import snippet
from tools import Tool

RESOURCES = """
{apiVersion: sluice.dev/v1alpha1, kind: ConcurrencyLimit, metadata: {name: db}}
---
{apiVersion: sluice.dev/v1alpha1, kind: Lock, metadata: {name: schema}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: load}
spec:
  template:
    metadata:
      annotations:
        sluice.dev/slots: db
        sluice.dev/locks: schema
"""


def test_name_prefix_also_renames_the_requests(tmp_path):
    kustomization = {"namePrefix": "prod-", "resources": ["resources.yaml"], "configurations": ["sluice.yaml"]}
    (tmp_path / "kustomization.yaml").write_text(json.dumps(kustomization))
    (tmp_path / "resources.yaml").write_text(RESOURCES)
    (tmp_path / "sluice.yaml").write_text(snippet("Kustomize", "yaml"))

    with Tool("gitops", tmp_path) as tool:
        built = tool.run("kustomize", "build")
    for line in ["name: prod-db", "name: prod-schema", "sluice.dev/slots: prod-db", "sluice.dev/locks: prod-schema"]:
        assert line in built
