"""The node's verdict on a branch, and what a conversation keeps of its checks. No I/O."""

from __future__ import annotations

from typing import Final, Literal

import msgspec
from msgspec import Struct, field, structs

from crewlet.agents.log import ConversationLog
from crewlet.agents.rows import Note
from crewlet.redaction import redacted_for_storage

NOTE: Final = "check"


class Finding(Struct, frozen=True, kw_only=True):
    """The verdict on the branch at `head`. `text` says it in a line, and `output` is the check's.

    `merge` is the commit with which the base got the work. `reason` is that of `WorkChecked`.
    `obstacle` is the part of `text` that says why a pass was not merged, and `doubt` the part
    that says why it needs a person. A pass is `skipped` if its command is known not to have run."""

    verdict: Literal["unchanged", "failed", "passed", "merged"]
    head: str
    text: str
    output: str = ""
    reason: Literal["", "check", "base", "conflict", "unpushed"] = ""
    merge: str = ""
    obstacle: str = ""
    doubt: str = ""
    skipped: bool = False

    def held_by(self, obstacle: str) -> Finding:
        return structs.replace(self.adding(obstacle), obstacle=obstacle)

    def adding(self, sentence: str) -> Finding:
        return structs.replace(self, text=f"{self.text} {sentence}".strip())


class Progress(Struct, kw_only=True, omit_defaults=True):
    """A note of the conversation's log.

    Of the turn that began at the row `start`: its `claims` by item, how often it was `sent_back`,
    what was `found` last, and the head that a person was `asked` about.

    Of the conversation: the head that an earlier turn has `judged`, the number of its `requests`,
    and why its branch `needs_person` until it is merged.
    """

    start: int = 0
    claims: dict[str, str] = field(default_factory=dict)
    sent_back: int = 0
    found: Finding | None = None
    asked: str = ""
    judged: str = ""
    requests: int = 0
    needs_person: str = ""

    @classmethod
    def of(cls, log: ConversationLog) -> Progress:
        noted = msgspec.json.decode(log.note(NOTE) or "{}", type=cls)
        if noted.start == log.start:
            return noted
        was_merged = noted.found is not None and noted.found.verdict == "merged"
        return cls(
            start=log.start,
            judged=noted.judged if noted.found is None else noted.found.head,
            requests=noted.requests,
            needs_person="" if was_merged else noted.needs_person,
        )

    def row(self) -> Note:
        return Note(key=NOTE, text=msgspec.json.encode(self).decode())


def one_line(text: str, limit: int) -> str:
    """Return a text from outside without secrets, line ends and escape codes."""
    text = " ".join(redacted_for_storage(text).split())
    text = "".join(one if one.isprintable() else "\ufffd" for one in text)
    return text if len(text) <= limit else f"{text[:limit]}..."
