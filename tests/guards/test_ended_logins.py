"""A secret admits its holder only while its own row lasts, on each way in."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from starlette.requests import Request

from actors.admin import Refused
from actors.system import LoopClock
from crewlet.broker.coordination.store import TOKENS
from crewlet.broker.memory import MemoryBroker
from crewlet.company.secret import Secret
from crewlet.web.api import mcp_endpoint, sockets, tokens
from crewlet.web.api.authenticator import BARRIER_EVERY_S, Authenticator
from crewlet.web.api.guard import Login, json_body
from crewlet.web.api.proxy import TrustedProxy
from crewlet.web.api.tokens import Holder
from crewlet.web.artifacts.tickets import Tickets
from tests.guards.virtual import now, virtual

DAY_S = 24 * 3600


async def two_nodes():
    broker, clock = MemoryBroker(), LoopClock(asyncio.get_running_loop())
    nodes = []
    for id in ("n1", "n2"):
        await (client := broker.client(id)).start()
        login = Login(Authenticator(client.store, clock), "T")
        tickets = Tickets(client.store, login, clock)
        nodes.append(SimpleNamespace(login=login, auth=login.authenticator, tickets=tickets))
    return nodes


async def is_refused(call):
    try:
        await call
    except Refused:
        return True
    return False


async def open_socket(login, secret):
    """Return the task that serves a socket, which ends with its close code."""
    sent = []

    async def receive():
        return {"type": "websocket.connect"}

    async def send(message):
        sent.append(message)

    async def serve():
        scope = {"type": "websocket", "headers": [(b"authorization", f"Bearer {secret}".encode())]}
        await sockets.Sockets(login, None, lambda *_: asyncio.Future())(scope, receive, send)
        return sent[-1]["code"]

    return asyncio.create_task(serve())


@pytest.mark.parametrize("end", ["revoked", "replaced", "expired"])
@virtual
async def test_a_token_that_has_ended_admits_nothing(end):
    near, far = await two_nodes()
    grant, secret = await far.auth.tokens.create("ci", "operator", 100, "ann")
    assert await near.auth.check(secret, "token") == grant == await near.login.confirmed(grant)
    assert await near.auth.token(grant.id, fresh=True) == grant
    ticket, _ = await near.tickets.create(grant, "report", 1, "")
    socket = await open_socket(near.login, secret)
    await asyncio.sleep(99)
    assert not socket.done() and (await near.tickets.check(ticket)).artifact == "report"

    if end == "expired":
        await asyncio.sleep(1)
    else:
        assert await far.auth.revoke("ci") and not await far.auth.revoke("ci")
    if end == "replaced":  # a leaked token is revoked, and its name is used again
        _, new = await far.auth.tokens.create("ci", "operator", 100, "ann")
        assert await near.auth.check(new, "token")
        assert near.auth.stored(grant) == grant

    assert not await near.auth.confirmed(grant) and not near.auth.valid(grant)
    assert not await near.auth.check(secret, "token") and not await near.auth.token(grant.id)
    for call in (near.login.current(grant), near.login.confirmed(grant), far.tickets.check(ticket)):
        assert await is_refused(call)
    assert await asyncio.wait_for(socket, 0.5) == sockets.POLICY_VIOLATION


@pytest.mark.parametrize("way", ["request", "maker"])
@virtual
async def test_an_act_does_not_rely_on_a_copy_that_lags(way, monkeypatch):
    near, far = await two_nodes()
    heard = near.auth._heard
    late = asyncio.get_running_loop().call_later
    monkeypatch.setattr(near.auth, "_heard", lambda entry: late(1, heard, entry))
    grant, secret = await far.auth.tokens.create("ci", "operator", 100, "ann")
    assert await near.auth.check(secret, "token")
    await far.auth.revoke("ci")
    assert near.auth.valid(grant)
    if way == "request":
        assert await is_refused(near.login.confirmed(grant))
    else:
        assert not await near.auth.token(grant.id, fresh=True)


@virtual
async def test_a_token_ends_with_its_person_and_a_proxy_counts_only_with_people():
    near, _ = await two_nodes()
    grant, secret = await near.auth.tokens.create("ci", "operator", 100, "ann")
    assert await near.auth.check(secret, "token")
    near.login.bindings = AsyncMock(company=lambda: SimpleNamespace(iam=False))
    near.login.bindings.resolve.return_value = None
    assert await is_refused(near.login.current(grant))
    settings = SimpleNamespace(header="x-user", secret=Secret("s"))
    proxy = TrustedProxy(settings, None, near.login.bindings, None)
    assert not proxy.speaks_in(Request({"type": "http", "headers": [(b"x-user", b"ann")]}))


@virtual
async def test_a_token_from_before_people_is_not_bound_as_its_namesake():
    near, _ = await two_nodes()
    old, _ = await near.auth.tokens.create("ci", "viewer", 100, "ann")
    await near.auth.revoke("ci")
    await asyncio.sleep(1)
    new, _ = await near.auth.tokens.create("ci", "admin", 100, "bob")
    bound, has_written = await near.auth.tokens.bind(old, Holder("ann", "1", 1))
    assert (bound.role, has_written, await near.auth.tokens.get("ci")) == ("viewer", False, new)


@virtual
async def test_a_ticket_lasts_an_hour():
    near, _ = await two_nodes()
    grant, _ = await near.auth.tokens.create("ci", "viewer", DAY_S, "ann")
    secret, _ = await near.tickets.create(grant, "report", 1, "")
    await asyncio.sleep(3599)
    assert await near.tickets.check(secret) and await is_refused(near.tickets.check(secret[1:]))
    await asyncio.sleep(1)
    assert await is_refused(near.tickets.check(secret))


@pytest.mark.parametrize("invited", [True, False])
@virtual
async def test_only_an_invited_session_is_renewed_once_a_day_and_never_after_its_end(invited):
    near, far = await two_nodes()
    code = await near.auth.tokens.login_code("viewer", 60, "ann", invited=invited)
    first, second = await asyncio.gather(near.auth.log_in(code), far.auth.log_in(code))
    assert not (first and second)
    grant, secret = first or second
    assert await near.auth.check(secret, "session") and not await near.auth.renew(grant)
    await asyncio.sleep(DAY_S + 1)
    assert await near.auth.renew(grant) == invited
    assert (near.auth.stored(grant).expires_at > grant.expires_at) == invited
    await far.auth.revoke(grant.name)
    for _ in range(2):
        assert not await near.auth.renew(grant) and await far.auth.tokens.get(grant.name) is None
        await asyncio.sleep(1)


@virtual
async def test_a_token_neither_outlives_its_maker_nor_makes_others_without_end():
    near, _ = await two_nodes()
    create = near.auth.tokens.create
    grant = first = (await create("t", "admin", 100, "ann"))[0]
    for number in range(tokens.MAX_TOKEN_CHAIN):
        grant, _ = await create(f"t{number}", "admin", DAY_S, "ann", maker=grant)
    assert (grant.expires_at, grant.makers[0]) == (first.expires_at, first.id)
    for name, maker in [("more", grant), ("t", None), ("No Name", None)]:
        assert await is_refused(create(name, "admin", 1, "ann", maker=maker))


@virtual
async def test_a_persons_tokens_and_logins_are_limited_and_no_others(monkeypatch):
    monkeypatch.setattr(tokens, "MAX_PER_PERSON", 2)
    near, _ = await two_nodes()
    store, ann, bob = near.auth.tokens, Holder("ann", "1", 1), Holder("bob", "2", 1)
    codes = []
    for holder in (bob, ann, ann, ann):
        codes.append(await store.login_code("viewer", 60, "root", holder=holder))
        await asyncio.sleep(1)
    assert [bool(await near.auth.check(code, "link")) for code in codes] == [1, 0, 1, 1]
    made = [("a", bob), ("b", ann), ("c", ann), ("d", ann)]
    calls = (store.create(name, "viewer", 60, "root", holder=holder) for name, holder in made)
    assert [await is_refused(call) for call in calls] == [False, False, False, True]
    assert await store.login_code("viewer", 60, "root", holder=ann)
    for name in "xyz":  # these belong to no person
        await store.create(name, "viewer", 60, "root")
        codes.append(await store.login_code("viewer", 60, "root"))
    assert all([await near.auth.check(code, "link") for code in codes[-3:]])


@virtual
async def test_a_node_refuses_what_it_has_revoked_at_once_and_for_good(monkeypatch):
    near, _ = await two_nodes()
    grant, secret = await near.auth.tokens.create("ci", "operator", 100, "ann")
    assert await near.auth.check(secret, "token")
    heard, read_before = near.auth._heard, await near.auth._store.get(TOKENS, "ci")
    await near.auth.stop()  # so that its watch tells it nothing
    await near.auth.revoke("ci")
    assert not near.auth.valid(grant)
    heard(read_before)
    assert not near.auth.valid(grant)


@virtual
async def test_a_session_is_not_renewed_by_an_earlier_one_of_its_name():
    near, _ = await two_nodes()
    create = near.auth.tokens.create
    old, _ = await create("ann", "viewer", 60, "ann", "session", invited=True)
    await near.auth.revoke("ann")
    _, secret = await create("ann", "viewer", 60, "ann", "session", invited=True)
    new = await near.auth.check(secret, "session")
    assert not await near.auth.renew(old) and await near.auth.renew(new)


@virtual
async def test_wrong_secrets_put_little_load_on_the_store():
    near, _ = await two_nodes()
    await near.auth.check(wrong := f"crewlet_ci_{'0' * 64}", "token")
    store, began = near.auth._store, now()
    store.get, store.put = AsyncMock(wraps=store.get), AsyncMock(wraps=store.put)
    assert not any(await asyncio.gather(*(near.auth.check(wrong, "token") for _ in range(500))))
    assert 0 < store.get.call_count < 500 and store.put.call_count <= 2
    assert now() - began >= BARRIER_EVERY_S * 0.99


@pytest.mark.parametrize(
    ("kind", "calls", "code"),
    [("session", 1, "unauthorized"), ("token", 0, "too_many"), ("token", 1, "not_json")],
)
@virtual
async def test_an_assistant_needs_a_token_and_a_free_place(kind, calls, code, monkeypatch):
    monkeypatch.setattr(mcp_endpoint, "MAX_CONCURRENT_CALLS", calls)
    near, _ = await two_nodes()
    _, secret = await near.auth.tokens.create("ci", "operator", 100, "ann", kind)
    name = f"{near.login.cookie}=" if kind == "session" else "Bearer "
    headers = [(b"cookie" if kind == "session" else b"authorization", f"{name}{secret}".encode())]
    endpoint = mcp_endpoint.OperatorMcp(near.login, None)
    for _ in range(2):
        with pytest.raises(Refused) as refused:
            await endpoint({"type": "http", "method": "GET", "headers": headers}, None, None)
        assert refused.value.failure.code == code


@pytest.mark.parametrize(
    ("parts", "code"),
    [
        ([b"[1,", b"2]"], ""),
        ([b"[1,", b"23]"], "too_large"),
        ([b"[1"], "bad_args"),
        ([], "timeout"),
    ],
)
@virtual
async def test_a_body_is_whole_json_within_its_limits(parts, code):
    left = list(parts)

    async def receive():
        await asyncio.sleep(0 if left else 60)
        return {"type": "http.request", "body": left.pop(0), "more_body": bool(left)}

    scope = {"type": "http", "headers": [(b"content-type", b"Application/JSON; charset=utf-8")]}
    try:
        assert await json_body(Request(scope, receive), 5) == [1, 2] and not code
    except Refused as refused:
        assert refused.failure.code == code
