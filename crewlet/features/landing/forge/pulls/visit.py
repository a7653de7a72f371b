"""`Visit` holds what the node needs while it reads one pull request and acts on it."""

from crewlet.features.landing.checks.machine.inputs import Input
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.pull import Pull
from crewlet.features.landing.checks.machine.snapshot_rules import pull_of
from crewlet.features.landing.checks.merging.controller import LandingController, is_in_turn
from crewlet.features.landing.forge.description import LinkedItem
from crewlet.features.landing.forge.forges import Forges
from crewlet.features.landing.forge.links import ForgeLink, repository_key
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.features.landing.forge.vendors.client import Forge


class Visit:
    """A pull request with its forge and items. `landing` is its state as of the last `apply`.

    Code that uses it may raise PostFailed, and the errors of `LandingController` and `CheckRunner`.
    """

    def __init__(
        self, forges: Forges, forge: Forge, controller: LandingController, landing: Landing
    ) -> None:
        self.forges = forges
        self.forge = forge
        self.controller = controller
        self.landing = landing
        self.host = controller.host
        self.tracker = ForgeTracker(controller.host)

    @property
    def pull(self) -> Pull:
        return pull_of(self.landing)

    @property
    def is_in_turn(self) -> bool:
        return is_in_turn(self.controller, self.landing)

    async def apply(self, input: Input | None = None) -> None:
        self.landing = await self.controller.apply(self.landing, input)

    async def linked_items(self, *, exact: bool = False) -> list[LinkedItem]:
        """Return the branch's items, each with its link to an issue and a pull request.

        A link into another repository is blanked, because its numbers mean nothing in this one.
        """
        found = []
        for known in self.landing.items:
            item = await self.tracker.item(known.key, stale=not exact)
            if item is None or item.id != known.id:
                continue
            link = await self.forges.links.of_item(item.id)
            if link.repository != repository_key(self.forge.address):
                link = ForgeLink(is_by_stranger=link.is_by_stranger)
            found.append(LinkedItem(item, link))
        return found
