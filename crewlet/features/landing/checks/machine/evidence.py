"""The types that show an agent's work to a person: `Work` on an item, `Review` for a decision.

They hold what the node has seen in git, beside what the agent says. They name commits, so they
outlast the checkout. The docstrings of the classes are part of the OpenAPI document.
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
    # A long list of commits or files is cut short. Its count is that of the whole list.
    commits: tuple[Commit, ...] = ()
    commit_count: int = 0
    files: tuple[FileChange, ...] = ()
    file_count: int = 0
    unpushed: str = ""
    check: Finding | None = None  # the whole result of the check, or None before the check
    sent_back: int = 0  # the most failed checks that one turn was sent to mend

    # The fields below are empty in the store. people/views.py fills them in for display, from the
    # company file and from the branch's stored state, its `Landing`.
    merges: bool = False
    approved: bool = False
    mergeable: bool = False
    state: str = ""  # a `State` of row.py, such as "waiting"
    base: str = ""
    waits_for: str = ""  # a phrase such as "its check", or ''
    pull_request: str = ""
    answer: str = ""
    reason: str = ""
    words: tuple[Words, ...] = ()  # people's objections that still count against the merge
    automerge: str = ""  # the name of the person who has set `automerge`, or '' if it is not set

    @property
    def verdict(self) -> str:
        """The check's result in a word, such as "passed", or '' before the check.

        The merge of the work replaces that word with "merged".
        """
        return "" if self.check is None else self.check.verdict

    @property
    def is_unmerged(self) -> bool:
        return bool(self.unpushed) or (bool(self.files) and self.verdict != "merged")


# A `Words` as a `Review` shows it. Its "reader" is the person who has asked for the review.
class ReadWords(Struct, frozen=True, kw_only=True):
    """What a person has written about the work. It `is_yours` if the reader has written it."""

    by: str
    at: datetime
    where: str  # a phrase such as "on its goal ENG-1"
    text: str
    is_yours: bool


class Review(Struct, frozen=True, kw_only=True):
    """What a person needs to decide whether `commit` is merged into `base`.

    `request` is the id of the request that waits. Without one, the yes goes to the item `key`.
    `summary` is the agent's own. `check` is the verdict, `why` the reason that the node asks,
    and `findings` what needs a person in the change, with the `quotes` of its protected files."""

    request: str  # '' if no request to merge is open
    key: str  # '' if the branch has no item
    title: str
    seat: str
    branch: str
    base: str
    commit: str
    summary: str
    check: str  # the check's result as a line for people; `Work.check` has it as an object
    why: str
    findings: str  # '' if nothing in the change itself needs a person
    quotes: tuple[Quote, ...]
    words: tuple[ReadWords, ...]  # people's objections that still count against the merge
    automerge: str  # the name of the person who has set `automerge`, or '' if it is not set
    files: tuple[FileChange, ...]
    file_count: int
    pull_request: str  # a URL, or ''
