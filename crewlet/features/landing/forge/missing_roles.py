"""Says how a person gets a role, if the forge does not tell whether they may push.

Only people who may push can direct an agent. Some forges tell that only to an admin's token. A role
with the person's login in the company file then settles it.
"""

from typing import Final

from crewlet.agents.conversation.log_store import digest_of
from crewlet.company import Company, Seat
from crewlet.company.starter import handles_for, scalar
from crewlet.features.landing.forge.copying import number_of, sender_of
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.features.landing.forge.vendors.client import Forge, unless_refused
from crewlet.features.landing.polling.deliveries import Delivery

NOT_TAKEN: Final = (
    "@{login} crewlet has not taken this issue, because it cannot tell whether you may push. Ask "
    "the person who runs it to give your login a role; `crewlet doctor` shows how. Then remove the "
    "label or the assignee, and add it again."
)


def contact_of(vendor: str, login: str) -> str:
    return f"contact: {{{vendor}_login: {scalar(login)}}}"


def is_namesake(seat: Seat, login: str) -> bool:
    return login.casefold() in (seat.handle, seat.name.casefold())


def how_to_add(company: Company, vendor: str, login: str, tokens_login: str) -> str:
    """Return the edit of the company file that gives `login` a role.

    A human role counts as free if it has no login, or only that of the node's own token."""
    contact = contact_of(vendor, login)
    unclaimed = [
        seat
        for seat in company.seats
        if not seat.is_agent
        and seat.account(f"{vendor}_login").casefold() in ("", tokens_login.casefold())
    ]
    if own := next((seat for seat in unclaimed if is_namesake(seat, login)), None):
        return f"set `{contact}` in the role {own.name}"
    role = f"{{{_names(company, vendor, login)}, kind: human, {contact}}}"
    new = f"add `{role}` to the end of `roles`"  # the first person gets the node's requests
    return f"{new}, or set that `contact` in their role if they have one" if unclaimed else new


def how_to_add_bot(company: Company, vendor: str, login: str) -> str:
    """Return the edit that gives a bot's `login` an agent's role, which does nothing.

    An agent's comments hold no merge. A human role would not do, because it would be an approver.
    """
    handler = 'handler: {command: ["true"]}'
    role = f"{{{_names(company, vendor, login)}, {contact_of(vendor, login)}, {handler}}}"
    return f"add `{role}` instead, so that its comments hold no merge"


def _names(company: Company, vendor: str, login: str) -> str:
    """Return the YAML for a new role's name and handle, which differ from all existing ones."""
    is_taken = any(is_namesake(seat, login) for seat in company.seats)
    name = f"{login} at {vendor}" if is_taken else login
    *_, handle = handles_for([*(seat.handle for seat in company.seats), name])
    is_derived = name.isalnum() and handle == name.lower()
    return f"name: {scalar(name)}" + ("" if is_derived else f", handle: {scalar(handle)}")


async def ask_for_role(
    forge: Forge, tracker: ForgeTracker, company: Company, seat: str, act: Delivery
) -> None:
    """Tell the seat's approver that the sender of `act` needs a role, once for each login."""
    vendor = forge.address.vendor
    login = sender_of(act)
    edit = how_to_add(company, vendor, login, await forge.me())
    await tracker.tell_person(
        seat,
        reference=f"{vendor}:{login}",
        title=f"No role has `{contact_of(vendor, login)}`",
        why=f"What {login} did on {forge.address.name}#{number_of(act)} reached no agent, "
        f"because {vendor} tells only an admin's token who may push.",
        remedy=f"If {login} may direct agents, {edit}. Run `crewlet apply`, and ask them to do it "
        f"again. If {login} is a bot, {how_to_add_bot(company, vendor, login)}.",
    )


async def say_not_taken(forge: Forge, hand_over: Delivery) -> None:
    """Comment on the issue that it was not taken, and why, once for each hand-over."""
    text = NOT_TAKEN.format(login=sender_of(hand_over))
    marker = f"role-{digest_of(hand_over.id.encode())}"
    await unless_refused(forge.comment_once(number_of(hand_over), text, marker))
