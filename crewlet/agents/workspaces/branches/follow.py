"""Decides how a checkout catches up with its repository before a turn. No I/O.

Work that exists only in the checkout is never dropped. The turn is told whatever it would not
expect.
"""

from collections.abc import Iterator
from typing import Literal

from msgspec import Struct

from crewlet.common.wording import counted

type Move = Literal["stay", "reset", "fast-forward"]


class Upstream(Struct, frozen=True, kw_only=True):
    """The commits that a checkout may follow, each '' if there is none.

    - `base`: the head of the base branch, `base_name`.
    - `pushed`: the head of the conversation's own `branch`. `merged` is True if all its commits are
      merged.
    - `pull`: the head of the pull request that the conversation is about, at the ref `pull_name`.
    - `trusted`: that pull request is from a branch of this repository, so its author has write
      access. Code from a fork is never checked out, because the turn might run it with the token in
      reach.
    - `start`: where new work begins in place of the base.
    """

    branch: str
    base_name: str
    base: str
    pushed: str = ""
    merged: bool = False
    pull_name: str = ""
    pull: str = ""
    trusted: bool = False
    wants_pull: bool = True
    start: str = ""

    @property
    def follows(self) -> Literal["pushed", "pull", "base"]:
        if self.pushed and not self.merged:
            return "pushed"
        return "pull" if self.pull and self.trusted and self.wants_pull else "base"

    @property
    def target(self) -> str:
        base = self.start or self.base
        return {"pushed": self.pushed, "pull": self.pull, "base": base}[self.follows]


class CheckoutState(Struct, frozen=True, kw_only=True):
    """A checkout before it follows.

    - `head` is '' before the first commit, and `on` is the branch that is checked out.
    - `changed`: tracked files differ. `own`: the number of commits that were never pushed.
    - `deleted`, `rewritten`: what became of the remote branch since the last turn.
    """

    head: str
    on: str
    changed: bool = False
    own: int = 0
    deleted: bool = False
    rewritten: bool = False


class Distance(Struct, frozen=True, kw_only=True):
    """How many commits of each of `Upstream` a checkout lacks after it has followed."""

    base: int = 0
    pushed: int = 0
    pull: int = 0


def move_of(checkout: CheckoutState, upstream: Upstream) -> Move:
    """Return how the checkout moves to its target. Work that only it has is never dropped."""
    if checkout.on != upstream.branch or upstream.target in ("", checkout.head):
        return "stay"
    if not checkout.changed and not checkout.own:
        return "reset"
    return "fast-forward" if upstream.follows == "pushed" else "stay"


class OwnNote(str):
    """A note with only the node's own words. Other notes quote a name or a command's output."""


def notes_on(
    checkout: CheckoutState, upstream: Upstream, lacks: Distance, *, moved: bool
) -> Iterator[str]:
    """Yield sentences that tell the turn what it would not expect of its checkout ("It").

    `moved` says whether the checkout was just moved to its target.
    """
    if checkout.on != upstream.branch:
        yield f"An earlier turn left it on {checkout.on}, so it was not updated."
    yield from map(OwnNote, _on_commits(checkout, upstream, lacks, moved=moved))


def _on_commits(
    checkout: CheckoutState, upstream: Upstream, lacks: Distance, *, moved: bool
) -> Iterator[str]:
    remote = f"origin/{upstream.branch}"
    base = f"origin/{upstream.base_name}"
    before = f"It was at {checkout.head[:12]} before."
    if checkout.deleted and moved:
        yield f"{remote} was deleted, as after a merge, so the checkout starts anew. {before}"
    elif checkout.deleted:
        yield f"{remote} was deleted, as after a merge. Rebase the newer work onto {base}."
    elif checkout.rewritten:
        done = f"The checkout now has the new commits. {before}" if moved else "Keep that change."
        yield f"{remote} was rewritten by a force-push from elsewhere. {done}"
    elif moved and checkout.head:
        yield f"It was updated to {upstream.target[:12]}, so files may have changed. {before}"
    if lacks.pushed and not upstream.merged:
        commits = counted(lacks.pushed, "commit")
        yield f"It lacks {commits} of {remote}. Merge or rebase before you push; do not force."
    if lacks.base:
        yield f"It is {counted(lacks.base, 'commit')} behind {base}."
    if checkout.changed or checkout.own:
        work = [counted(checkout.own, "unpushed commit")] if checkout.own else []
        work += ["uncommitted changes"] if checkout.changed else []
        yield f"It has {' and '.join(work)} from earlier."
    if upstream.pull_name:
        yield _pull_note(upstream, lacks)


def outdated_note(base: str, merged: str) -> OwnNote:
    return OwnNote(
        f"Its commits up to {merged[:12]} were merged, but its later work could not be put on "
        f"origin/{base}. First commit your edits, run `git rebase --onto origin/{base} "
        f"{merged[:12]}` and force your push. `git merge` could undo your changes."
    )


def _pull_note(upstream: Upstream, lacks: Distance) -> str:
    if not upstream.pull:
        return "It does NOT show the pull request: the repository does not publish its commits."
    if not lacks.pull:
        return f"It contains the pull request's head, {upstream.pull[:12]}."
    note = f"It does NOT show the pull request, whose head is the ref {upstream.pull_name}."
    fork = " That is on no branch of this repository: read it before you run any of it."
    return note if upstream.trusted else note + fork
