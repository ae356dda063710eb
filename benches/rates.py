"""Clients that share an LLM account: how often the provider rejects calls, and how long all calls take.

    pip install ./python openai
    python benches/rates.py TRACE --speed 2    # with limits on the ambient cluster

TRACE is a folder with Azure's public trace of 2023: `*.csv` with `TIMESTAMP,ContextTokens,GeneratedTokens`. The account
has 1,000,000 tokens in any minute. Its provider is a server on 127.0.0.1 that this script starts, and 20 processes send
the calls of the trace as fast as allowed, with the official client. With `--speed 2`, a minute lasts 30 seconds, and
responses take half as long.

`--example spent` reports the usage after each call. `--example upfront` acquires the prompt and `max_tokens` up front.

The output shows rejections per 1,000 calls and, in parentheses, the time relative to a fully utilized account.
"""

import argparse
import asyncio
import csv
import json
import multiprocessing
import os
import time
import uuid
from collections import deque
from collections.abc import Iterable
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, NamedTuple

import openai

import sluice

CLIENTS = 20
TASKS = 4
"""Concurrent calls per client."""
ACCOUNT = 1_000_000
"""Tokens in any minute."""
CALLS = 10_000
"""Calls in any minute: more than the trace needs, so that tokens are the bottleneck."""
MAX_TOKENS = 1_000
"""The maximum completion length, which a cautious provider charges in full."""
GUESS = 700
PENALTY = 3 * MAX_TOKENS
FIRST_TOKEN, NEXT_TOKEN = 0.3, 0.01
"""Seconds until the first token, and per completion token."""


class Call(NamedTuple):
    prompt: int
    completion: int


class Situation(NamedTuple):
    name: str
    others: float = 0.0
    """The fraction of the account that other clients use."""
    keeps_max: bool = False
    """A call counts as its prompt and `max_tokens`, regardless of the completion's length."""


SITUATIONS = (
    Situation("alone"),
    Situation("others use a fifth", others=0.2),
    Situation("provider keeps max_tokens", keeps_max=True),
)


class Provider:
    """An account, and the server that enforces its quota."""

    def __init__(self, situation: Situation, minute: float) -> None:
        self.situation, self.minute = situation, minute
        self.used: deque[tuple[float, int]] = deque()
        self.sum = self.rejected = self.completed = 0
        self.begun = self.ended = 0.0

    def count(self, tokens: int) -> None:
        self.used.append((time.monotonic(), tokens))
        self.sum += tokens

    def wait(self, tokens: int) -> float:
        """Returns the time until the one-minute window has capacity for `tokens`."""
        now = time.monotonic()
        while self.used and self.used[0][0] <= now - self.minute:
            self.sum -= self.used.popleft()[1]
        surplus = self.sum + tokens - ACCOUNT
        for at, counted in self.used:
            if surplus <= 0:
                break
            surplus -= counted
            if surplus <= 0:
                return at + self.minute - now
        return 0.0

    async def others(self) -> None:
        """Simulates other clients, which use their share at a steady rate."""
        each = self.minute / 100
        while self.situation.others:
            self.count(int(ACCOUNT * self.situation.others / 100))
            await asyncio.sleep(each)

    async def complete(self, body: bytes) -> tuple[str, dict[str, object]]:
        request = json.loads(body)
        prompt, completion = map(int, request["messages"][0]["content"].split())
        self.begun = self.begun or time.monotonic()
        counted = prompt + (request["max_tokens"] if self.situation.keeps_max else 0)
        if wait := self.wait(counted):
            self.rejected += 1
            return f"429 Too Many Requests\r\nretry-after-ms: {wait * 1000:.0f}", {
                "error": {"message": "too many tokens"}
            }
        self.count(counted)
        await asyncio.sleep((FIRST_TOKEN + NEXT_TOKEN * completion) * self.minute / 60)
        if not self.situation.keeps_max:
            self.count(completion)
        self.completed += 1
        self.ended = time.monotonic()
        message = {"role": "assistant", "content": ""}
        usage = {"prompt_tokens": prompt, "completion_tokens": completion, "total_tokens": prompt + completion}
        choice = {"index": 0, "finish_reason": "stop", "message": message}
        return "200 OK", {
            "id": "1",
            "object": "chat.completion",
            "created": 0,
            "model": "any",
            "choices": [choice],
            "usage": usage,
        }

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while True:
                head = (await reader.readuntil(b"\r\n\r\n")).lower()
                length = int(head.split(b"content-length:")[1].split(b"\r\n")[0])
                status, response = await self.complete(await reader.readexactly(length))
                body = json.dumps(response).encode()
                fields = f"content-type: application/json\r\ncontent-length: {len(body)}"
                writer.write(f"HTTP/1.1 {status}\r\n{fields}\r\n\r\n".encode() + body)
                await writer.drain()
        except asyncio.IncompleteReadError, ConnectionError:
            writer.close()

    async def run(self, pipe: Connection) -> None:
        server = await asyncio.start_server(self.serve, "127.0.0.1", 0)
        pipe.send(server.sockets[0].getsockname()[1])
        others = asyncio.create_task(self.others())
        await asyncio.to_thread(pipe.recv)
        others.cancel()
        pipe.send((self.rejected, self.completed, self.ended - self.begun))


def provider(situation: Situation, minute: float, pipe: Connection) -> None:
    asyncio.run(Provider(situation, minute).run(pipe))


class Client:
    """One of the clients that share the account."""

    def __init__(self, example: str, limits: str, port: int) -> None:
        self.example, self.tokens = example, f"{limits}-tokens"
        self.calls = f"{limits}-calls"
        hooks = {"response": [self.rejected]} if example in ("spent", "upfront") else {}
        self.model = openai.AsyncOpenAI(
            api_key="none",
            base_url=f"http://127.0.0.1:{port}/v1",
            max_retries=1_000,
            http_client=openai.DefaultAsyncHttpxClient(event_hooks=hooks),
        )

    async def take(self, tokens: int) -> None:
        """Takes tokens as a debt, so that they may exceed the limit's slots."""
        sluice.spent(self.tokens, tokens - 1)
        await sluice.arate_limit([self.calls, self.tokens], priority=-1)

    async def rejected(self, response: Any) -> None:
        if response.status_code == 429:
            sluice.back_off(self.calls, float(response.headers["retry-after-ms"]) / 1000)
            await self.take(PENALTY)

    async def send(self, call: Call) -> None:
        if self.example == "upfront":
            await self.take(call.prompt + MAX_TOKENS)
        elif self.example != "none":
            await sluice.arate_limit({self.calls: 1, self.tokens: GUESS}, priority=-1)
        content = f"{call.prompt} {call.completion}"
        response = await self.model.chat.completions.create(
            model="any", messages=[{"role": "user", "content": content}], max_tokens=MAX_TOKENS
        )
        if self.example == "spent" and response.usage:
            sluice.spent(self.tokens, response.usage.total_tokens - GUESS)

    async def run(self, calls: Iterable[Call]) -> None:
        left = iter(calls)

        async def work() -> None:
            for call in left:
                await self.send(call)

        await asyncio.gather(*(work() for _ in range(TASKS)))


def run_client(example: str, limits: str, port: int, calls: list[Call]) -> None:
    asyncio.run(Client(example, limits, port).run(calls))
    sluice.client().close()
    os._exit(0)


def trace(folder: Path, calls: int) -> list[Call]:
    """Samples `calls` calls evenly from all files in the folder, in time order."""
    rows = [row for file in sorted(folder.glob("*.csv")) for row in csv.DictReader(file.open())]
    rows.sort(key=lambda row: row["TIMESTAMP"])
    calls = min(calls, len(rows))
    chosen = (rows[number * len(rows) // calls] for number in range(calls))
    return [Call(int(row["ContextTokens"]), int(row["GeneratedTokens"])) for row in chosen]


def create(limits: str, minute: int) -> None:
    """Creates the limits of one run, as `docs/rate-limits.md` computes them."""
    for kind, slots, refill in (
        ("calls", CALLS // 10, CALLS * 9 // 10),
        ("tokens", ACCOUNT // 20, ACCOUNT * 9 // 10),
    ):
        decay = {"slots": refill, "perSeconds": minute}
        with sluice.concurrency(f"{limits}-{kind}", create={"slots": slots, "decay": decay}, timeout=60):
            pass
    sluice.client().close()


def replay(calls: list[Call], example: str, situation: Situation, speed: int) -> str:
    minute, limits = 60 // speed, f"llm-{uuid.uuid4().hex[:6]}"
    fork = multiprocessing.get_context("fork")
    if example != "none":
        maker = fork.Process(target=create, args=(limits, minute))
        maker.start()
        maker.join()
        if maker.exitcode:
            raise SystemExit("failed to create the limits")
    here, there = fork.Pipe()
    server = fork.Process(target=provider, args=(situation, minute, there))
    server.start()
    port = here.recv()
    clients = [
        fork.Process(target=run_client, args=(example, limits, port, calls[number::CLIENTS]))
        for number in range(CLIENTS)
    ]
    for each in clients:
        each.start()
    for each in clients:
        each.join()
    here.send("end")
    rejected, completed, took = here.recv()
    server.join()
    if completed != len(calls) or any(each.exitcode for each in clients):
        raise SystemExit(f"only {completed} of {len(calls)} calls completed")
    full = sum(map(sum, calls)) / ACCOUNT * minute
    return f"{1000 * rejected / completed:.0f} ({took / full:.2f})"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("trace", type=Path)
    parser.add_argument("--speed", type=int, default=1, choices=(1, 2, 3, 4, 5, 6, 10))
    parser.add_argument("--calls", type=int, default=12_000, help="number of calls to sample from the trace")
    parser.add_argument("--example", action="append", choices=("none", "guess", "spent", "upfront"))
    parser.add_argument("--situation", action="append", type=int, choices=range(len(SITUATIONS)))
    given = parser.parse_args()
    calls = trace(given.trace, given.calls)
    print(f"{len(calls)} calls, {sum(map(sum, calls))} tokens, {given.speed} times faster", flush=True)
    for example in given.example or ("guess", "spent"):
        for number in given.situation or range(len(SITUATIONS)):
            result = replay(calls, example, SITUATIONS[number], given.speed)
            print(f"{example}, {SITUATIONS[number].name}: {result}", flush=True)


if __name__ == "__main__":
    main()
