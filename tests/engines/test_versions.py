"""Checks that the manual names the versions that these tests install."""

from pathlib import Path

import pytest
from manual import REPOSITORY

PAGE = (REPOSITORY / "docs/production.md").read_text()


@pytest.mark.parametrize("tool", ["airflow", "dagster", "prefect", "servers"])
def test_the_manual_names_the_pinned_versions(tool):
    requirements = Path(__file__).parent / "requirements"
    for pin in (requirements / f"{tool}.in").read_text().split():
        assert pin in (requirements / f"{tool}.txt").read_text().split()
        assert pin.replace("==", " ") in " ".join(PAGE.split())


@pytest.mark.parametrize(("package", "tool"), [("argocd-cli", "Argo CD"), ("kustomize", "Kustomize")])
def test_the_manual_names_the_pinned_programs(package, tool):
    pins = dict(pin.split("=") for pin in (Path(__file__).parent / "requirements/gitops.txt").read_text().split())
    assert f"{tool} {pins[package]}" in PAGE
