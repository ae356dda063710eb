"""Embedded limits as a mapping: `one._world.pools["gpu"] = other._world.pools["gpu"]` copies a limit's definition."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._limits import Limit, Spec

if TYPE_CHECKING:
    from ._client import Client


class Pools:
    """The limits of one client, by key."""

    def __init__(self, client: Client) -> None:
        self._client = client

    def __getitem__(self, key: str) -> Limit:
        found = self._client._look([key], False).wait()[0]
        if found is None:
            raise KeyError(key)
        return found

    def __setitem__(self, key: str, what: Spec) -> None:
        self._client.define({key: what})


class EmbeddedState:
    """The state of an embedded client."""

    def __init__(self, client: Client) -> None:
        self.pools = Pools(client)
