"""Named slots, with embedded limits and on a cluster."""

import asyncio
from typing import Any

import pytest

import sluice
from conftest import TIMEOUT, Backend


def test_each_holder_gets_a_different_name(backend: Backend, client: sluice.Client) -> None:
    backend.create({})
    with sluice.concurrency("staging", create=["amber", "birch"], timeout=TIMEOUT) as first:
        second = sluice.concurrency("staging", own_claim=True, timeout=TIMEOUT).acquire()
        assert (first.name("staging"), second.names("staging")) == ("amber", ("birch",))
        with backend.client().resume(second.detach()) as resumed:
            assert resumed.name("staging") == "birch"
    for lookup in (first.name, first.names):
        with pytest.raises(sluice.SlotsLost, match="released"):
            lookup("staging")


def test_worker_finds_its_names_by_the_first_segment(backend: Backend, client: sluice.Client) -> None:
    backend.create({})

    async def main() -> None:
        async with sluice.worker("a").concurrency("gpu", 2, create=["0..3"], timeout=TIMEOUT) as slots:
            assert slots.names("gpu") == slots.names("gpu:a") == ("0", "1")
            with pytest.raises(ValueError, match=r"2 names are held; use names\(\)"):
                slots.name("gpu")

    asyncio.run(main())


def test_missing_name_is_an_error() -> None:
    client = sluice.embedded({"gpu": ["0", "1"], "db": 1})
    with client.concurrency(["gpu", "db", "absent"], if_missing="ignore") as slots:
        assert slots.name("gpu") == "0"
        for key, message in [("db", "set spec.slotNames"), ("absent", "does not exist"), ("gpus", "one of: db, gpu")]:
            for lookup in (slots.name, slots.names):
                with pytest.raises(sluice.NoSlotName, match=message) as raised:
                    lookup(key)
                assert isinstance(raised.value, LookupError)


@pytest.mark.parametrize(
    ("spec", "slots"),
    [
        (["a", "b"], 2),
        (("a",), 1),
        (["0..7"], 8),
        ({"slotNames": ["a", "b"]}, 2),
        ({"slotNames": ["0..7"], "slots": 3}, 3),
    ],
)
def test_slots_default_to_the_number_of_names(spec: Any, slots: int) -> None:
    client = sluice.embedded({"env": spec, "gpu:*": spec})
    with client.concurrency(["env", "gpu:a"], slots, wait=False) as held:
        assert len(held.names("env")) == len(held.names("gpu")) == slots
        assert [limit and limit.slots for limit in map(client.look, ["env", "gpu:a"])] == [slots, slots]


def test_paused_name_is_skipped_and_reported() -> None:
    client = sluice.embedded({"env": {"slotNames": ["amber", "birch"], "pausedNames": {"amber": "disk full"}}})
    with client.concurrency("env") as slots:
        assert slots.name("env") == "birch"
        with pytest.raises(sluice.NotFree, match=r'amber \("disk full"\)'):
            client.concurrency("env", wait=False).acquire()
        client.define({"env": ["amber", "birch"]})
        with client.concurrency("env", wait=False) as resumed:
            assert resumed.name("env") == "amber"
    with pytest.raises(ValueError, match="cannot be removed"):
        client.define({"env": 2})


@pytest.mark.parametrize("worker", ["GPU_small", "Worker_1", "worker-1"])
def test_key_accepts_every_worker_name(worker: str) -> None:
    client = sluice.embedded({"gpu:*": ["amber"]})
    key = f"gpu:{worker}"
    with client.concurrency(key) as slots:
        assert slots.token(key) == slots.token("gpu") is not None
        assert slots.name(key) == "amber"
        limit = client.look(key)
        assert limit
        assert limit.held == 1
        with pytest.raises(sluice.NotFree):
            client.worker(worker).concurrency("gpu", wait=False).acquire()
