"""Keeps OAuth tokens in the coordination store, so that they work on every node.

Before the `mcp` package refreshes a token, it takes a lock in the token's row with
`compare_and_set`. So only one node refreshes at a time.
"""

from contextlib import suppress
from typing import Final

import msgspec
from mcp.client.oauth import InMemoryOAuthStore, StoreKey
from msgspec import Struct

from crewlet.agents.tools.login_rows import LOGINS
from crewlet.broker.coordination.store import Store
from crewlet.broker.coordination.table import Row
from crewlet.common import redaction

SHARED_KINDS: Final = ("tokens", "grant_tokens")
"""The kinds of rows that all nodes share. Others belong to a running login, and stay local."""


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

    `ttl` is ignored for a shared row, because the row itself says when its token expires.
    """

    def __init__(self, store: Store | None) -> None:
        self._store = store
        self._local = InMemoryOAuthStore()

    async def get(self, key: StoreKey, /) -> str | None:
        if self._store is None or key.kind not in SHARED_KINDS:
            return await self._local.get(key)
        value = _value(await LOGINS.read(self._store, _row_key(key)))
        _hide(key, value)
        return value

    async def compare_and_set(
        self, key: StoreKey, expected: str | None, value: str | None, ttl: int | None, /
    ) -> bool:
        _hide(key, value)
        if self._store is None or key.kind not in SHARED_KINDS:
            return await self._local.compare_and_set(key, expected, value, ttl)
        row = await LOGINS.read(self._store, _row_key(key))
        if _value(row) != expected:
            return False
        text = value or "null"  # the store has no conditional deletion
        revision = 0 if row is None else row.revision
        return bool(await LOGINS.try_write(self._store, _row_key(key), text, revision))


def _row_key(key: StoreKey) -> str:
    return str(key).replace("/", ".")


def _value(row: Row[str] | None) -> str | None:
    return None if row is None or row.value == "null" else row.value


def _hide(key: StoreKey, value: str | None) -> None:
    """Register the tokens and the client secret in a row as secrets to be masked."""
    with suppress(msgspec.MsgspecError):
        if (tokens := msgspec.json.decode(value or "{}", type=_Row).tokens) is not None:
            secret = tokens.client and tokens.client.client_secret
            values = (tokens.access_token, tokens.refresh_token, secret)
            redaction.register_renewed(str(key), [each for each in values if isinstance(each, str)])
