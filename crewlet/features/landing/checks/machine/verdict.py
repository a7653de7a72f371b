"""`CheckResult` is the result of checking a branch, and `CheckNote` is a turn's record of it.

The note is kept in the conversation's log. So a turn that continues after a crash knows what it has
called finished, and how often the check has sent it back. No I/O.

An agent makes a claim when it calls its work finished, for example by moving its item to `done`.
"""

from datetime import datetime
from typing import Final, Literal

import msgspec
from msgspec import Struct, field, structs

from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.rows import Note
from crewlet.common.redaction import redacted_for_storage

NOTE: Final = "check"

NO_ITEM: Final = ""
"""The key of a claim outside the tracker."""

NOT_CHECKED: Final = "not checked"

type Outcome = Literal["unchanged", "failed", "passed", "merged", "not checked"]


class Quote(Struct, frozen=True):
    """The first changed `lines` of a protected file, each with its `+` or `-`.

    `more` counts the other changed lines."""

    path: str
    lines: tuple[str, ...]
    more: int = 0


class CheckResult(Struct, frozen=True, kw_only=True):
    """The result of checking the branch at the commit `head`.

    - `text` says it in a line for people, and `output` is what the check printed.
    - `obstacle` is the part of `text` that says why work that passed was not merged.
    - `doubt` is the part of `text` that says why the change needs a person.
    - `reason` is the kind of failure, as in the event `WorkChecked`.
    - `merge` is the commit with which the base got the work.
    - `skipped`: the check's command is known not to have run.
    - `under_yes`: a person had said yes, so the node has not looked for findings in the change.
    - `tested` is the commit that the check ran on: the merge of `head` into the commit `base`.
    - `settings` is a digest of the seat's `workspace` at that time.
    - The check ended `at` that time, and took `seconds`.
    """

    verdict: Outcome
    head: str
    text: str
    output: str = ""
    reason: Literal["", "check", "base", "conflict", "unpushed"] = ""
    merge: str = ""
    obstacle: str = ""
    doubt: str = ""
    skipped: bool = False
    under_yes: bool = False
    base: str = ""
    tested: str = ""
    settings: str = ""
    at: datetime | None = None
    seconds: float = 0.0
    timed_out: bool = False
    in_setup: bool = False
    on_forge: bool = False
    """The failure is that of CI or of a review, and not of the node's check."""
    quotes: tuple[Quote, ...] = ()
    """Changed lines of protected files. Not in `text`, whose readers may lack access to code."""

    @property
    def reported(self) -> Outcome:
        """The verdict to show. A skipped check is stored as `passed`, but shown as not checked."""
        return NOT_CHECKED if self.skipped and self.verdict == "passed" else self.verdict

    def with_obstacle(self, obstacle: str) -> CheckResult:
        """Return the result with this reason for not merging, in place of any earlier one."""
        bare = structs.replace(self, text=self.text.removesuffix(self.obstacle).strip())
        return structs.replace(bare.with_sentence(obstacle), obstacle=obstacle)

    @property
    def outcome(self) -> str:
        """`text` without the reasons for which the work waits."""
        return " ".join(self.with_obstacle("").text.replace(self.doubt, "").split())

    def merged(self, base_name: str, commit: str) -> CheckResult:
        """Return the result after its merge as `commit`, without the reasons for waiting."""
        text = f"{self.outcome} Merged into {base_name} as {commit[:7]}.".strip()
        return structs.replace(
            self, verdict="merged", merge=commit, text=text, obstacle="", doubt="", quotes=()
        )

    def with_sentence(self, sentence: str) -> CheckResult:
        return structs.replace(self, text=f"{self.text} {sentence}".strip())


class CheckNote(Struct, kw_only=True, omit_defaults=True):
    """What one turn remembers of its claims and checks. The turn began at the log's row `start`.

    - `claims` has the state that the agent has asked for, by item.
    - `progress_at_claim` has how much the agent had read of each item when it made that claim.
    - `taken_back` are the items that it has moved back since.
    - `sent_back` counts the failures that it was sent, and `last_result` is the last.
    - `conflicts` has the commits of the base with which it had a conflict.
    - `reminded`: the node has asked it to claim again.
    - `why_needs_person` says why a person must approve. It outlasts the turn, and counts until the
      branch has a landing (`has_landing`).
    """

    start: int = 0
    claims: dict[str, str] = field(default_factory=dict)
    progress_at_claim: dict[str, tuple[int, ...]] = field(default_factory=dict, name="heard")
    taken_back: set[str] = field(default_factory=set)
    set_back: set[str] = field(default_factory=set)
    """Those of `taken_back` that this very turn had claimed."""
    sent_back: int = 0
    last_result: CheckResult | None = field(default=None, name="found")
    conflicts: list[str] = field(default_factory=list)
    told_act_ids: tuple[str, ...] = field(default=(), name="told")
    """The instructions in the turn's first briefing."""
    is_answered: bool = False
    """An answer has followed the last claim, so that claim is for no later commit."""
    reminded: bool = False
    loss: str = ""
    """The last message about lost edits. Each loss voids the turn's claims only once."""
    why_needs_person: str = field(default="", name="needs_person")
    has_landing: bool = field(default=False, name="has_row")

    @classmethod
    def of(cls, log: ConversationLog) -> CheckNote:
        """Return the current turn's note. A new turn's has only what outlasts turns."""
        noted = msgspec.json.decode(log.note(NOTE) or "{}", type=cls)
        if noted.start == log.start:
            return noted
        was_merged = noted.last_result is not None and noted.last_result.verdict == "merged"
        why_needs_person = "" if was_merged else noted.why_needs_person
        return cls(
            start=log.start, why_needs_person=why_needs_person, has_landing=noted.has_landing
        )

    def row(self) -> Note:
        return Note(key=NOTE, text=msgspec.json.encode(self).decode())


def one_line(text: str, limit: int) -> str:
    """Return a text from outside without secrets, line ends and escape codes."""
    text = " ".join(redacted_for_storage(text).split())
    text = "".join(one if one.isprintable() else "\ufffd" for one in text)
    return text if len(text) <= limit else f"{text[:limit]}..."
