"""Opens and closes a connection through nats-py, and checks that the server is usable."""

import asyncio
import contextlib
import random
import ssl
from collections.abc import Awaitable, Callable
from typing import Any, Final

import structlog
from msgspec import Struct
from nats import errors as nats_errors
from nats.aio.client import Client, RawCredentials, Server

from actors.ports import Unavailable
from crewlet.broker.jetstream.wire.nats_client import NatsClient
from crewlet.errors import BrokerRefused

log = structlog.get_logger(__name__)

Hook = Callable[[], Awaitable[None]]

RECORD_BYTES: Final = 8 * 1024 * 1024
"""The largest body of a message, as tests/contract.md promises it."""

HEADROOM_BYTES: Final = 64 * 1024
"""What headers may add to a body, those of a dead letter included."""

PENDING_BYTES: Final = 64 * 1024 * 1024
"""What may wait for a stalled or absent server before sending is refused."""

MIN_SERVER_VERSION: Final = (2, 14, 1)
"""The oldest usable nats-server. At a restart, earlier ones lose a message that has reached their
delivery limit."""

RECONNECT_S: Final = (0.1, 0.2)
CONNECT_TIMEOUT_S: Final = 2

PING_EVERY_S: Final = 5
"""A frozen server or a dead link is noticed after three of these intervals."""


class Address(Struct, frozen=True):
    """The servers and credentials of a connection. `repr` never shows a secret. `domain` names
    the JetStream behind a leaf, which has none of its own. `seed` is that of a user's nkey."""

    servers: tuple[str, ...]
    name: str = "crewlet"
    user: str | None = None
    password: str | None = None
    domain: str = ""
    seed: str = ""
    jwt: str = ""
    tls: ssl.SSLContext | None = None
    handshake_first: bool = False

    def __repr__(self) -> str:
        return f"Address(name={self.name!r})"


class Hooks(Struct, frozen=True):
    """Callbacks for a connection that was lost, has reconnected, or was closed by nats-py."""

    down: Hook
    up: Hook
    closed: Hook


class CredentialsRefused(BrokerRefused):
    """The server answered the login with an authorization violation."""


async def dial(address: Address, hooks: Hooks, wait_s: float) -> NatsClient:
    """Connect a client that reconnects for ever.

    Raises Unavailable if no server is reached within `wait_s`, and BrokerRefused if the server
    rejects the credentials, fails TLS, is too old or has too small a `max_payload`."""
    try:
        return await _dial(NatsClient(), address, hooks, wait_s)
    except CredentialsRefused:
        if not any("%" in url for url in address.servers):
            raise
    # The `%` may be part of the password and not an escape: try again without decoding the URL.
    return await _dial(NatsClient(decode=False), address, hooks, wait_s)


async def _dial(client: NatsClient, address: Address, hooks: Hooks, wait_s: float) -> NatsClient:
    dialing = asyncio.create_task(_connect(client, address, hooks))
    try:
        await asyncio.wait({dialing}, timeout=wait_s)
        if not dialing.done():
            raise Unavailable(f"no server of the broker could be reached within {wait_s:.0f} s")
        error = dialing.exception()
        if error is not None:
            raise _refusal(error, client._server_info, address)
        _check_server(client)
    except BaseException:
        dialing.cancel()
        await hang_up(client)
        raise
    client.options["allow_reconnect"] = True
    return client


async def _connect(client: Client, address: Address, hooks: Hooks) -> None:
    # Without allow_reconnect nats-py raises the server's first refusal instead of repeating it;
    # a server that is not there is dialed again until the deadline either way.
    await client.connect(allow_reconnect=False, **_options(address, hooks))
    await client.flush(CONNECT_TIMEOUT_S)  # the account's limits follow the first PONG


async def hang_up(client: Client) -> None:
    """Close, in bounded time, whatever state the client is in. Its hooks are not called."""
    client._closed_cb = client._disconnected_cb = None
    closing = asyncio.create_task(client.close())
    await asyncio.wait({closing}, timeout=2)
    if not closing.done():
        closing.cancel()
    elif closing.exception() is not None:
        log.debug("broker_close_failed", error=type(closing.exception()).__name__)
    if client._transport is not None:
        with contextlib.suppress(Exception):
            client._transport.close()  # type: ignore[no-untyped-call]


def _options(address: Address, hooks: Hooks) -> dict[str, Any]:
    options: dict[str, Any] = {
        "servers": list(address.servers),
        "name": address.name,
        "max_reconnect_attempts": -1,
        "reconnect_time_wait": RECONNECT_S[0],
        "reconnect_to_server_handler": _next_server,
        "connect_timeout": CONNECT_TIMEOUT_S,
        "ping_interval": PING_EVERY_S,
        "max_outstanding_pings": 2,
        "pending_size": 2 * PENDING_BYTES,
        "error_cb": _heard_error,
        "disconnected_cb": hooks.down,
        "reconnected_cb": hooks.up,
        "closed_cb": hooks.closed,
    }
    if address.user is not None:
        options |= {"user": address.user, "password": address.password}
    if address.jwt:
        options["user_credentials"] = RawCredentials(
            f"BEGIN NATS USER JWT\n{address.jwt}\nBEGIN USER NKEY SEED\n{address.seed}\n"
        )
    elif address.seed:
        options["nkeys_seed_str"] = address.seed
    options |= {"tls": address.tls, "tls_handshake_first": address.handshake_first}
    return options


def _next_server(servers: list[Server], _info: dict[str, Any]) -> tuple[Server | None, float]:
    """Choose the server with the fewest failures, after a random pause that spreads a fleet's
    reconnects."""
    wait_s = random.uniform(*RECONNECT_S)  # noqa: S311
    return min(servers, key=lambda server: server.reconnects), wait_s


async def _heard_error(error: Exception) -> None:
    log.debug("broker_error", error=f"{type(error).__name__}: {error}")


def _check_server(client: Client) -> None:
    """Raise BrokerRefused if the server is too old, or refuses messages of the largest size."""
    version = client.connected_server_version
    numbers = version.major, version.minor, version.patch
    if numbers < MIN_SERVER_VERSION:
        raise BrokerRefused(
            f"the server is nats-server {'.'.join(map(str, numbers))}, which can lose messages: "
            f"upgrade it to {'.'.join(map(str, MIN_SERVER_VERSION))} or later"
        )
    if client.max_payload < RECORD_BYTES:
        whose = "server" if client.max_payload == client._server_info["max_payload"] else "account"
        raise BrokerRefused(
            f"the {whose}'s max_payload is {client.max_payload} bytes and a record may have "
            f"{RECORD_BYTES}: set max_payload to {RECORD_BYTES + 4 * HEADROOM_BYTES} in the "
            f"{whose}'s configuration"
        )


def _refusal(error: BaseException, info: dict[str, Any], address: Address) -> Exception:
    """Explain a failed first connect. `info` is the server's greeting; empty if none came."""
    if isinstance(error, nats_errors.Error) and "uthorization" in str(error):
        return CredentialsRefused(f"the server refused our credentials: {_login_hint(address)}")
    if (reason := _tls_refusal(error, info, address)) is not None:
        return BrokerRefused(reason)
    if isinstance(error, TimeoutError) and not info and not address.handshake_first:
        return Unavailable(
            "the server accepted the connection and sent no greeting; if it has handshake_first, "
            "set stream.tls_handshake_first"
        )
    detail = f": {error}" if isinstance(error, nats_errors.Error) else ""
    return Unavailable(f"the broker could not be reached ({type(error).__name__}{detail})")


def _login_hint(address: Address) -> str:
    if address.seed:
        return f"check stream.{'creds_file' if address.jwt else 'nkey_file'}"
    if address.user is not None:
        return "check stream.user and stream.password_file"
    if any("@" in url for url in address.servers):
        return "check those in stream.url"
    return "give them in stream.url, or set stream.user, stream.nkey_file or stream.creds_file"


def _tls_refusal(error: BaseException, info: dict[str, Any], address: Address) -> str | None:
    """Return what to change in the TLS settings, or None if TLS did not cause the error."""
    if isinstance(error, nats_errors.SecureConnWantedError):
        return (
            "the settings ask for TLS and the server offers none, so nothing was sent: give the "
            "server a tls block, or write nats:// in stream.url and leave the tls keys out"
        )
    if isinstance(error, ssl.SSLCertVerificationError):
        return (
            f"the server's certificate is not trusted ({error.verify_message}): name its authority "
            "in stream.tls_ca, and use a host in stream.url that the certificate lists"
        )
    # Under TLS 1.3 a refused client certificate shows as an alert, a reset or a closed connection.
    # "aximum" matches the server's "maximum connections exceeded", which is not about TLS.
    if (
        info.get("tls_verify")
        and not isinstance(error, TimeoutError)
        and "aximum" not in str(error)
    ):
        return (
            "the server requires a client certificate of an authority that it trusts: check "
            "stream.tls_cert and stream.tls_key"
        )
    if isinstance(error, ssl.SSLError):
        hint = "check the server's tls block"
        if address.handshake_first:
            hint = "stream.tls_handshake_first needs a server with handshake_first"
        return f"the TLS handshake failed ({error.reason}): {hint}"
    return None
