"""Builds digests from vendor payloads, as if each conversation had waited for a busy seat."""

import json
import sys
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TypeGuard

import msgspec

from crewlet.company import parse_company
from crewlet.events import Event, Trace
from crewlet.events.bodies import ExternalNotification
from crewlet.sources import Notification, Parsed, parse
from crewlet.sources.body import RULE
from crewlet.sources.generic.rule import PREFIX
from crewlet.sources.generic.rule import written as rule_written
from crewlet.turns.messages.coalesce import coalesce
from tests.inbound.inbound_bench import START

# The payload helpers are in tests/sources, which is not a package.
sys.path.append(str(Path(__file__).parents[1] / "sources"))

import chat_payloads
import github_payloads
import vendor_payloads

SHARED = vendor_payloads.SHARED
VENDORS = ("github", "gitlab", "jira", "confluence", "plane", "slack", "mattermost")
SOURCES = (*VENDORS, "generic")
GENERIC = Path(__file__).parent / "generic"
"""A company file with two generic sources, and their deliveries in order."""

ALONE = "whatever stands alone, as if it were one conversation"


def own(source: str) -> Iterable[Parsed]:
    """Parse the project's fixtures of a source, ordered by name."""
    if source == "generic":
        yield from _generic()
    elif source == "github":
        for name in github_payloads.own_names():
            sent = github_payloads.headers(github_payloads.event_of(name))
            yield from parse(source, sent, github_payloads.body(name))
    elif source in chat_payloads.CHATS:
        for name in chat_payloads.own(source):
            yield from chat_payloads.read_all(source, chat_payloads.payload(source, name))
    else:
        for given in vendor_payloads.own(source):
            yield from parse(source, given.headers, given.body)


def _generic() -> Iterable[Parsed]:
    """Parse with the company file's rules, which the webhook edge passes as a header."""
    company = parse_company((GENERIC / "company.yaml").read_bytes(), env={"SECRET": "between us"})
    for each in json.loads((GENERIC / "deliveries.json").read_text()):
        source = each["source"]
        rule = company.integrations.generic[source.removeprefix(PREFIX)].rule
        sent = {"Content-Type": "application/json", RULE: rule_written(rule)}
        yield from parse(source, sent, json.dumps(each["payload"]).encode())


def shared(source: str) -> list[Notification]:
    """A vendor's open payloads that wake a seat, in time order and without vendor duplicates."""
    found: dict[str, Notification] = {}
    for path in sorted((vendor_payloads.SHARED / source).glob("*__*")):
        sent = vendor_payloads.sent(source, path.name)
        for at, one in enumerate(parse(source, sent, path.read_bytes())):
            if _wakes(one):
                found.setdefault(one.occurrence or f"{path.name} {at}", one)
    return sorted(found.values(), key=_happened)


def _happened(notification: Notification) -> datetime:
    stated = notification.metadata.get("timestamp")
    return msgspec.convert(stated, datetime).astimezone(UTC) if stated else START


def partitions(parsed: Iterable[Parsed]) -> dict[str, list[Notification]]:
    """The waking notifications of each conversation that has more than one."""
    return {key: of_one for key, of_one in _by_key(parsed).items() if len(of_one) > 1}


def alone(parsed: Iterable[Parsed]) -> list[Notification]:
    """The waking notifications that are alone in their conversation."""
    return [of_one[0] for of_one in _by_key(parsed).values() if len(of_one) == 1]


def _by_key(parsed: Iterable[Parsed]) -> dict[str, list[Notification]]:
    found: dict[str, list[Notification]] = defaultdict(list)
    for one in parsed:
        if _wakes(one) and one.partition_key:
            found[one.partition_key].append(one)
    return found


def _wakes(one: Parsed) -> TypeGuard[Notification]:
    return isinstance(one, Notification) and one.verdict in ("wake", "follow")


def digest(notifications: Sequence[Notification]) -> str:
    """The digest of these notifications, spaced one minute apart."""
    return coalesce([_event(minute, one) for minute, one in enumerate(notifications)]).digest


def text_of(found: Mapping[str, Sequence[Notification]]) -> str:
    """All digests of a source, each under its partition key."""
    several = [(key, found[key]) for key in sorted(found) if len(found[key]) > 1]
    parts = (f"<!-- {key} -->\n\n{digest(of_one)}\n" for key, of_one in several)
    return "\n\n".join(parts)


def _event(minute: int, notification: Notification) -> Event:
    why = "addressed" if notification.verdict == "wake" else "follower"
    body = ExternalNotification(notification=msgspec.to_builtins(notification), why=why)
    return Event.new(
        "external_notification",
        id=f"e{minute}",
        at=START + timedelta(minutes=minute),
        trace=Trace.root(),
        source=notification.source,
        body=body,
    )
