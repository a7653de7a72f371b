"""Reads a seat's state from the text of a node before 0.4.0, which reports no fields."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from typing import Final

from crewlet.remedies import remedies_in, remedy
from crewlet.turns.condition import Condition, braked
from crewlet.turns.outage import HOLDS

_CODES: Final = {"failing": "retry", "waiting": "slot", "on": "silent"}
_SAME: Final = ("working", "stuck", "silent", "absent", "detached")
_BRAKES: Final = re.compile(r"resting \((.*?)\)(?:: (.*))?", re.DOTALL)
_SINCE: Final = re.compile(r"\w+ since (\d{4}-\d\d-\d\d \d\d:\d\d:\d\d) UTC")
_OUTAGE: Final = re.compile(r"\w+ since [^(]+\((.*?)\)(?:; (.*))?; next try .*", re.DOTALL)


def condition_in(text: str, handle: str) -> Condition:
    if found := _BRAKES.fullmatch(text):
        brakes = found[1].split(", ")
        holds = [one.removeprefix("held: ") for one in brakes if one.startswith("held: ")]
        brake = braked(holds, brakes)
        return outage_in(found[2] or "", brake.code, handle) if brake.code in HOLDS else brake
    word, _, rest = text.partition(" ")
    code = word if word in _SAME else _CODES.get(word, "idle")
    return Condition(code, rest[1:-1] if rest.startswith("(") else "")


def outage_in(text: str, hold: str, handle: str) -> Condition:
    began = _SINCE.match(text)
    since = datetime.fromisoformat(began[1]).replace(tzinfo=UTC) if began else None
    found = _OUTAGE.fullmatch(text)
    why, advice = found.groups("") if found else (text, "")
    remedies = remedies_in(advice)
    if advice.startswith("raise the budget"):
        remedies += (remedy("spend", "--seat", handle),)
    return Condition(hold, text, since=since, why=why, advice=advice, remedies=remedies)
