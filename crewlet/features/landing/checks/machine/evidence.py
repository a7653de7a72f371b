"""The types that show an agent's work to a person: `Work` on an item, `Review` for a decision.

They hold what the node has seen in git, beside what the agent says. They name commits, so they
outlast the checkout.
"""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct

from crewlet.agents.workspaces.repository import Commit
from crewlet.features.landing.checks.machine.consent import Words
from crewlet.features.landing.checks.machine.verdict import Finding, Quote
from crewlet.turns.contract.branch import FileChange


class Work(Struct, frozen=True, kw_only=True):
    """One seat's branch for an item, after its last turn. The diff runs from `start` to `head`.

    `unpushed` describes what only the checkout has. `check` is the verdict on this head, if any.

    Only a reader gets the rest. `merges`: the seat's `workspace.merge` is on. `approved`: a
    yes waits for its merge. `mergeable`: a yes would merge it. `state`, `base`, `waits_for` and the
    agent's `answer` are those of its landing, and `pull_request` is a URL. `reason` says why
    the node merges it, or has done so. `words` are those that stand in its lineage, and
    `automerge` names who has set that.
    """

    seat: str
    branch: str
    start: str = ""
    head: str = ""
    commits: tuple[Commit, ...] = ()
    commit_count: int = 0
    files: tuple[FileChange, ...] = ()
    file_count: int = 0
    unpushed: str = ""
    check: Finding | None = None
    sent_back: int = 0
    merges: bool = False
    approved: bool = False
    mergeable: bool = False
    state: str = ""
    base: str = ""
    waits_for: str = ""
    pull_request: str = ""
    answer: str = ""
    reason: str = ""
    words: tuple[Words, ...] = ()
    automerge: str = ""

    @property
    def verdict(self) -> str:
        return "" if self.check is None else self.check.verdict

    @property
    def is_unmerged(self) -> bool:
        return bool(self.unpushed) or (bool(self.files) and self.verdict != "merged")


class ReadWords(Struct, frozen=True, kw_only=True):
    """What a person has written about the work. It `is_yours` if the reader has written it."""

    by: str
    at: datetime
    where: str
    text: str
    is_yours: bool


class Review(Struct, frozen=True, kw_only=True):
    """What a person needs to decide whether `commit` is merged into `base`.

    `request` is the id of the request that waits. Without one, the yes goes to the item `key`.
    `summary` is the agent's own. `check` is the verdict, `why` the reason that the node asks,
    and `findings` what needs a person in the change, with the `quotes` of its protected files."""

    request: str
    key: str
    title: str
    seat: str
    branch: str
    base: str
    commit: str
    summary: str
    check: str
    why: str
    findings: str
    quotes: tuple[Quote, ...]
    words: tuple[ReadWords, ...]
    automerge: str
    files: tuple[FileChange, ...]
    file_count: int
    pull_request: str
