"""What the node reads from a forge, in the same form for each vendor. No I/O."""

from __future__ import annotations

from typing import Literal, TypeAlias

from msgspec import Struct

JobState: TypeAlias = Literal["running", "green", "red", "cancelled"]


class Repository(Struct, frozen=True, kw_only=True):
    default_branch: str
    can_push: bool
    has_issues: bool


class Protection(Struct, frozen=True, kw_only=True):
    closed_to_pushes: bool
    required_approvals: int


class PullRequest(Struct, frozen=True, kw_only=True):
    """`head` is a commit and `base` a branch. `merge` is the commit that the merge has made."""

    number: int
    url: str = ""
    state: Literal["open", "closed", "merged"] = "open"
    is_draft: bool = False
    head: str
    base: str
    body: str = ""
    merge: str = ""
    merged_by: str = ""


class Job(Struct, frozen=True, kw_only=True):
    """One result of CI. `log` is the id of its log, if the list of results names one."""

    name: str
    state: JobState
    description: str = ""
    url: str = ""
    log: int = 0


class Review(Struct, frozen=True, kw_only=True):
    """A user's latest verdict: an approval of `commit`, or else a request for changes."""

    by: str
    commit: str
    approves: bool


class MergeResult(Struct, frozen=True):
    """`behind`: the forge demands that the branch contain the newest base."""

    outcome: Literal["merged", "queued", "behind", "refused"]
    reason: str = ""
