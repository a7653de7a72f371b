"""A lesson's stored row, and the changes that it allows. No I/O.

A seat reads its lessons, as rules, in all its conversations. The row has the versions that were
decided, of which at most one is in force, and at most one proposed version that waits for a person.
"""

import hashlib
import re
from collections import Counter
from collections.abc import Callable, Collection
from datetime import datetime, timedelta
from itertools import groupby
from typing import Final, Literal

from msgspec import Struct
from msgspec.structs import replace

from actors.admin import Refused
from crewlet.common.redaction import redacted_for_storage

# The most characters of a key, a text, a skill's draft, a quote, and a tool, skill or account.
MAX_KEY: Final = 80
MAX_TEXT: Final = 500
MAX_DRAFT: Final = 8000
MAX_QUOTE: Final = 300
MAX_SCOPE: Final = 128
MAX_VERSIONS: Final = 10
"""How many versions of one lesson are kept."""
# The most lessons of each kind that one seat may have. LIMITS names the first three kinds.
MAX_LESSONS: Final = 50
MAX_SCOPED: Final = 150
MAX_PROPOSALS: Final = 10
MAX_REFUSED: Final = 300

LIMITS: Final = {
    "active lessons": MAX_LESSONS,
    "active lessons for a tool, a skill or an account": MAX_SCOPED,
    "open proposals": MAX_PROPOSALS,
}

PROPOSAL_LIFETIME: Final = timedelta(days=30)
"""How long a proposal waits for a person before it expires."""

BARRED_FOR: Final = timedelta(days=90)
"""How long an agent cannot propose a lesson again after it was rejected or removed."""

DRAFT: Final = "skill:"
"""Starts the key of a proposal whose acceptance writes a skill."""

_BLANK: Final = re.compile(
    "[\u034f\u115f\u1160\u17b4\u17b5\u3164\ufe00-\ufe0d\uffa0\U000e0100-\U000e01ef]"
)
"""Fillers and variation selectors, which count as printable and show nothing."""

type State = Literal["active", "proposed", "rejected", "removed"]
type Source = Literal["person", "agent", "unknown"]


class Version(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One text of a lesson, and its origin. The `Lesson` gives it its number, `version`.

    - `root` is the conversation that its turn served, also through questions to colleagues. An
      erasure finds the version by it.
    - `event` is the id of the message that had the line `remember:`.
    - `tool`, `skill` and `about` limit the lesson to a tool, a skill or a sender, such as
      `github:ada`.
    - `removes` is true for a proposal to remove the active lesson.
    - `draft` is true for a proposal of a skill.
    - `supersedes` has the keys of the lessons that a draft is made of.
    - `made_from` has the turns and the roots of all that a draft is made of, for an erasure.
    - `decided_at` is when a person last accepted, rejected or undid it.
    """

    version: int = 0
    state: State
    text: str
    source: Source
    at: datetime
    by: str = ""
    turn_id: str = ""
    conversation: str = ""
    root: str = ""
    event: str = ""
    quote: str = ""
    tool: str = ""
    skill: str = ""
    about: str = ""
    removes: bool = False
    draft: bool = False
    supersedes: tuple[str, ...] = ()
    made_from: tuple[str, ...] = ()
    accepted_by: str = ""
    rejected_by: str = ""
    undone_by: str = ""
    decided_at: datetime | None = None

    @property
    def scope(self) -> tuple[str, str, str]:
        """What the lesson is limited to: a tool, a skill or a sender. At most one is set."""
        return self.tool, self.skill, self.about

    def root_at(self, handle: str) -> str:
        """Return `root`, or if none was stored, `HANDLE/CONVERSATION` for the seat `handle`."""
        return self.root or (self.conversation and f"{handle}/{self.conversation}")

    def says_the_same(self, other: Version | None) -> bool:
        if other is None:
            return False
        return (self.text, self.scope, self.removes) == (other.text, other.scope, other.removes)

    def written_to(self, row: Lesson) -> Lesson:
        return row.written(self)

    def proposed_to(self, row: Lesson) -> Lesson:
        return row.proposed(self)


class Lesson(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """All that is stored under one key of a seat. Each change returns a new row.

    - `count` is the highest number that a version was given.
    - `versions` are the decided ones, oldest first.
    - `proposal` is the version that waits for a person, if any.
    - `seen` has the ids of the turns that proposed its text again.
    """

    handle: str
    key: str
    count: int = 0
    versions: tuple[Version, ...] = ()
    proposal: Version | None = None
    seen: tuple[str, ...] = ()

    @property
    def id(self) -> str:
        return f"{self.handle}/{self.key}"

    @property
    def active(self) -> Version | None:
        """The version that holds now: the latest that was neither rejected nor undone.

        None if there is none, or if that version removed the lesson.
        """
        in_force = (v for v in reversed(self.versions) if v.state != "rejected" and not v.undone_by)
        latest = next(in_force, None)
        return latest if latest is not None and latest.state == "active" else None

    @property
    def decided_at(self) -> datetime | None:
        return max((one.decided_at or one.at for one in self.versions), default=None)

    @property
    def is_closed(self) -> bool:
        return self.active is None and self.proposal is None

    @property
    def is_refused(self) -> bool:
        """Whether the lesson is not in force, and a person had a part in its history.

        Such a row is kept for BARRED_FOR, and is not pruned earlier.
        """
        by_person = (one.decided_at or one.source == "person" for one in self.versions)
        return self.is_closed and any(by_person)

    def as_of(self, now: datetime) -> Lesson:
        """Return the row without what has expired."""
        row = self
        if row.proposal is not None and now - row.proposal.at >= PROPOSAL_LIFETIME:
            row = replace(row, proposal=None, seen=())
        if row.is_closed and now - (row.decided_at or now) >= BARRED_FOR:
            row = replace(row, versions=())
        return row

    def written(self, new: Version, *, again: bool = False) -> Lesson:
        """Make `new` the active version, or with the state `removed` end the lesson.

        With `again`, a text that is active already gets a new version too."""
        if new.event and any(one.event == new.event for one in self.versions):
            # This message has been applied before. A rerun of its turn must not bring back what was
            # undone since.
            return self
        # A person's repeat does get a new version. That makes it the latest lesson, which wins over
        # others.
        is_repeat = new.says_the_same(self.active) and not (new.event or again)
        changes_nothing = self.active is None if new.state == "removed" else is_repeat
        if changes_nothing:
            return self
        settled = replace(self, proposal=None) if new.says_the_same(self.proposal) else self
        return settled._with_version(replace(new, version=self.count + 1))

    def proposed(self, new: Version) -> Lesson:
        """Make `new` the open proposal.

        Raises Refused if it is not a person's, and the lesson was rejected, removed or undone
        within BARRED_FOR.
        """
        if new.says_the_same(self.active) or (new.removes and self.active is None):
            return self
        if (old := self.proposal) is not None and new.says_the_same(old):
            is_known = new.turn_id in (old.turn_id, *self.seen)
            seen = self.seen if is_known else (*self.seen, new.turn_id)
            return replace(self, seen=seen[-MAX_VERSIONS:])
        if new.source != "person" and self._is_barred(new.at):
            why = f"the lesson {self.key!r} was rejected or removed in the last 90 days"
            raise Refused("barred", why)
        number = self.count + 1
        proposal = replace(new, state="proposed", version=number)
        return replace(self, count=number, proposal=proposal, seen=())

    def _is_barred(self, now: datetime) -> bool:
        if not self.versions:
            return False
        last = self.versions[-1]
        is_refusal = last.state != "active" or bool(last.undone_by)
        return is_refusal and now - (last.decided_at or last.at) < BARRED_FOR

    def open_proposal(self, version: int = 0) -> Version:
        """Return the open proposal.

        Raises Refused if there is none, or if `version` is not 0 and names another version.
        """
        if self.proposal is None:
            raise Refused("not_so", f"{self.id} has no open proposal; see `crewlet lesson ls`")
        if version not in (0, self.proposal.version):
            now = f"it is now version {self.proposal.version}; read it again"
            raise Refused("conflict", f"the proposal {self.id} has changed: {now}")
        return self.proposal

    def accepted(self, by: str, at: datetime, version: int = 0, text: str = "") -> Lesson:
        """Accept the open proposal, with `text` in place of its own if that is given.

        An accepted draft becomes a skill, so it does not stay as an active lesson.
        """
        old = self.open_proposal(version)
        state: State = "removed" if old.removes or old.draft else "active"
        new = replace(old, state=state, text=text or old.text, accepted_by=by, decided_at=at)
        return replace(self, proposal=None)._with_version(new)

    def rejected(self, by: str, at: datetime, version: int = 0) -> Lesson:
        new = replace(self.open_proposal(version), state="rejected", rejected_by=by, decided_at=at)
        return replace(self, proposal=None)._with_version(new)

    def undone(self, by: str, at: datetime, chosen: Callable[[Version], bool]) -> Lesson:
        """Take back the chosen versions, so that the latest other one holds again."""
        versions = tuple(
            replace(one, undone_by=by, decided_at=at) if _can_undo(one) and chosen(one) else one
            for one in self.versions
        )
        row = replace(self, versions=versions)
        return row.rejected(by, at) if row.proposal is not None and chosen(row.proposal) else row

    def latest_undone(self, by: str, at: datetime) -> Lesson:
        """Take back the last change. Equal versions in a row count as one change."""
        in_force = filter(_can_undo, reversed(self.versions))
        changes = groupby(in_force, lambda one: (one.state, one.text, one.scope))
        latest = next((list(versions) for _, versions in changes), [])
        return self.undone(by, at, lambda one: one in latest)

    def _with_version(self, new: Version) -> Lesson:
        """Append a version. Beyond MAX_VERSIONS, the oldest one that is not active is dropped."""
        row = replace(self, versions=(*self.versions, new), count=max(self.count, new.version))
        if len(row.versions) <= MAX_VERSIONS:
            return row
        oldest = next(one for one in row.versions if one is not row.active)
        return replace(row, versions=tuple(one for one in row.versions if one is not oldest))


def _can_undo(one: Version) -> bool:
    return one.state != "rejected" and not one.undone_by and not one.draft


def check_limits(others: Collection[Lesson], old: Lesson, new: Lesson) -> None:
    """Raise Refused if the change from `old` to `new` passes a limit of the seat."""
    used = Counter(kind for one in others for kind in _kinds(one))
    for kind in _kinds(new) - _kinds(old):
        if used[kind] >= LIMITS[kind]:
            raise Refused("full", f"{new.handle} has {LIMITS[kind]} {kind}, which is the limit")
    # Rows that people have refused are kept for long. Once there are too many, an agent may begin
    # no further lesson.
    added = None if old.versions or old.proposal else new.active or new.proposal
    if added and added.source != "person" and sum(one.is_refused for one in others) >= MAX_REFUSED:
        what = f"{MAX_REFUSED} lessons that people rejected or removed in the last 90 days"
        raise Refused("full", f"{new.handle} has {what}, which is the limit")


def _kinds(row: Lesson) -> set[str]:
    """Return the keys of LIMITS that this lesson counts against."""
    general, scoped, proposals = LIMITS
    kinds = set() if row.active is None else {scoped if any(row.active.scope) else general}
    return kinds if row.proposal is None else {*kinds, proposals}


def one_line(value: object) -> str:
    """Return a text as one line, without known secrets and invisible characters.

    With a line break, a lesson could pose as two in the prompt. Invisible characters could hide
    text from the person who accepts it.
    """
    text = " ".join(value.split()) if isinstance(value, str) else ""
    return redacted_for_storage("".join(filter(_is_visible, _BLANK.sub("", text))).strip())


def _is_visible(character: str) -> bool:
    return character.isprintable() or character in "\u200c\u200d"  # Persian and emoji need these


def checked(name: str, value: object, most: int, *, required: bool = True) -> str:
    """Return a field on one line. Raises Refused if it is too long, or missing."""
    text = one_line(value)
    if len(text) > most or (required and not text) or not isinstance(value, str | None):
        raise Refused("bad_args", f"`{name}` must be a text of 1 to {most} characters", exit=2)
    return text


def checked_key(value: object) -> str:
    if (key := checked("key", value, MAX_KEY)).startswith(DRAFT):
        raise Refused("bad_args", f"only the key of a skill's draft starts with {DRAFT}", exit=2)
    return key


def scoped(version: Version, tool: object, skill: object, about: object) -> Version:
    """Return the version with its scope. Raises Refused for an invalid one."""
    given = {"tool": tool, "skill": skill, "about": about}
    scope = {name: checked(name, one, MAX_SCOPE, required=False) for name, one in given.items()}
    if sum(map(bool, scope.values())) > 1:
        raise Refused("bad_args", "give at most one of `tool`, `skill` and `about`", exit=2)
    if scope["about"] and not all(scope["about"].partition(":")):
        raise Refused("bad_args", "`about` is an account such as github:ada", exit=2)
    return replace(version, **scope)


def key_for(text: str) -> str:
    """Return a key for a lesson that was given none. Equal texts get the same."""
    return hashlib.sha256(text.encode()).hexdigest()[:8]


def key_of(row: Lesson) -> str:
    """The row's key in the bucket `memory`."""
    return f"{row.handle}.{digest(row.key)}"


def digest(key: str) -> str:
    return hashlib.sha256(key.encode(errors="replace")).hexdigest()[:32]
