"""Finds what a founder would need a glossary for."""

import re

from crewlet.common.display_names import WORDS
from crewlet.events import types
from crewlet.features.monitoring.alarms.alarm import CODES

_NAMES = {*types.DECLARED, *CODES, *(name for table in WORDS.values() for name in table)}
# The other wire names, such as `paused`, are plain words themselves.
_WIRE = {"ack", "nak", "suspend", "abandon", "defer", "stale", "linearizable", "misconfigured"}
_KINDS = {
    "wire name": "|".join(re.escape(one) for one in _NAMES if one in _WIRE or not one.isalpha()),
    "key": r"CREWLET_\w+_LOG|(?:tracker|chat|event|operator|pages):\w+|\w+__\w+|item\.\w+",
    "subject": r"crewlet(?:\.\w+)+",
    "command": r"crewlet (?!backup)[a-z]+",  # a backup has no button
    "id": r"turn-\w+|[0-9a-f]{8}-[0-9a-f]{4}|[0-9a-f]{16,}|[a-z]+:\d{8,}",
    # The dashboard says agent or person, message, failed message, and item.
    "second name": r"(?i:seats?|mail|mailbox|tasks?|dead letters?|work items?|nodes? answered)",
}
_JARGON = re.compile(rf"(?<![\w-])(?:{'|'.join(_KINDS.values())})\b")


def jargon_in(text: str) -> list[str]:
    return _JARGON.findall(text)
