"""Tests usage reported after the fact, embedded per-minute limits, and the examples in `docs/rate-limits.md`."""

import asyncio
import json
import re
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

import sluice
from conftest import TIMEOUT, Backend, Cluster
from test_forks import run_in_child

PAGE = Path(__file__).parents[2] / "docs/rate-limits.md"
NEVER = {"slots": 1, "perSeconds": 3600}
"""A rate so slow that at most one slot refills during a test."""


def test_next_request_settles_reported_usage(backend: Backend, client: sluice.Client) -> None:
    backend.create({"llm": {"slots": 10, "decay": NEVER}, "calls": {"slots": 10, "decay": NEVER}})
    # This also works before the client has connected.
    sluice.spent("llm", 1)
    sluice.rate_limit("llm", 2)

    async def main() -> None:
        client.spent({"llm": 100, "calls": 1})
        with pytest.raises(sluice.AcquireTimeout, match="llm=100 "):
            await sluice.arate_limit({"llm": 1, "calls": 1}, timeout=0.3)
        sluice.spent(["llm"], -96)
        waiting = asyncio.create_task(sluice.arate_limit("llm", 4))
        # Until the debt is paid, the status may still count the call that timed out.
        async with asyncio.timeout(TIMEOUT):
            limit = None
            while not limit or (limit.coming_back, limit.waiting) != (7, 1):
                await asyncio.sleep(0.03)
                limit = await client.alook("llm")
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting

    asyncio.run(main())
    # Neither call took its own slots, so three are used and four went to the debt.
    sluice.rate_limit("llm", 3, timeout=TIMEOUT)
    with pytest.raises(sluice.NotFree):
        sluice.rate_limit("llm", wait=False)


def test_forked_child_inherits_no_debt(backend: Backend, client: sluice.Client) -> None:
    if not isinstance(backend, Cluster):
        pytest.skip("embedded limits cannot be shared between processes")
    backend.create({"llm": {"slots": 10, "decay": NEVER}})
    sluice.rate_limit("llm")
    sluice.spent("llm", 8)

    def child() -> None:
        sluice.rate_limit("llm", timeout=TIMEOUT)
        client.close()

    run_in_child(child)
    # The parent still owes the slots.
    sluice.spent("llm", 1)
    with pytest.raises(sluice.AcquireTimeout, match="llm=9 "):
        sluice.rate_limit("llm", timeout=0.5)
    sluice.spent("llm", -2)
    sluice.rate_limit("llm", timeout=TIMEOUT)


def test_rate_limit_creates_its_limit(backend: Backend, client: sluice.Client) -> None:
    backend.create({})
    for _ in range(2):
        sluice.rate_limit("api", create="20/d", timeout=TIMEOUT)
    with pytest.raises(sluice.NotFree):
        sluice.rate_limit("api", wait=False)
    with pytest.raises(sluice.Denied, match=r"Rate\(20, per=86400\)"):
        sluice.rate_limit("api", 3, create="20/d", timeout=TIMEOUT)
    sluice.rate_limit("bulk", 20, create=sluice.Rate(20, per=86400), timeout=TIMEOUT)


def test_request_above_an_embedded_burst_names_the_rate() -> None:
    with sluice.embedded({"api": "100/h", "host:*": "100/h", "gpu": 1}) as client:
        for call in client.rate_limit, lambda key, slots: asyncio.run(client.arate_limit(key, slots)):
            for key in "api", "host:a":
                with pytest.raises(sluice.Denied, match=r"Rate\(100, per=3600\)"):
                    call(key, 11)
        with pytest.raises(sluice.Denied) as raised:
            sluice.concurrency({"api": 1, "gpu": 2}).acquire()
        assert "Rate(" not in str(raised.value)


def test_limit_that_admits_more_than_create_is_logged_once(
    backend: Backend, client: sluice.Client, caplog: pytest.LogCaptureFixture
) -> None:
    stricter = {"slots": 5, "decay": {"slots": 90, "perSeconds": 60}}
    backend.create({"faster": "10/s", "equal": "100/min", "stricter": stricter})

    async def main() -> None:
        for key in "equal", "stricter", "faster":
            await asyncio.gather(*(sluice.arate_limit(key, create="100/min", timeout=TIMEOUT) for _ in range(3)))

    asyncio.run(main())
    deadline = time.monotonic() + TIMEOUT
    while not caplog.messages:
        assert time.monotonic() < deadline, "nothing was logged"
        time.sleep(0.03)
    client.close()
    [message] = caplog.messages
    assert "limit faster already exists with 10 slots and a refill of 10/1s, so it admits more" in message


def test_spent_rejects_invalid_arguments() -> None:
    with sluice.embedded({"llm": "5/min"}) as client:
        with pytest.raises(TypeError, match="requires a number"):
            sluice.spent("llm")  # type: ignore[call-overload]
        with pytest.raises(TypeError, match="not both"):
            sluice.spent({"llm": 1}, 2)
        with pytest.raises(TypeError):
            sluice.spent("llm", 1.5)  # type: ignore[call-overload]
        with pytest.raises(sluice.Denied, match="DB_writes"):
            client.spent("DB_writes", 1)
        for excess in (10**30, -(10**30)):
            with pytest.warns(RuntimeWarning, match="at most 1,000,000 slots of llm"):
                sluice.spent("llm", excess)
        sluice.rate_limit("llm")
    client.close()
    client.spent("llm", 1)


@pytest.mark.parametrize("text", ["500/min", "500/60s", "500 / 1min"])
def test_per_minute_limit_is_never_exceeded(text: str) -> None:
    with sluice.embedded({"llm": text, "customer:*": text}) as client:
        one, other = client.worker("one"), client.worker("other")
        takes = (("llm", sluice.rate_limit), ("customer", one.rate_limit), ("customer", other.rate_limit))
        for name, take in takes:
            # An unused limit allows the full amount in one burst, and then nothing.
            take(name, 500, timeout=TIMEOUT)
            with pytest.raises(sluice.NotFree):
                take(name, wait=False)
        with pytest.raises(sluice.Denied):
            sluice.rate_limit("llm", 501)


def test_earlier_take_blocks_a_full_minute_request() -> None:
    with sluice.embedded({"llm": "5/min", "one": "1/min", "other": sluice.Rate(5, per=60)}) as client:
        sluice.rate_limit({"llm": 1, "one": 1})
        for name, slots in (("llm", 1), ("one", 1), ("llm", 5)):
            with pytest.raises(sluice.NotFree):
                sluice.rate_limit(name, slots, wait=False)
        with pytest.raises(sluice.AcquireTimeout, match="one-minute window"):
            sluice.rate_limit("llm", 5, timeout=0.2)
        # A rate that is not given as a string keeps its original semantics.
        for _ in range(5):
            sluice.rate_limit("other", wait=False)
        # So does a limit that is redefined.
        client.define({"llm": sluice.Rate(5, per=60)})
        with pytest.raises(sluice.Denied):
            sluice.rate_limit("llm", 6)


class Provider(BaseHTTPRequestHandler):
    """A mock API that rejects each first request, then responds in the formats of two providers."""

    protocol_version = "HTTP/1.1"
    retry_after = 0.001
    rejected_at: dict[str, float]

    def log_message(self, format: str, *args: Any) -> None:
        """Suppresses request logging."""

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["content-length"])))
        if self.path not in self.rejected_at:
            self.rejected_at[self.path] = time.monotonic()
            return self.respond(429, "application/json", json.dumps({"error": {"message": "later"}}))
        if self.path.endswith("/messages"):
            usage: dict[str, Any] = {"input_tokens": 800, "cache_creation_input_tokens": 4000, "output_tokens": 300}
            message = {"id": "1", "type": "message", "role": "assistant", "model": "any", "content": [], "usage": usage}
            return self.respond(200, "application/json", json.dumps(message))
        usage = {"prompt_tokens": 1800, "completion_tokens": 43, "total_tokens": 1843}
        chat = {"id": "1", "created": 0, "model": "any", "choices": []}
        if not request.get("stream"):
            return self.respond(
                200, "application/json", json.dumps({**chat, "object": "chat.completion", "usage": usage})
            )
        pieces = [{**chat, "object": "chat.completion.chunk", "usage": used} for used in (None, usage)]
        lines = [*map(json.dumps, pieces), "[DONE]"]
        return self.respond(200, "text/event-stream", "".join(f"data: {line}\n\n" for line in lines))

    def respond(self, status: int, kind: str, text: str) -> None:
        self.send_response(status)
        self.send_header("retry-after", str(self.retry_after))
        self.send_header("content-type", kind)
        self.send_header("content-length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())


@pytest.fixture
def provider(monkeypatch: pytest.MonkeyPatch) -> Iterator[type[Provider]]:
    """A local mock provider, which the official clients use by default."""

    class Fresh(Provider):
        pass

    Fresh.rejected_at = {}
    server = ThreadingHTTPServer(("127.0.0.1", 0), Fresh)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    here = f"http://127.0.0.1:{server.server_port}"
    for name, address in (("OPENAI", f"{here}/v1"), ("ANTHROPIC", here)):
        monkeypatch.setenv(f"{name}_BASE_URL", address)
        monkeypatch.setenv(f"{name}_API_KEY", "none")
    yield Fresh
    server.shutdown()
    server.server_close()


def run_example(marker: str) -> dict[str, Any]:
    """Runs the example of the page that contains `marker`, and returns its globals."""
    [text] = [it for it in re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL) if marker in it]
    names: dict[str, Any] = {"MODEL": "any"}
    with sluice.client():  # restores the default client
        exec(text, names)
    return names


def example_with_back_off(library: str) -> dict[str, Any]:
    """Returns the globals of a library's example, with its client from the section on back-offs."""
    marker, name = {"openai": ("MAX_TOKENS", "gpt"), "anthropic": ("GUESS", "claude")}[library]
    example = run_example(marker)
    example["model"] = run_example("def back_off")[name]
    return example


def ask(example: dict[str, Any], prompt: str) -> None:
    """Makes one call with an example's `ask`, and closes its client."""
    messages = [{"role": "user", "content": prompt}]

    async def main() -> None:
        async with example["model"]:
            await example["ask"](messages)

    if "openai" in example:
        return asyncio.run(main())
    with example["model"]:
        example["ask"](messages)


def test_documented_limits_match_with_and_without_a_cluster() -> None:
    created = {}
    for key, slots, text in re.findall(r"sluice create (llm-\S+) --slots (\d+) --decay (\S+)", PAGE.read_text()):
        rate = sluice.Rate.parse(text)
        created[key] = {"slots": int(slots), "decay": {"slots": rate.slots, "perSeconds": rate.per}}
    assert created == run_example("def limits")["limits"](500, 30_000)
    assert set(created) == set(re.findall(r"llm-[a-z]+", PAGE.read_text()))


def is_backing_off(client: sluice.Client) -> bool:
    try:
        client.rate_limit("llm-calls", wait=False)
    except sluice.NotFree as error:
        return "back-off" in str(error)
    return False


@pytest.mark.parametrize("tokens", [30_000, 1_000_000])
@pytest.mark.parametrize("library", ["openai", "anthropic"])
def test_all_workers_wait_for_retry_after(
    backend: Backend, client: sluice.Client, provider: type[Provider], library: str, tokens: int
) -> None:
    provider.retry_after = 3
    backend.create(run_example("def limits")["limits"](500, tokens))
    other = backend.client()
    with pytest.raises(sluice.Denied, match="ExceedsLimit"):
        other.rate_limit("llm-tokens", tokens // 20 + 1)
    with ThreadPoolExecutor() as threads:
        call = threads.submit(ask, example_with_back_off(library), "Why?")
        deadline = time.monotonic() + TIMEOUT
        while not (provider.rejected_at and is_backing_off(other)):
            assert time.monotonic() < deadline, "the back-off never started"
            assert not call.done(), call.exception()
            time.sleep(0.03)
        other.rate_limit("llm-calls", timeout=TIMEOUT)
        assert time.monotonic() >= min(provider.rejected_at.values()) + provider.retry_after
        call.result(TIMEOUT)


def test_back_offs_stop_queued_calls_and_overlap(backend: Backend, client: sluice.Client) -> None:
    # Each call needs a claim, and a faster rate would overload the API server of a busy machine.
    backend.create({"calls": {"slots": 4, "decay": {"slots": 3}}})
    busy, granted, done = backend.client(), list[float](), threading.Event()

    def work() -> None:
        while not done.is_set():
            busy.rate_limit("calls", timeout=TIMEOUT)
            granted.append(time.monotonic())

    def wait_for_grants(after: float) -> None:
        while sum(at > after for at in granted) < 10:
            assert time.monotonic() < after + TIMEOUT, "no more calls are granted"
            time.sleep(0.03)

    with ThreadPoolExecutor(8) as threads:
        # The queue is longer than 2 s, so a back-off at its end would stop nothing.
        workers = [threads.submit(work) for _ in range(8)]
        try:
            wait_for_grants(time.monotonic())
            for _ in range(5):
                sluice.back_off("calls", "3s")
            wait_for_grants(time.monotonic() + 3)
        finally:
            done.set()
        for worker in workers:
            worker.result()
    assert 1.5 < max(later - earlier for earlier, later in pairwise(sorted(granted))) < 9


def test_back_off_of_a_worker_suspends_no_other() -> None:
    with sluice.embedded({"customer:*": "100/s"}) as client:
        client.worker("one").back_off("customer", "1h")
        with pytest.raises(sluice.NotFree, match="back-off"):
            client.worker("one").rate_limit("customer", wait=False)
        client.worker("other").rate_limit("customer", wait=False)


def test_examples_charge_the_reported_usage(provider: type[Provider]) -> None:
    kinds = ("llm-tokens", "llm-input", "llm-output")
    limits = {"llm-calls": "1000/s", **{kind: {"slots": 100_000, "decay": NEVER} for kind in kinds}}
    with sluice.embedded(limits) as client:  # type: ignore[arg-type]
        # The first call of each library is rejected once.
        for library in ("openai", "openai", "anthropic"):
            ask(example_with_back_off(library), "Why?")
        sluice.rate_limit(kinds)
        used = {kind: limit.coming_back for kind in kinds if (limit := client.look(kind))}
    # Each sum has the usage, the estimate for the retry, and one for the settling request.
    assert used == {"llm-tokens": 2 * 1843 + 1000 + 1, "llm-input": 4800 + 500 + 1, "llm-output": 300 + 200 + 1}


def test_last_chunk_of_a_stream_has_the_usage(provider: type[Provider]) -> None:
    async def usage() -> list[int | None]:
        async with run_example("MAX_TOKENS")["model"] as model:
            options = {"stream": True, "stream_options": {"include_usage": True}}
            stream = await model.chat.completions.create(model="any", messages=[], **options)
            return [chunk.usage and chunk.usage.total_tokens async for chunk in stream]

    with sluice.embedded(run_example("def limits")["limits"](500, 1_000_000)):
        assert asyncio.run(usage()) == [None, 1843]
