"""The edge decodes a webhook body once, and accepts sources that do not inherit from Source."""

import hashlib
import hmac
import json
from datetime import UTC, datetime
from types import SimpleNamespace

import httpx2
import pytest

from crewlet.company import parse_company
from crewlet.events.bodies import RawWebhook
from crewlet.node.webhooks.ingress import WebhookEdge
from crewlet.sources import body as bodies
from crewlet.web import make_app
from tests.clocks import run_on_idle_time

SECRET = "signing-secret-8f742231b10e8888"
NOW = datetime(2026, 3, 1, tzinfo=UTC)
COMPANY = """
name: Octo
roles: [name: Dev]
integrations:
  github: {secret: '${S}'}
  slack: {secret: '${S}'}
  mattermost: {secret: '${S}'}
  generic: {ci: {secret: '${S}', header: X-Signature, delivery: event_id}}
"""
PAYLOAD = {"type": "event_callback", "event_id": "d1", "post_id": "d1", "token": SECRET}
BODY = json.dumps(PAYLOAD).encode()


def digest(content):
    return hmac.new(SECRET.encode(), content, hashlib.sha256).hexdigest()


def headers_for(body):
    """Return headers that authenticate `body` at every source of the company."""
    sent = str(int(NOW.timestamp()))
    return {
        "x-github-delivery": "d1",
        "x-hub-signature-256": f"sha256={digest(body)}",
        "x-slack-request-timestamp": sent,
        "x-slack-signature": "v0=" + digest(f"v0:{sent}:".encode() + body),
        "x-signature": digest(body),
    }


def post(vendor, extra=()):
    """Post BODY, and return the response and the one published webhook."""
    published = []

    async def publish(topic, event, *, within_s):
        published.append(event.read(RawWebhook))
        return SimpleNamespace(receipt=SimpleNamespace(duplicate=False))

    company = parse_company(COMPANY, env={"S": SECRET})
    queue, clock = SimpleNamespace(publish=publish), SimpleNamespace(now=lambda: NOW)
    transport = httpx2.ASGITransport(make_app(WebhookEdge(lambda: company, queue, clock)))

    async def send():
        async with httpx2.AsyncClient(transport=transport, base_url="http://node") as client:
            headers = {**headers_for(BODY), **dict(extra)}
            return await client.post(f"/webhooks/{vendor}", content=BODY, headers=headers)

    response = run_on_idle_time(send())
    [raw] = published
    return response, raw


@pytest.mark.parametrize("vendor", ["github", "slack", "mattermost", "generic/ci"])
def test_the_edge_decodes_a_body_once(vendor, monkeypatch):
    decoded, decode = [], bodies._json
    monkeypatch.setattr(bodies, "_json", lambda data: decoded.append(data) or decode(data))
    response, raw = post(vendor)
    assert (response.json()["delivery"], raw.delivery) == ("d1", "d1")
    assert decoded == [BODY]


def test_a_sender_cannot_set_the_delivery_pseudo_header():
    _, raw = post("slack", {":delivery": "chosen"})
    assert raw.delivery == "d1"
    assert ":delivery" not in raw.headers
