"""The types that show an agent's work to a person: `Work` on an item, `Review` for a decision.

They hold what the node has seen in git, beside what the agent says. They name commits, so they
outlast the checkout. The docstrings of the classes are part of the OpenAPI document.
"""

from datetime import datetime

from msgspec import Struct

from crewlet.agents.workspaces.repository import Commit
from crewlet.features.landing.checks.machine.verdict import CheckResult, Quote
from crewlet.turns.contract.branch import FileChange


class ReadWords(Struct, frozen=True, kw_only=True):
    """One objection, as people read it. It `is_yours` if the person who reviews has written it."""

    by: str
    at: datetime
    where: str  # a phrase such as "on its goal ENG-1"
    text: str
    is_no: bool = False
    is_yours: bool = False


class Work(Struct, frozen=True, kw_only=True):
    """One seat's branch for an item, after its last turn. The diff runs from `start` to `head`.

    - `commits` and `files` may be cut short. Their counts are those of the whole lists.
    - `unpushed` describes the changes that only the checkout has.
    - `check` is the result of the check on this head, or null before the check.
    - `sent_back` is the highest number of failed checks that one turn was sent to mend.

    The other fields are not stored. The node fills them in when it shows the work:

    - `merges`: the seat's `workspace.merge` is not `off`.
    - `approved`: a person has said yes, and the merge is still to come.
    - `mergeable`: a yes would merge it now.
    - `state` is the stage of the merge, such as "waiting", and `base` the branch that it goes into.
    - `waits_for` is a phrase such as "its check".
    - `pull_request` is a URL, and `answer` is the agent's last answer.
    - `reason` says why the node merges it, or has merged it.
    - `words` are people's objections that still count against the merge. If some are beyond the
      limit, `not_quoted` says where to read them.
    - `automerge` is the name of the person by whose automerge it is merged, or ''.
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
    check: CheckResult | None = None
    sent_back: int = 0

    # people/views.py fills these in.
    merges: bool = False
    approved: bool = False
    mergeable: bool = False
    state: str = ""
    base: str = ""
    waits_for: str = ""
    pull_request: str = ""
    answer: str = ""
    reason: str = ""
    words: tuple[ReadWords, ...] = ()
    not_quoted: str = ""
    automerge: str = ""

    @property
    def verdict(self) -> str:
        """The check's result in a word, such as "passed", or '' before the check.

        The merge of the work replaces that word with "merged".
        """
        return "" if self.check is None else self.check.verdict

    @property
    def is_unmerged(self) -> bool:
        return bool(self.unpushed) or (bool(self.files) and self.verdict != "merged")


class Review(Struct, frozen=True, kw_only=True):
    """What a person needs to decide whether `commit` is merged into `base`.

    - `request` is the id of the open request to merge. If it is '', a yes goes to the item `key`.
    - `summary` is the agent's own account of the work.
    - `check` is the check's result, as a line for people.
    - `why` is the reason that the node asks.
    - `findings` says what in the change itself needs a person, such as an edited Makefile.
      `quotes` has the changed lines of such protected files.
    - `words` are all objections that still count against the merge, each with its whole text. A
      yes that has `listing` as its argument `shown` says that its giver has read them.
    - `automerge` is the name of the person who has set automerge, or ''.
    - `pull_request` is a URL, or ''.
    - `is_reworked`: a person has sent back another commit than this one.
    """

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
    listing: str
    automerge: str
    files: tuple[FileChange, ...]
    file_count: int
    pull_request: str
    is_reworked: bool = False
