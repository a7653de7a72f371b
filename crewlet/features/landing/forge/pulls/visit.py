"""`Visit` holds what one look at a pull request needs: its row, its items and the forge."""

from crewlet.features.landing.checks.keeper import Keeper, is_in_turn
from crewlet.features.landing.checks.machine.inputs import Input
from crewlet.features.landing.checks.machine.pull import Pull
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.machine.snapshot import pull_of
from crewlet.features.landing.forge.board import Board
from crewlet.features.landing.forge.description import Subject
from crewlet.features.landing.forge.forges import Forges
from crewlet.features.landing.forge.links import Link, place_of
from crewlet.features.landing.forge.vendors.client import Forge


class Visit:
    """One look at a pull request. `row` is its branch's stored state, as of the last `apply`.

    Code that uses it may raise PostFailed, and the errors of `Keeper` and `Trials`.
    """

    def __init__(self, forges: Forges, forge: Forge, keeper: Keeper, row: Landing) -> None:
        self.forges = forges
        self.forge = forge
        self.keeper = keeper
        self.row = row
        self.host = keeper.host
        self.board = Board(keeper.host)

    @property
    def pull(self) -> Pull:
        return pull_of(self.row)

    @property
    def is_in_turn(self) -> bool:
        return is_in_turn(self.keeper, self.row)

    async def apply(self, given: Input | None = None) -> None:
        self.row = await self.keeper.apply(self.row, given)

    async def subjects(self, *, exact: bool = False) -> list[Subject]:
        """Return the branch's items, each with its link to an issue and a pull request.

        A link into another repository is blanked, because its numbers mean nothing in this one.
        """
        found = []
        for known in self.row.items:
            item = await self.board.item(known.key, stale=not exact)
            if item is None or item.id != known.id:
                continue
            link = await self.forges.links.of_item(item.id)
            if link.place != place_of(self.forge.address):
                link = Link(is_strangers=link.is_strangers)
            found.append(Subject(item, link))
        return found
