"""Validates the documented Sluice objects as editors and linters do: with plain JSON Schema, and without defaults."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import jsonschema
import yaml

ROOT = Path(__file__).parents[2]
OUR_API = re.compile(r"^apiVersion: sluice\.dev/", re.MULTILINE)
# Code fences, the ends of a here-document, and YAML's separator.
BOUNDARY = re.compile(r"^(?:```.*|.*<<.*|EOF|END|---)$", re.MULTILINE)


def objects_in(path: Path) -> Iterator[Any]:
    text = re.sub(r"(?m)^//! ?", "", path.read_text())
    return (yaml.safe_load(part) for part in BOUNDARY.split(text) if OUR_API.search(part))


def test_documented_objects_match_their_schemas() -> None:
    crds = [yaml.safe_load(path.read_text())["spec"] for path in ROOT.glob("crds/*.yaml")]
    schemas = {crd["names"]["kind"]: crd["versions"][0]["schema"]["openAPIV3Schema"] for crd in crds}
    patterns = ["README.md", "docs/**/*.md", "examples/**/*.yaml", "examples/**/*.rs"]
    objects = [(path, found) for pattern in patterns for path in ROOT.glob(pattern) for found in objects_in(path)]

    assert {found["kind"] for _, found in objects} == schemas.keys()
    errors = [
        f"{path}: {error.json_path}: {error.message}"
        for path, found in objects
        for error in jsonschema.Draft4Validator(schemas[found["kind"]]).iter_errors(found)
    ]
    assert errors == []
