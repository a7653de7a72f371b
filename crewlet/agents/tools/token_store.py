"""Keeps OAuth tokens in the coordination store, so that they work on every node.

The `mcp` package takes a lock in a row before it refreshes its tokens, so one node does at a time.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

import msgspec
from mcp.client.oauth import InMemoryOAuthStore, StoreKey
from msgspec import Struct

from crewlet.broker.coordination.store import TOOL_LOGINS, Conflict, Entry, Store
from crewlet.common import redaction

SHARED_KINDS: Final = ("tokens", "grant_tokens")
"""The other kinds belong to a login that is under way, and stay on the node that started it."""


class _Client(Struct):
    client_secret: str | None = None


class _Tokens(Struct):
    access_token: str = ""
    refresh_token: str | None = None
    client: _Client | None = None


class _Row(Struct):
    tokens: _Tokens | None = None


class TokenStore:
    """An `OAuthStore`. Tokens that pass through it are hidden in logs and results from then on.

    A shared row has no time limit: it holds the expiry of its token.
    """

    def __init__(self, store: Store | None) -> None:
        self._store = store
        self._local = InMemoryOAuthStore()

    async def get(self, key: StoreKey, /) -> str | None:
        if self._store is None or key.kind not in SHARED_KINDS:
            return await self._local.get(key)
        value = _value(await self._store.get(TOOL_LOGINS, _row_key(key)))
        _hide(key, value)
        return value

    async def compare_and_set(
        self, key: StoreKey, expected: str | None, value: str | None, ttl: int | None, /
    ) -> bool:
        _hide(key, value)
        if self._store is None or key.kind not in SHARED_KINDS:
            return await self._local.compare_and_set(key, expected, value, ttl)
        entry = await self._store.get(TOOL_LOGINS, _row_key(key))
        if _value(entry) != expected:
            return False
        encoded = (value or "null").encode()  # the store has no conditional deletion
        try:
            if entry is None:
                await self._store.create(TOOL_LOGINS, _row_key(key), encoded)
            else:
                await self._store.update(TOOL_LOGINS, entry.key, encoded, entry.revision)
        except Conflict:
            return False
        return True


def _row_key(key: StoreKey) -> str:
    return str(key).replace("/", ".")


def _value(entry: Entry | None) -> str | None:
    return None if entry is None or entry.value == b"null" else entry.value.decode()


def _hide(key: StoreKey, value: str | None) -> None:
    with suppress(msgspec.MsgspecError):
        if (tokens := msgspec.json.decode(value or "{}", type=_Row).tokens) is not None:
            secret = tokens.client and tokens.client.client_secret
            values = (tokens.access_token, tokens.refresh_token, secret)
            redaction.register_renewed(str(key), [each for each in values if isinstance(each, str)])
