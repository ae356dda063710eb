"""Tests the example tour, and the request signatures that editors and `help` display."""

import inspect
import re
import runpy
import tomllib
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import sluice
from conftest import TIMEOUT, Backend, wait_for_usage
from sluice._options import Options

GUIDE = Path(__file__).parents[2] / "docs/python.md"


def test_tour_example_runs(capsys: pytest.CaptureFixture[str]) -> None:
    runpy.run_path(str(Path(__file__).parents[2] / "examples/python/tour.py"))
    lines = capsys.readouterr().out.splitlines()
    assert [line.split(" with ")[0] for line in lines[:3]] == ["epoch 0", "epoch 1", "epoch 2"]
    assert lines[3:] == ["HELLO 3 deployed for 42 elected done", "later"]


def test_type_checked_program_uses_every_public_name() -> None:
    program = Path(__file__).parent / "programs/public_api.py"
    runpy.run_path(str(program), run_name="__main__")
    assert set(re.findall(r"\bsluice\.(\w+)", program.read_text())) == set(sluice.__all__)


def run_recipe(heading: str, **names: object) -> None:
    """Runs the Python block under a heading of the guide, with these global names."""
    section = GUIDE.read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    exec(section.split("```python\n")[1].split("```")[0], names)


def test_recipe_for_skipping_a_run(backend: Backend, client: sluice.Client, capsys: pytest.CaptureFixture[str]) -> None:
    heading = "Take a lock"
    backend.create({}, ("sync",))
    previous = backend.client().lock("sync", timeout=TIMEOUT)

    def sync_orders() -> None:
        assert not previous.acquire(blocking=False)
        raise RuntimeError("the run failed")

    with previous:
        run_recipe(heading, sluice=sluice, sync_orders=sync_orders)
    assert capsys.readouterr().out == "skipped\n"
    # An idle claim is retained for a few seconds.
    wait_for_usage(client, "lock/sync", held=0, waiting=0)
    with pytest.raises(RuntimeError, match="the run failed"):
        run_recipe(heading, sluice=sluice, sync_orders=sync_orders)
    assert capsys.readouterr().out == ""
    with previous:
        pass


def test_guide_prints_what_its_comments_state(
    backend: Backend, client: sluice.Client, capsys: pytest.CaptureFixture[str]
) -> None:
    page = GUIDE.read_text()
    limits = {key: int(slots) for key, slots in re.findall(r"^sluice create (\w+) --slots (\d+)", page, re.M)}
    backend.create(limits, tuple(re.findall(r"sluice create lock/(\w+)", page)))
    # The last section has excerpts for frameworks, which `tests/engines` and `programs/tasks.py` cover.
    examples, _ = page.split("\n## Shut down cleanly\n")
    program = "\n".join(re.findall(r"```python\n(.*?)```", examples, re.S))
    exec(program, {"sync_orders": lambda: None})
    expected = re.findall(r"print\(.*  # (.*)", program)
    assert expected
    assert capsys.readouterr().out.splitlines() == expected


def test_recipe_for_a_lock_per_partition(backend: Backend, client: sluice.Client) -> None:
    backend.create({})
    other = backend.client()
    loaded = []

    def load_partition(message: str) -> None:
        assert not other.lock("orders/2026-03-01", create=True).acquire(blocking=False)
        with other.lock("orders/2026-03-02", create=True, timeout=TIMEOUT):
            loaded.append(message)

    run_recipe("Lock a partition by name", sluice=sluice, print=load_partition)
    assert loaded == ["loading"]


@pytest.mark.parametrize("function", [sluice.concurrency, sluice.Client.concurrency])
def test_signature_lists_all_options(function: Callable[..., Any]) -> None:
    parameters = inspect.signature(function).parameters
    assert parameters.keys() - {"self", "names", "occupy"} == Options.__annotations__.keys()
    # The displayed defaults must be the real defaults.
    options: Any = {name: it.default for name, it in parameters.items() if it.kind is it.KEYWORD_ONLY}
    with sluice.embedded({"gpu": 1}), sluice.concurrency("gpu", **options) as slots:
        assert slots.grants[0].slots == 1
    assert all(name in str(sluice.concurrency.__doc__) for name in parameters if name != "self")


def test_unknown_keyword_suggests_a_fix() -> None:
    with pytest.raises(TypeError, match=r"argument 'timeout_seconds'. Did you mean 'timeout'\?"):
        sluice.concurrency("gpu", timeout_seconds=3)  # type: ignore[call-arg]


def test_zero_timeout_does_not_wait() -> None:
    message = r"^gpu=1 is not free: limit embedded/gpu is full; 1 of 1 slots are held"
    late = pytest.raises(sluice.AcquireTimeout, match=message)
    with sluice.embedded({"gpu": 1}), sluice.concurrency("gpu"), late:
        sluice.concurrency("gpu", timeout=0).acquire()


def test_version_matches_the_package() -> None:
    manifest = tomllib.loads((Path(__file__).parents[2] / "Cargo.toml").read_text())
    assert sluice.__version__ == manifest["workspace"]["package"]["version"]
