"""Programs that share an account for a language model: how often the provider refuses, and how long all calls take.

    pip install ./python openai
    python benches/rates.py TRACE --speed 2    # with limits on the ambient cluster

TRACE is a folder with Azure's public trace of 2023: `*.csv` with `TIMESTAMP,ContextTokens,GeneratedTokens`. The account
has 1,000,000 tokens in any minute. Its provider is a server on 127.0.0.1 that this program starts, and 20 programs make
the calls of the trace as fast as they may, with the official client. With `--speed 2`, a minute lasts 30 seconds, and
answers take half as long.

`--example spent` reports the usage after each call. `--example upfront` takes the question and `max_tokens` before it.

The output has the refusals for 1,000 calls and, in brackets, the time compared with an account that is always used up.
"""

from __future__ import annotations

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

PROGRAMS = 20
TASKS = 4
"""Calls that one program makes at the same time."""
ACCOUNT = 1_000_000
"""Tokens in any minute."""
CALLS = 10_000
"""Calls in any minute: more than there are, so that the tokens count."""
MAX_TOKENS = 1_000
"""What a call allows its answer, and what a cautious provider counts for it."""
GUESS = 700
PENALTY = 3 * MAX_TOKENS
FIRST_TOKEN, NEXT_TOKEN = 0.3, 0.01
"""Seconds until an answer begins, and for each of its tokens."""


class Call(NamedTuple):
    question: int
    answer: int


class Situation(NamedTuple):
    name: str
    others: float = 0.0
    """The part of the account that other programs use."""
    keeps_max: bool = False
    """A call counts as its question and `max_tokens`, whatever the answer needs."""


SITUATIONS = (
    Situation("alone"),
    Situation("others use a fifth", others=0.2),
    Situation("provider keeps max_tokens", keeps_max=True),
)


class Provider:
    """An account, and the server that answers for it."""

    def __init__(self, situation: Situation, minute: float) -> None:
        self.situation, self.minute = situation, minute
        self.used: deque[tuple[float, int]] = deque()
        self.sum = self.refused = self.answered = 0
        self.begun = self.ended = 0.0

    def count(self, tokens: int) -> None:
        self.used.append((time.monotonic(), tokens))
        self.sum += tokens

    def wait(self, tokens: int) -> float:
        """How long until the last minute has room for so many."""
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
        """Other programs use their part evenly."""
        each = self.minute / 100
        while self.situation.others:
            self.count(int(ACCOUNT * self.situation.others / 100))
            await asyncio.sleep(each)

    async def complete(self, body: bytes) -> tuple[str, dict[str, object]]:
        asked = json.loads(body)
        question, answer = map(int, asked["messages"][0]["content"].split())
        self.begun = self.begun or time.monotonic()
        counted = question + (asked["max_tokens"] if self.situation.keeps_max else 0)
        if wait := self.wait(counted):
            self.refused += 1
            return f"429 Too Many Requests\r\nretry-after-ms: {wait * 1000:.0f}", {
                "error": {"message": "too many tokens"}
            }
        self.count(counted)
        await asyncio.sleep((FIRST_TOKEN + NEXT_TOKEN * answer) * self.minute / 60)
        if not self.situation.keeps_max:
            self.count(answer)
        self.answered += 1
        self.ended = time.monotonic()
        message = {"role": "assistant", "content": ""}
        usage = {"prompt_tokens": question, "completion_tokens": answer, "total_tokens": question + answer}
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
                status, answer = await self.complete(await reader.readexactly(length))
                body = json.dumps(answer).encode()
                fields = f"content-type: application/json\r\ncontent-length: {len(body)}"
                writer.write(f"HTTP/1.1 {status}\r\n{fields}\r\n\r\n".encode() + body)
                await writer.drain()
        except (asyncio.IncompleteReadError, ConnectionError):
            writer.close()

    async def run(self, pipe: Connection) -> None:
        server = await asyncio.start_server(self.serve, "127.0.0.1", 0)
        pipe.send(server.sockets[0].getsockname()[1])
        others = asyncio.create_task(self.others())
        await asyncio.to_thread(pipe.recv)
        others.cancel()
        pipe.send((self.refused, self.answered, self.ended - self.begun))


def provider(situation: Situation, minute: float, pipe: Connection) -> None:
    asyncio.run(Provider(situation, minute).run(pipe))


class Program:
    """One of the programs that share the account."""

    def __init__(self, example: str, limits: str, port: int) -> None:
        self.example, self.tokens = example, f"{limits}-tokens"
        self.calls = f"{limits}-calls"
        hooks = {"response": [self.refused]} if example in ("spent", "upfront") else {}
        self.model = openai.AsyncOpenAI(
            api_key="none",
            base_url=f"http://127.0.0.1:{port}/v1",
            max_retries=1_000,
            http_client=openai.DefaultAsyncHttpxClient(event_hooks=hooks),
        )

    async def take(self, tokens: int) -> None:
        """Takes tokens as the OpenAI example of `docs/rates.md` does."""
        sluice.spent(self.tokens, tokens - 1)
        await sluice.arate_limit([self.calls, self.tokens], priority=-1)

    async def refused(self, response: Any) -> None:
        if response.status_code == 429:
            sluice.back_off(self.calls, float(response.headers["retry-after-ms"]) / 1000)
            await self.take(PENALTY)

    async def ask(self, call: Call) -> None:
        if self.example == "upfront":
            await self.take(call.question + MAX_TOKENS)
        elif self.example != "none":
            await sluice.arate_limit({self.calls: 1, self.tokens: GUESS}, priority=-1)
        content = f"{call.question} {call.answer}"
        answer = await self.model.chat.completions.create(
            model="any", messages=[{"role": "user", "content": content}], max_tokens=MAX_TOKENS
        )
        if self.example == "spent" and answer.usage:
            sluice.spent(self.tokens, answer.usage.total_tokens - GUESS)

    async def run(self, calls: Iterable[Call]) -> None:
        left = iter(calls)

        async def work() -> None:
            for call in left:
                await self.ask(call)

        await asyncio.gather(*(work() for _ in range(TASKS)))


def program(example: str, limits: str, port: int, calls: list[Call]) -> None:
    asyncio.run(Program(example, limits, port).run(calls))
    sluice.client().close()
    os._exit(0)


def trace(folder: Path, calls: int) -> list[Call]:
    """So many calls of all files in the folder, spread over its time."""
    rows = [row for file in sorted(folder.glob("*.csv")) for row in csv.DictReader(file.open())]
    rows.sort(key=lambda row: row["TIMESTAMP"])
    calls = min(calls, len(rows))
    chosen = (rows[number * len(rows) // calls] for number in range(calls))
    return [Call(int(row["ContextTokens"]), int(row["GeneratedTokens"])) for row in chosen]


def create(limits: str, minute: int) -> None:
    """Creates the limits of one run, as `docs/rates.md` computes them."""
    for kind, slots, back in (
        ("calls", CALLS // 10, CALLS * 9 // 10),
        ("tokens", ACCOUNT // 20, ACCOUNT * 9 // 10),
    ):
        decay = {"slots": back, "perSeconds": minute}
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
            raise SystemExit("the limits were not created")
    here, there = fork.Pipe()
    server = fork.Process(target=provider, args=(situation, minute, there))
    server.start()
    port = here.recv()
    programs = [
        fork.Process(target=program, args=(example, limits, port, calls[number::PROGRAMS]))
        for number in range(PROGRAMS)
    ]
    for each in programs:
        each.start()
    for each in programs:
        each.join()
    here.send("end")
    refused, answered, took = here.recv()
    server.join()
    if answered != len(calls) or any(each.exitcode for each in programs):
        raise SystemExit(f"only {answered} of {len(calls)} calls were answered")
    full = sum(map(sum, calls)) / ACCOUNT * minute
    return f"{1000 * refused / answered:.0f} ({took / full:.2f})"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("trace", type=Path)
    parser.add_argument("--speed", type=int, default=1, choices=(1, 2, 3, 4, 5, 6, 10))
    parser.add_argument("--calls", type=int, default=12_000, help="makes only so many calls of the trace")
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
