"""Puts reviews and comments in the order in which people wrote them, whenever they were read."""

from __future__ import annotations

from collections.abc import Collection
from datetime import timedelta
from typing import Final

from msgspec.structs import replace

from crewlet.features.approvals.grammar import has_words
from crewlet.features.landing.checks.machine.pull_inputs import Seen
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.machine.yes import Remark
from crewlet.features.landing.forge.links import Copy, Links

SAME_CLOCK_S: Final = 2.0
"""Clocks that differ by less count as equal, because a forge gives only whole seconds."""


def most_ahead(skew: timedelta) -> timedelta:
    """Return the most that the forge's clock may be ahead, given the measured `skew`."""
    seconds = skew.total_seconds()
    return timedelta(seconds=0 if abs(seconds) < SAME_CLOCK_S else seconds // 1 + 2)


async def dated(seen: Seen, row: Landing, links: Links, skew: timedelta) -> Seen:
    """Give each copied comment the time of its original, and shift all to the node's clock.

    `seen` is one read of the pull request of the branch `row`. `skew` is how far the forge's clock
    is ahead of the node's.
    """
    ahead = most_ahead(skew)
    copies: dict[int, Copy] = {}
    for item in row.items if seen.remarks else ():
        copies |= {one.position: one for one in (await links.of_item(item.id)).copies}
    remarks = (
        replace(one, at=copy.at - ahead, review=copy.review, is_copied=True)
        if (copy := copies.get(one.position))
        else one
        for one in seen.remarks
    )
    reviews = (replace(one, at=one.at - ahead) for one in seen.reviews)
    past = (replace(one, at=one.at - ahead) for one in seen.past_approvals)
    return replace(seen, remarks=tuple(remarks), reviews=tuple(reviews), past_approvals=tuple(past))


def with_uncopied(seen: Seen, names: Collection[str]) -> Seen:
    """Add a remark for each approving review with a text that the item has no copy of.

    That happens before the review is copied, and when a text is edited into it later. `names` are
    those by which a comment may address the agent.
    """
    copied = {one.review for one in seen.remarks}
    approvals = (one for one in seen.reviews if one.approves and not one.is_agents)
    words = (
        Remark(by=one.person or one.by, position=0, at=one.at, read_at=one.at, review=one.id)
        for one in approvals
        if one.id not in copied and has_words(one.text, names)
    )
    return replace(seen, remarks=(*seen.remarks, *words))
