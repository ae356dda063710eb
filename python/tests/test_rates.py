"""Tests usage reported after the fact, embedded per-minute limits, and the examples in `docs/rates.md`."""

from __future__ import annotations

import asyncio
import json
import re
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

import sluice
from conftest import SOON, Cluster, Stage, until
from test_forks import in_a_child

PAGE = Path(__file__).parents[2] / "docs/rates.md"
NEVER = {"slots": 1, "perSeconds": 3600}
"""A rate so slow that at most one slot refills during a test."""


def test_the_next_request_settles_what_was_spent(stage: Stage, client: sluice.Client) -> None:
    stage.create({"llm": {"slots": 10, "decay": NEVER}, "calls": {"slots": 10, "decay": NEVER}})
    # This also works before the client has connected.
    sluice.spent("llm", 1)
    sluice.rate_limit("llm", 2)

    async def main() -> None:
        client.spent({"llm": 100, "calls": 1})
        with pytest.raises(sluice.AcquireTimeout, match="llm=10 "):
            await sluice.arate_limit({"llm": 1, "calls": 1}, timeout=0.3)
        sluice.spent(["llm"], -96)
        waiting = asyncio.create_task(sluice.arate_limit("llm", 4))
        await asyncio.to_thread(until, client, "llm", 0, 1)
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting

    asyncio.run(main())
    # Neither call consumed anything, so three slots are used and four are owed.
    sluice.rate_limit("llm", 3, timeout=SOON)
    with pytest.raises(sluice.NotFree):
        sluice.rate_limit("llm", wait=False)


def test_a_child_owes_nothing(stage: Stage, client: sluice.Client) -> None:
    if not isinstance(stage, Cluster):
        pytest.skip("embedded limits are one process's")
    stage.create({"llm": {"slots": 10, "decay": NEVER}})
    sluice.rate_limit("llm")
    sluice.spent("llm", 8)

    def child() -> None:
        sluice.rate_limit("llm", timeout=SOON)
        client.close()

    in_a_child(child)
    # The parent still owes the slots.
    with pytest.raises(sluice.AcquireTimeout, match="llm=9 "):
        sluice.rate_limit("llm", timeout=0.5)
    sluice.spent("llm", -1)
    sluice.rate_limit("llm", timeout=SOON)


def test_what_cannot_have_been_spent() -> None:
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
def test_a_minute_never_has_more(text: str) -> None:
    with sluice.embedded({"llm": text, "customer:*": text}) as client:
        one, other = client.worker("one"), client.worker("other")
        takes = (("llm", sluice.rate_limit), ("customer", one.rate_limit), ("customer", other.rate_limit))
        for name, take in takes:
            # An unused limit allows the full amount in one burst, and then nothing.
            take(name, 500, timeout=SOON)
            with pytest.raises(sluice.NotFree):
                take(name, wait=False)
        with pytest.raises(sluice.Denied):
            sluice.rate_limit("llm", 501)


def test_a_minute_has_no_room_for_all_after_one() -> None:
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
    refused: set[str]

    def log_message(self, format: str, *args: Any) -> None:
        """Suppresses request logging."""

    def do_POST(self) -> None:
        asked = json.loads(self.rfile.read(int(self.headers["content-length"])))
        if self.path not in self.refused:
            self.refused.add(self.path)
            return self.answer(429, "application/json", json.dumps({"error": {"message": "later"}}))
        if self.path.endswith("/messages"):
            usage: dict[str, Any] = {"input_tokens": 800, "output_tokens": 100}
            message = {"id": "1", "type": "message", "role": "assistant", "model": "any", "content": [], "usage": usage}
            return self.answer(200, "application/json", json.dumps(message))
        usage = {"prompt_tokens": 1800, "completion_tokens": 43, "total_tokens": 1843}
        chat = {"id": "1", "created": 0, "model": "any", "choices": []}
        if not asked.get("stream"):
            return self.answer(
                200, "application/json", json.dumps({**chat, "object": "chat.completion", "usage": usage})
            )
        pieces = [{**chat, "object": "chat.completion.chunk", "usage": used} for used in (None, usage)]
        lines = [*map(json.dumps, pieces), "[DONE]"]
        return self.answer(200, "text/event-stream", "".join(f"data: {line}\n\n" for line in lines))

    def answer(self, status: int, kind: str, text: str) -> None:
        self.send_response(status)
        self.send_header("retry-after-ms", "1")
        self.send_header("content-type", kind)
        self.send_header("content-length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())


@pytest.fixture
def programs(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[dict[str, Any]]]:
    """The globals defined by each documentation example, run against a local mock provider."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), type("Fresh", (Provider,), {"refused": set()}))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    here = f"http://127.0.0.1:{server.server_port}"
    for provider, address in (("OPENAI", f"{here}/v1"), ("ANTHROPIC", here)):
        monkeypatch.setenv(f"{provider}_BASE_URL", address)
        monkeypatch.setenv(f"{provider}_API_KEY", "none")
    names = []
    for program in re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL):
        if "def ask" in program:
            names.append({"MODEL": "any"})
            exec(program, names[-1])
    yield names
    server.shutdown()
    server.server_close()


def test_the_programs_of_the_page(programs: list[dict[str, Any]]) -> None:
    for_openai, for_anthropic = programs
    messages = [{"role": "user", "content": "Why?"}]
    kinds = ("llm-calls", "llm-tokens", "llm-input", "llm-output")

    async def main() -> None:
        await for_openai["ask"](messages)
        await sluice.arate_limit("llm-tokens")
        model = for_openai["model"].chat.completions
        stream = await model.create(model="any", messages=messages, stream=True, stream_options={"include_usage": True})
        used = [piece.usage and piece.usage.total_tokens for piece in [piece async for piece in stream]]
        assert used == [None, 1843]
        await for_openai["model"].close()

    with sluice.embedded({kind: {"slots": 100_000, "decay": NEVER} for kind in kinds}) as client:
        asyncio.run(main())
        for_anthropic["ask"](messages)
        for_anthropic["model"].close()
        sluice.rate_limit({"llm-input": 1, "llm-output": 101})
        back = {kind: limit.coming_back for kind in kinds if (limit := client.look(kind))}
    # The estimate plus the remaining usage, the penalty for a rejection, and one for the settling request.
    assert back == {"llm-calls": 1, "llm-tokens": 1843 + 5000 + 1, "llm-input": 801, "llm-output": 201}
