"""Finds the pull request that a turn is about. No I/O."""

import re
from typing import Final

from msgspec import Struct

from crewlet.turns.contract.turn import Turn

ITEM_NAME: Final = "[a-z][a-z0-9]{0,39}-[0-9]{1,12}"
"""An item's key in the name of its branch."""

_LOGINS: Final = {"gitlab": "gitlab_username"}
_THREAD: Final = re.compile(r"\w+:(?P<repo>.+)(?P<sign>[#!])(?P<number>[0-9]{1,15})")
"""The conversation of an issue or pull request, as `github:acme/app#7`. GitLab's has `!`."""


class OwnPullRequest(Struct, frozen=True):
    """`head` is its branch, if the webhook names it. `ref` is where GitHub publishes its commit."""

    head: str
    ref: str


def own_pull_request(turn: Turn) -> OwnPullRequest | None:
    """Return the pull request of the turn's events, if the seat's own account opened it.

    Any user can name a branch like the seat's, so another author's is not followed.
    """
    for event in reversed(turn.events):
        facts = event.metadata
        login = turn.seat.contact.get(_LOGINS.get(event.source, f"{event.source}_login"), "")
        if not login or str(facts.get("author", "")).lower() != login.lower():
            continue
        if head := facts.get("head"):
            return OwnPullRequest(str(head), "")
        if facts.get("is_pull_request"):
            return OwnPullRequest("", f"refs/pull/{facts.get('number')}/head")
    return None


def pull_ref(turn: Turn, url: str) -> str:
    """Return the ref at which the repository publishes the turn's pull request, or ''."""
    thread = _THREAD.fullmatch(turn.conversation.conversation_identity)
    if thread is None or not _may_be(thread["repo"], url):
        return ""
    if thread["sign"] == "!":
        return f"refs/merge-requests/{thread['number']}/head"
    is_pull = any(event.metadata.get("is_pull_request") for event in turn.events)
    return f"refs/pull/{thread['number']}/head" if is_pull else ""


def _may_be(repo: str, url: str) -> bool:
    """Whether `url` may be the repository named `repo`.

    A path on this machine, or a URL without an owner, may be a mirror of any repository.
    """
    if url.startswith(("/", "file://")):
        return True
    path = url.partition("://")[2].partition("/")[2] if "://" in url else url.partition(":")[2]
    path = path.strip("/").removesuffix(".git").lower()
    return "/" not in path or f"/{path}".endswith(f"/{repo.lower()}")


def is_branch_of(handle: str, branch: str) -> bool:
    """Whether the name has the form of the seat's conversation branches."""
    form = rf"crewlet/{re.escape(handle)}/([a-z0-9-]{{1,40}}-[0-9a-f]{{10}}|{ITEM_NAME})"
    return re.fullmatch(form, branch) is not None
