"""Decides who may set `automerge`, an approval in advance, and whether it counts for a seat's work.

`signer_of` records who sets it. `may_approve` checks that person's rights again at each merge, so
the `automerge` of someone who has since left or lost their role merges nothing.
"""

from actors.admin import Caller, Refused
from crewlet.company import Company
from crewlet.errors import StoreUnavailable
from crewlet.events.bodies.tasks import Giver
from crewlet.framework.domains.calls import author_of
from crewlet.framework.domains.seats import NAMESAKE, is_agent
from crewlet.framework.feature import Host
from crewlet.framework.people import People, is_admin, is_local


def signer_of(company: Company, caller: Caller) -> Giver | None:
    """Return the caller's name and rights, to be stored with the `automerge` that they set.

    Return None if the caller can approve nothing, as an agent or a person's assistant. The rules
    are those of `crewlet run answer`. The result has a `login` only for an admin whose role can be
    looked up again later.
    """
    by = author_of(company, caller)
    if by.assistant or (not by.seat and is_agent(company, by.name)):
        return None
    # An admin may approve any seat's work. Without logins (`iam`) there are no roles, and each
    # caller who is not identified as a person has that right.
    may_answer_all = is_admin(caller) if company.iam else not caller.is_person
    login = caller.person if company.iam and not is_local(caller) else ""
    name = by.seat or by.name.removeprefix(NAMESAKE)
    # Any other caller must be logged in as the very person whose name is stored.
    if not may_answer_all and not (caller.is_person and caller.user == name):
        return None
    return Giver(name, may_answer_all, login if may_answer_all else "")


async def may_approve(host: Host, giver: Giver, seat: str, *, exact: bool) -> bool:
    """Whether the giver may approve the seat's work now. Raises StoreUnavailable.

    They may if they are an approver of the seat and not disabled, or if they are an admin. An admin
    with a login must still be an active admin. `exact` asks for the latest state of the people, and
    not for this node's copy, which may lag.
    """
    if giver.name in host.company().approvers_of(seat):
        await host.disabled.confirm(exact=exact)
        if giver.name not in host.disabled.known:
            return True
    if not (giver.is_admin and giver.login):  # there is no admin's login to look up again
        return giver.is_admin
    people = next((one for one in host.provided() if isinstance(one, People)), None)
    try:
        person = await people.find("login", giver.login, fresh=exact) if people else None
    except Refused as error:
        raise StoreUnavailable(str(error)) from None
    return person is not None and (person.role, person.state) == ("admin", "active")
