"""Reads the reviews that bots have left on a pull request, so that the agent can be sent them.

No rights are checked, because an app can review only in a repository that has installed it.
"""

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from crewlet.common.redaction import redacted
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.pull import BotReview
from crewlet.features.landing.checks.machine.snapshot_rules import pull_of
from crewlet.features.landing.forge.description import LinkedItem
from crewlet.features.landing.forge.issues import line_of
from crewlet.features.landing.forge.links import LinkStore
from crewlet.features.landing.forge.markup import within
from crewlet.features.landing.forge.people import People
from crewlet.features.landing.forge.shown import as_shown
from crewlet.features.landing.forge.vendors.client import Forge
from crewlet.sources import fields
from crewlet.sources.fields import Payload

MAX_REVIEWS: Final = 10
"""How many recent reviews without a request for changes are searched for comments on lines."""

MAX_PART_BYTES: Final = 2000
"""The most bytes of a review's own text, and of each of its comments on lines."""


def is_bot(login: str) -> bool:
    """Whether the login is a bot's. No person can register such a name."""
    return login.endswith("[bot]") or login in ("gitea-actions", "forgejo-actions")


async def read(
    forge: Forge, people: People, landing: Landing, listed: Sequence[Payload]
) -> tuple[BotReview, ...]:
    """Return the bots' standing requests for changes, and their new comments on lines of code.

    `listed` has all reviews of the pull request, as the forge lists them.
    """
    pull = pull_of(landing)
    of_bots = [one for one in listed if _is_bots(one) and not people.seat(_author(one))]
    objections = {one.id for one in forge.verdicts_in(of_bots) if not one.approves}
    # `sent_bot_reviews` has the reviews that the agent was already sent. Once it has had comments
    # on lines, the later reviews of those bots count only if they request changes.
    known_bots = {_author(one) for one in of_bots if one.get("id") in pull.sent_bot_reviews.reviews}
    wanted = (
        one for one in of_bots if not (pull.sent_bot_reviews.lines and _author(one) in known_bots)
    )
    recent = list(filter(_stands, wanted))[-MAX_REVIEWS:]
    found = []
    for one in of_bots:
        id = fields.number(one, "id") or 0
        objects = id in objections
        is_new = id not in pull.sent_bot_reviews.reviews and (objects or one in recent)
        lines = await _own_lines(forge, pull.number, one) if is_new else ()
        if objects or lines:
            parts = (_text(post, forge.address.vendor) for post in (one, *lines))
            text = "\n\n".join(filter(None, parts))
            found.append(
                BotReview(
                    id=id,
                    by=_author(one),
                    text=text,
                    objects=objects,
                    has_lines=bool(lines),
                    is_first=_author(one) not in known_bots,
                )
            )
    return tuple(found)


async def limit_tools(links: LinkStore, subjects: Sequence[LinkedItem]) -> None:
    """Mark the items as having an outsider's text, which limits the tools of their turns.

    The mark lasts, because a bot's review stays in the agent's conversation.
    """
    for one in subjects:
        if not one.link.has_outsider_text:
            await links.change(one.item.id, lambda link: replace(link, has_outsider_text=True))


async def _own_lines(forge: Forge, number: int, review: Payload) -> Sequence[Payload]:
    """Return the review's own comments on lines.

    Gitea lists people's replies with them, which are left out. GitHub's are not filtered by author,
    because Copilot's have another login than its review.
    """
    lines = await forge.lines_of(number, fields.number(review, "id") or 0)
    if forge.address.vendor == "gitea":
        return [line for line in lines if _author(line) == _author(review)]
    return lines


def _is_bots(review: Payload) -> bool:
    """Whether a bot wrote the review. The type is needed too, for a login like `Copilot`."""
    return is_bot(_author(review)) or fields.text(review, "user", "type") == "Bot"


def _author(review: Payload) -> str:
    return fields.name(review, "user", "login")


def _stands(review: Payload) -> bool:
    """Whether the review was submitted, and has not been dismissed."""
    return review.get("state") not in ("DISMISSED", "PENDING") and not review.get("dismissed")


def _text(post: Payload, vendor: str) -> str:
    """Return a post's text for the agent: after its file and line, redacted and shortened."""
    text = as_shown(fields.text(post, "body"), vendor)
    if path := fields.text(post, "path"):
        line = line_of(post)
        text = f"{path}:{line}: {text}" if line else f"{path}: {text}"
    return within(redacted(text), MAX_PART_BYTES)
