"""The edge with every vendor: URLs, verification and stored headers."""

import hashlib
import hmac
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import httpx2
import pytest

from crewlet import sources
from crewlet.company import parse_company
from crewlet.company.sections.integrations import VENDORS
from crewlet.events.bodies import RawWebhook
from crewlet.node.webhooks.ingress import WebhookEdge
from crewlet.web import make_app
from tests.clocks import run_on_idle_time

SECRET = "it is a secret to everybody"
BODY = b'{"event": "page_trashed", "page": {"id": 4711}}'
COMPANY = parse_company(
    "name: Octo\nroles: [name: Dev]\nintegrations:\n"
    + "".join(f"  {vendor}: {{secret: '${{S}}'}}\n" for vendor in VENDORS),
    env={"S": SECRET},
)


class Queue:
    """Records the published events."""

    def __init__(self) -> None:
        self.events: list[Any] = []

    async def publish(self, topic: str, event: Any, *, within_s: float) -> Any:
        self.events.append(event)
        return SimpleNamespace(receipt=SimpleNamespace(duplicate=False))


def post(path: str, company: Any = COMPANY, **headers: str) -> tuple[int, list[RawWebhook]]:
    """Return the response status and the published webhooks."""
    queue = Queue()
    clock: Any = SimpleNamespace(now=lambda: datetime(2026, 3, 1, tzinfo=UTC))
    edge = WebhookEdge(lambda: company, queue, clock)  # type: ignore[arg-type]
    sent = {name.replace("_", "-"): value for name, value in headers.items()}

    async def play() -> int:
        transport = httpx2.ASGITransport(make_app(edge))
        async with httpx2.AsyncClient(transport=transport, base_url="http://node") as client:
            return (await client.post(path, content=BODY, headers=sent)).status_code

    return run_on_idle_time(play()), [event.read(RawWebhook) for event in queue.events]


def signature(prefix: str = "sha256=") -> str:
    return prefix + hmac.new(SECRET.encode(), BODY, hashlib.sha256).hexdigest()


PROVED: dict[str, dict[str, str]] = {
    "github": {"x_hub_signature_256": signature()},
    "gitlab": {"x_gitlab_token": SECRET},
    "jira": {"x_hub_signature": signature()},
    "confluence": {"x_hub_signature": signature()},
    "plane": {"x_plane_signature": signature("")},
}


@pytest.mark.certifies(131)
@pytest.mark.parametrize("vendor", PROVED)
def test_each_vendor_accepts_only_its_own_credentials(vendor: str) -> None:
    for other, proof in PROVED.items():
        status, published = post(f"/webhooks/{vendor}", **proof)
        same = proof == PROVED[vendor]
        assert (status, len(published)) == ((202, 1) if same else (401, 0)), other


@pytest.mark.certifies(131)
@pytest.mark.parametrize("vendor", PROVED)
def test_a_vendor_without_an_integration_is_404(vendor: str) -> None:
    bare = parse_company("name: Octo\nroles: [name: Dev]", env={})
    assert post(f"/webhooks/{vendor}", company=bare, **PROVED[vendor]) == (404, [])


@pytest.mark.parametrize("path", ["__class__", "secrets", "of", "myspace", "forge", "jira/x/y"])
def test_an_unknown_vendor_is_404(path: str) -> None:
    assert post(f"/webhooks/{path}")[0] == 404


def test_the_url_can_carry_the_token_and_the_event() -> None:
    path = f"/webhooks/confluence/page_trashed?token={SECRET}"
    status, [raw] = post(path, authorization="JWT x.y.z")
    assert status == 202
    assert raw.headers[":event"] == "page_trashed"
    [read] = sources.parse("confluence", raw.headers, b'{"page": {"id": 4711}}')
    assert read.event_type == "page_trashed"


@pytest.mark.parametrize(
    "path",
    [
        "/webhooks/confluence/page_trashed",
        "/webhooks/confluence/page_trashed?token=",
        "/webhooks/confluence/page_trashed?token=guess",
        f"/webhooks/confluence/page_trashed?token={SECRET}&token={SECRET}",
        f"/webhooks/confluence/page_trashed?Token={SECRET}",
        f"/webhooks/gitlab?token={SECRET}",
        f"/webhooks/plane?token={SECRET}",
        f"/webhooks/github?token={SECRET}",
    ],
)
def test_t14_a_wrong_url_token_is_401(path: str) -> None:
    assert post(path) == (401, [])


@pytest.mark.parametrize("vendor", ["github", "gitlab", "jira", "plane"])
def test_an_event_in_the_url_is_404_for_other_vendors(vendor: str) -> None:
    assert post(f"/webhooks/{vendor}/page_trashed", **PROVED[vendor]) == (404, [])


@pytest.mark.certifies(131)
@pytest.mark.parametrize("vendor", PROVED)
def test_credentials_are_not_stored_with_the_delivery(vendor: str) -> None:
    more = {"cookie": "a=b", "authorization": "Bearer x", "x_request_id": "r", "user_agent": "u"}
    path = f"/webhooks/{vendor}" + (f"?token={SECRET}" if vendor == "jira" else "")
    _, [raw] = post(path, **PROVED[vendor], **more)
    assert set(raw.headers) <= set(sources.kept_headers(vendor))
    assert raw.headers["user-agent"] == "u"
    text = repr(raw.headers)
    assert SECRET not in text and signature("") not in text
