"""A node's status relative to the active revision: applied, behind or stuck."""

from typing import Final, Literal

from msgspec import Struct
from msgspec.structs import replace

from crewlet.node.revisions.revision import Revision

TRIES: Final = 3
"""How often a node tries to apply a revision. A missing program may be installed meanwhile."""

type State = Literal["applied", "behind", "stuck"]


class RevisionStatus(Struct, frozen=True, kw_only=True):
    """The revision of the company that a node runs, and the one that it failed to apply.

    - `number` and `digest` identify the running revision. `number` is 0 if the node runs a company
      that is not a revision.
    - `wanted` is the number of the revision that failed, or 0 if none did.
    - `tries` counts the failed tries to apply it, and `reason` says why the last one failed.
    """

    number: int = 0
    digest: str = ""
    wanted: int = 0
    tries: int = 0
    reason: str = ""

    @property
    def state(self) -> State:
        if not self.wanted:
            return "applied"
        return "stuck" if self.tries >= TRIES else "behind"

    def is_at(self, active: Revision) -> bool:
        """Whether the node runs exactly this revision."""
        return (self.number, self.digest) == (active.number, active.digest)

    def tries_now(self, active: Revision) -> bool:
        """Whether to try this revision: it differs from the running one and has tries left.

        A lower number also counts, because the store may have been recreated.
        """
        if self.is_at(active):
            return False
        return self.wanted != active.number or self.tries < TRIES

    def taken(self, active: Revision) -> RevisionStatus:
        """Return the status of a node that has applied this revision."""
        return RevisionStatus(number=active.number, digest=active.digest)

    def refused(self, active: Revision, reason: str) -> RevisionStatus:
        """Count a failed try. The node keeps its current revision."""
        tries = self.tries + 1 if self.wanted == active.number else 1
        return replace(self, wanted=active.number, tries=tries, reason=reason)

    def afresh(self) -> RevisionStatus:
        """Reset the count of tries, because an operator has asked for the revision again."""
        return replace(self, tries=0)
