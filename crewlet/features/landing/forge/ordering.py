"""Puts reviews and comments in the order in which people wrote them, whenever they were read."""

from collections.abc import Collection, Sequence
from datetime import timedelta
from typing import Final

from msgspec.structs import replace

from crewlet.features.approvals.grammar import has_words
from crewlet.features.landing.checks.machine.acts import Act, sorted_by_time
from crewlet.features.landing.checks.machine.pull import Review
from crewlet.features.landing.checks.machine.pull_inputs import PullSnapshot
from crewlet.features.landing.forge.description import LinkedItem
from crewlet.features.landing.forge.links import LinkStore

SAME_CLOCK_S: Final = 2.0
"""Clocks that differ by less count as equal, because a forge gives only whole seconds."""


def max_clock_offset(skew: timedelta) -> timedelta:
    """Return the most that the forge's clock may be ahead, given the measured `skew`."""
    seconds = skew.total_seconds()
    return timedelta(seconds=0 if abs(seconds) < SAME_CLOCK_S else seconds // 1 + 2)


async def store_clock_offset(
    skew: timedelta, linked_items: Sequence[LinkedItem], links: LinkStore
) -> timedelta:
    """Store `max_clock_offset` in the items' links, and return it. Copied posts use it too."""
    ahead_s = max_clock_offset(skew).total_seconds()
    for one in (one for one in linked_items if one.link.ahead_s != ahead_s):
        await links.change(one.item.id, lambda link: replace(link, ahead_s=ahead_s))
    return timedelta(seconds=ahead_s)


def with_reviews(
    snapshot: PullSnapshot, approvals: Sequence[Review], names: Collection[str], ahead: timedelta
) -> PullSnapshot:
    """Put the reviews on the node's clock, and add the current `approvals` to people's acts.

    An approving review with a text also counts as an objection if the item has no copy of that
    text. That happens before the review is copied, and when a text is edited into it later. `names`
    are those by which a comment may address the agent.
    """
    known = snapshot.consent.acts
    copied = {one.review for one in known if one.is_objection}
    with_text = {
        one.id for one in snapshot.reviews if not one.is_by_agent and has_words(one.text, names)
    }
    added = (
        Act(
            effect="words" if one.id in with_text - copied else "courtesy",
            by=one.person,
            at=one.at - ahead,
            review=one.id,
            commit=one.commit,
            is_own=True,
        )
        for one in approvals
    )
    return replace(
        snapshot,
        consent=replace(snapshot.consent, acts=sorted_by_time([*known, *added])),
        reviews=tuple(replace(one, at=one.at - ahead) for one in snapshot.reviews),
        past_approvals=tuple(replace(one, at=one.at - ahead) for one in snapshot.past_approvals),
    )
