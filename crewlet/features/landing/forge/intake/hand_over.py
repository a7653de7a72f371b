"""Keeps a stranger's issue from the agent if it may have changed since a person assigned it.

That person has read the earlier text. Otherwise the stranger could replace it with any order. The
person is told, and can hand the issue over again.
"""

from typing import Final

from crewlet.agents.conversation.log_store import digest_of
from crewlet.features.landing.forge.acts import RENAMINGS
from crewlet.features.landing.forge.copying import number_of, sender_of
from crewlet.features.landing.forge.intake.poll_context import PollContext
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.features.landing.forge.vendors.client import Forge, unless_refused
from crewlet.features.landing.polling.deliveries import Delivery
from crewlet.sources import fields
from crewlet.sources.fields import Payload

WHY: Final = "its title or text may have been edited since it was handed over"
REMEDY: Final = (
    "Read the issue as it is now. To hand it over, remove the label or the assignee and add it "
    "again, as your last change."
)


async def is_unchanged(context: PollContext, issue: Payload, since: float) -> bool:
    """Whether only writers can have changed the issue since its hand-over. Raises PostFailed.

    `since` is the time of that hand-over, by the forge's clock. `issue` must be read after it.
    """
    if await context.forge.may_be_edited(issue, since):
        return False
    later = (one for one in await context.poller.history(issue) if one.at >= since)
    logins = [sender_of(one) for one in later if one.payload.get("kind") in RENAMINGS]
    return all([await context.people.access_of(login) == "writer" for login in logins])


async def ask_again(forge: Forge, tracker: ForgeTracker, seat: str, hand_over: Delivery) -> None:
    """Ask the person to hand the issue over again, once for each hand-over.

    That is a comment on the issue. They get an item too if the comment is refused, or if the node
    uses their own account, since a forge notifies no one of their own posts.
    """
    number, login = number_of(hand_over), sender_of(hand_over)
    marker = f"edited-{digest_of(hand_over.id.encode())}"
    text = f"@{login} crewlet has not taken this issue, because {WHY}. {REMEDY}"
    is_posted = await unless_refused(forge.comment_once(number, text, marker))
    if not is_posted or login == await forge.me():
        name = f"{forge.address.name}#{number}"
        url = fields.short(hand_over.payload, "issue", "html_url")
        why = f"{seat} has not taken {url}, a stranger's issue, because {WHY}."
        reference = f"{forge.address.vendor}:{marker}"
        await tracker.tell_person(seat, reference, f"Hand {name} over again", why, REMEDY)
