"""A sender gets 202 only for a delivery that is signed, whole and stored."""

import asyncio
import hashlib
import hmac

import httpx2
import pytest

from actors.ports import TooLarge, Unavailable
from crewlet.errors import PublishUnknown
from crewlet.sources import signatures
from crewlet.web import Limits, make_app
from tests.guards.virtual import virtual
from tests.web.web_edge import SECRET, FakeEdge, signature, signed

BODY = b'{"action":"opened"}'
SIGNATURE = "x-hub-signature-256"


async def deliver(app, path="github", content=BODY, headers=None):
    async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app)) as client:
        url = f"http://node/webhooks/{path}"
        answer = await client.post(url, content=content, headers=headers or signed(BODY))
    return answer.status_code


async def in_parts(*parts, pause_s=0):
    for part in parts:
        yield part
        await asyncio.sleep(pause_s)


@pytest.mark.parametrize(
    ("change", "status"),
    [
        ({}, 202),
        ({"path": "GitHub"}, 202),
        ({"path": "gitlab"}, 404),
        ({"path": "github/issues"}, 404),
        ({"path": "unknown"}, 401),
        ({"content": BODY.upper()}, 401),
        ({"headers": signed(BODY) | {SIGNATURE: signature(BODY, b"other")}}, 401),
        ({"headers": [(SIGNATURE, "sha256=0"), *signed(BODY).items()]}, 401),
        ({"headers": signed(BODY) | {"content-encoding": "gzip"}}, 415),
        ({"headers": signed(BODY) | {"content-length": str(len(BODY) + 1)}}, 413),
        ({"parts": (BODY[:5], BODY[5:])}, 202),
        ({"parts": (BODY, b" ")}, 413),
        ({"parts": (BODY[:5], BODY[5:]), "pause_s": 11}, 408),
        ({"error": Unavailable("away")}, 503),
        ({"error": PublishUnknown("e", "t", 5)}, 503),
        ({"error": asyncio.CancelledError()}, 503),
        ({"error": TooLarge("big")}, 413),
        ({"error": KeyError("bug")}, 500),
    ],
)
@virtual
async def test_only_a_stored_delivery_is_accepted(change, status):
    edge, call = FakeEdge(), dict(change)
    edge.secrets["unknown"], edge.error = SECRET, call.pop("error", None)
    if "parts" in call:
        call["content"] = in_parts(*call.pop("parts"), pause_s=call.pop("pause_s", 0))
    assert await deliver(make_app(edge, Limits(body_bytes=len(BODY))), **call) == status
    assert [body for _, _, body, _ in edge.accepted] == [BODY] * (status == 202)


@pytest.mark.parametrize("limits", [Limits(publishing=2), Limits(buffered_bytes=2 * len(BODY))])
@virtual
async def test_a_delivery_waits_for_the_broker_and_those_beyond_a_limit_are_refused(limits):
    app = make_app(edge := FakeEdge(), limits)
    for _ in range(2):
        edge.gate.clear()
        waiting = asyncio.gather(deliver(app), deliver(app))
        await asyncio.sleep(1)
        assert await deliver(app) == 429 and not waiting.done()
        edge.gate.set()
        assert await waiting == [202, 202]


def test_an_empty_secret_admits_no_sender():
    empty = "sha256=" + hmac.new(b"", BODY, hashlib.sha256).hexdigest()
    assert not signatures.signed(empty, BODY, b"") and not signatures.is_token("", b"")
    for token in (b"", b"whsec_", b"whsec_!", b"a2V5"):
        assert signatures.standard_signature(BODY, token) == ""
        assert not signatures.signed_standard("v1, ", BODY, token)


def test_a_token_or_one_of_several_signatures_must_be_the_right_one():
    for stated in ("é", "é".encode().decode("latin-1")):
        assert signatures.is_token(stated, "é".encode())
    assert not signatures.is_token("e", "é".encode())
    right = signatures.standard_signature(BODY, b"whsec_a2V5")
    assert signatures.signed_standard(f"v1,old {right}", BODY, b"whsec_a2V5")
    assert not signatures.signed_standard(right, BODY + b" ", b"whsec_a2V5")
