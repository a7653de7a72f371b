"""`Branch` describes what a turn has pushed, and puts that into the line beside its answer.

The node reads it from git. So a person sees what was really committed, whatever the model says.
"""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from crewlet.common.redaction import redacted_for_storage

NO_CHANGE: Final = "no change"
NAMED_FILES: Final = 8
NAME_CHARS: Final = 120


class FileChange(Struct, frozen=True):
    """A changed file, with its numbers of added and removed lines. They are None if it is
    binary.
    """

    path: str
    added: int | None
    removed: int | None

    def __str__(self) -> str:
        counts = "(binary)" if self.added is None else f"+{self.added} -{self.removed}"
        return f"{shown(self.path)} {counts}"


class MergeRecord(Struct, frozen=True):
    """A branch was merged up to `head`. The base has had that work since its `commit`."""

    head: str
    commit: str


class Branch(Struct, frozen=True, kw_only=True):
    """The state of a turn's branch, in the repository and in the checkout.

    - `head`, `base`: the commits of the branch and of its base in the repository, or empty.
    - `files`: what `head` changes.
    - `from_elsewhere`: `head` was not pushed from this checkout.
    - `others`: further branches that were pushed from the checkout.
    - `unpushed`: describes the work that only the checkout has.
    - `left`: the first few paths that are changed and not committed.
    - `refusal`: why the last push has failed.
    - `starts`: the commits of the base that the checkout was given.
    """

    name: str
    head: str = ""
    base: str = ""
    files: tuple[FileChange, ...] = ()
    unpushed: str = ""
    others: tuple[str, ...] = ()
    from_elsewhere: bool = False
    refusal: str = ""
    starts: tuple[str, ...] = ()
    left: tuple[str, ...] = ()

    @property
    def unpushed_and_why(self) -> str:
        if not self.refusal:
            return self.unpushed
        return f"{self.unpushed}; the push failed: {' '.join(self.refusal.split())}"

    def was_pushed_since(self, before: str) -> bool:
        """Whether the checkout has pushed work after its head was `before`."""
        is_new = self.head not in ("", before) and not self.from_elsewhere
        return is_new and bool(self.files or before)

    def line(self, before: str = "") -> str:
        """Return the line for people, such as "pushed 1a2b3c4 to dev/ENG-7: app.py +3 -1".

        `before` is the head at the turn's start, so that no turn gets credit for older work.
        """
        parts = [f"not pushed: {self.unpushed_and_why}"] if self.unpushed else []
        if self.others:
            parts.append(f"pushed to {listed([shown(name) for name in self.others])}")
        files = listed(self.files) or "no difference from the base"
        pushed = f"{self.head[:7]} to {self.name}: {files}"
        if self.was_pushed_since(before):
            parts.append(f"pushed {pushed}")
        elif self.files:
            parts = [*(parts or [NO_CHANGE]), f"earlier pushed {pushed}"]
        return "; ".join(parts) or NO_CHANGE


def with_subject(line: str) -> str:
    """Expand the line "no change", for a reader who may not know that the seat has a checkout."""
    return f"{NO_CHANGE} in the repository" if line == NO_CHANGE else line


def listed(things: Sequence[object], limit: int = NAMED_FILES) -> str:
    more = f" and {len(things) - limit} more" if len(things) > limit else ""
    return ", ".join(map(str, things[:limit])) + more


def shown(name: str) -> str:
    """Make the name of a file or branch safe to show: masked, short and on one line.

    An agent chose the name, so it may have line ends, escape codes or a secret.
    """
    name = redacted_for_storage(name)
    if len(name) > NAME_CHARS:
        name = f"...{name[-NAME_CHARS:]}"
    return name if name.isprintable() and ";" not in name else repr(name)
