"""`crewlet webhook test`: its samples in process, and the command against a real node."""

import asyncio
import json
import tempfile
import uuid
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from crewlet import sources
from crewlet.broker.memory import MemoryBroker
from crewlet.cli.commands import run_line
from crewlet.company import NodeSettings, parse_company
from crewlet.company.node_file import ApiSettings
from crewlet.inbound.explain import why_not_woken
from crewlet.node import Node
from crewlet.sources import Notification, sample_headers, samples
from crewlet.sources.generic.rule import Rule, written

NOW = datetime(2026, 3, 1, tzinfo=UTC)
RULE = Rule(header="X-S", event="e.kind", conversation="e.id", addressed="to[*].name", body="a[1]")
USERS = {"plane": str(uuid.UUID(int=5)), "slack": "UDEV"}
SECRETS = (b"secret", b"whsec_c2VjcmV0")


def sent(vendor: str, event: str = "", secret: bytes = b"secret", **given: Any) -> Notification:
    """Build and sign a sample, and check it as the listener does."""
    sample = samples.Sample(
        event=event or samples.DEFAULT_EVENTS.get(vendor, "test"),
        id=str(uuid.uuid4()),
        at=NOW,
        number=7,
        text="Look",
        **{"sender": samples.default_sender(vendor), **given},
    )
    rule = RULE if vendor.startswith("generic/") else None
    body = json.dumps(samples.payload(vendor, sample, rule)).encode()
    headers = sample_headers.headers(vendor, sample, body, secret, rule)
    headers |= {":received": str(NOW.timestamp()), ":rule": written(RULE)}
    assert sources.verify(vendor, headers, body, secret)
    assert not sources.verify(vendor, headers, body, b"other")
    found = sources.parse(vendor, headers, body)[0]
    assert isinstance(found, Notification), found
    return found


@pytest.mark.field("G10")
@pytest.mark.parametrize("secret", SECRETS)
@pytest.mark.parametrize("vendor", [*sources.vendors(), "generic/x"])
def test_the_sample_of_each_source_is_signed_and_addresses_its_assignee(
    vendor: str, secret: bytes
) -> None:
    user = USERS.get(vendor, "dev")
    found = sent(vendor, secret=secret, assignee=user)
    assert (found.verdict, found.addressed) == ("wake", (user,))
    assert found.conversation_identity == sent(vendor).conversation_identity != ""


@pytest.mark.parametrize("vendor", ["github", "gitlab", "jira", "confluence", "plane"])
def test_every_known_event_has_a_sample_of_that_type(vendor: str) -> None:
    names = [name for name in sources.event_names(vendor) if "*" not in name]
    assert [sent(vendor, name).event_type for name in names] == names


def test_the_explanation_names_the_sender_and_the_filter_that_failed() -> None:
    company = parse_company(
        "name: O\nroles: [{name: Dev, contact: {github_login: dev}}]\n"
        "routes: [{event: github/issues.*, to: dev, where: {label: bug, repo: crewlet/*}}]"
    )
    notes = list(why_not_woken(sent("github", sender="dev"), company))
    assert notes[0].startswith("dev is the sender")
    assert [note for note in notes if "route" in note] == [
        "the route to dev on line 3 needs `label: bug`"
    ]
    assert "github/push" in list(why_not_woken(sent("github", "push"), company))[-1]


COMPANY = """
name: Octo
integrations:
  github: {secret: "${SECRET}"}
  generic: {deploys: {secret: "${SECRET}", header: X-S, addressed: owner}}
roles:
  - {name: Dev, contact: {github_login: octo-dev}}
  - {name: Ops}
"""


@pytest.mark.real
@pytest.mark.field("G10")
def test_the_command_prints_whom_a_delivery_woke_or_why_none(capfd: Any, tmp_path: Path) -> None:
    (tmp_path / "broken.json").write_text("{")
    cases = [
        ("github --event issues.opened --assignee dev --number 7", 0, "dev (addressed)"),
        ("github --event issue_comment.created --number 7 -o json", 0, '"why": "follower"'),
        ("deploys --assignee ops", 0, "ops (addressed)"),
        ("github --assignee dev --sender dev", 1, "dev is the sender"),
        ("github --assignee stranger", 1, "stranger: no seat matches"),
        ("github --event issues.opend", 1, "did you mean issues.opened?"),
        (f"github --payload {tmp_path}/broken.json", 1, "answered 400"),
        ("github --assignee ops", 3, "add `contact: {github_login: ...}`"),
        ("jira", 3, "this company has: github, generic/deploys"),
    ]

    async def turn(_: Any) -> None:
        return None

    async def main(data: str) -> None:
        node = Node(
            parse_company(COMPANY, env={"SECRET": "s3cret-of-the-test"}),
            turn=turn,
            settings=NodeSettings(api=ApiSettings(port=0)),
            broker=MemoryBroker().client("n1"),
            data=Path(data),
        )
        await node.start()
        try:
            for line, code, text in cases:
                ended = await asyncio.to_thread(run_line, f"webhook test {line} --data {data}")
                printed = "".join(capfd.readouterr())
                assert (ended, text in printed, "s3cret" in printed) == (code, True, False), printed
        finally:
            await node.stop()

    with tempfile.TemporaryDirectory() as data:  # short enough for a socket's path
        asyncio.run(main(data))
