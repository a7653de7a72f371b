"""Puts reviews and comments in the order in which people wrote them, whenever they were read."""

from collections.abc import Collection, Sequence
from datetime import timedelta
from typing import Final

from msgspec.structs import replace

from crewlet.features.approvals.grammar import has_words
from crewlet.features.landing.checks.machine.acts import Act, in_order
from crewlet.features.landing.checks.machine.pull import Review
from crewlet.features.landing.checks.machine.pull_inputs import PullSnapshot
from crewlet.features.landing.forge.description import Subject
from crewlet.features.landing.forge.links import LinkStore

SAME_CLOCK_S: Final = 2.0
"""Clocks that differ by less count as equal, because a forge gives only whole seconds."""


def most_ahead(skew: timedelta) -> timedelta:
    """Return the most that the forge's clock may be ahead, given the measured `skew`."""
    seconds = skew.total_seconds()
    return timedelta(seconds=0 if abs(seconds) < SAME_CLOCK_S else seconds // 1 + 2)


async def ahead_of(skew: timedelta, subjects: Sequence[Subject], links: LinkStore) -> timedelta:
    """Return `most_ahead`, and store it in the items' links, so that copies are shifted alike."""
    ahead_s = most_ahead(skew).total_seconds()
    for one in (one for one in subjects if one.link.ahead_s != ahead_s):
        await links.change(one.item.id, lambda link: replace(link, ahead_s=ahead_s))
    return timedelta(seconds=ahead_s)


def with_reviews(
    seen: PullSnapshot, approvals: Sequence[Review], names: Collection[str], ahead: timedelta
) -> PullSnapshot:
    """Put the reviews on the node's clock, and add the current `approvals` to people's acts.

    An approval with a text that the item has no copy of is words too. That happens before the
    review is copied, and when a text is edited into it later. `names` are those by which a comment
    may address the agent.
    """
    known = seen.consent.acts
    copied = {one.review for one in known if one.is_objection}
    worded = {one.id for one in seen.reviews if not one.is_agents and has_words(one.text, names)}
    added = (
        Act(
            effect="words" if one.id in worded - copied else "courtesy",
            by=one.person,
            at=one.at - ahead,
            review=one.id,
            commit=one.commit,
            is_own=True,
        )
        for one in approvals
    )
    return replace(
        seen,
        consent=replace(seen.consent, acts=in_order([*known, *added])),
        reviews=tuple(replace(one, at=one.at - ahead) for one in seen.reviews),
        past_approvals=tuple(replace(one, at=one.at - ahead) for one in seen.past_approvals),
    )
