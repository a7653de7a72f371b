"""Decides who may set `automerge`, a yes in advance, and whether it counts for a seat's work.

`signer_of` notes who gave it. `may_approve` judges that person again at each merge, so the
`automerge` of someone who has since left or lost their role merges nothing.
"""

from __future__ import annotations

from actors.admin import Caller, Refused
from crewlet.company import Company
from crewlet.errors import StoreUnavailable
from crewlet.events.bodies.tasks import Giver
from crewlet.framework.domains.calls import author_of
from crewlet.framework.domains.seats import NAMESAKE, is_agent
from crewlet.framework.feature import Host
from crewlet.framework.people import People, is_admin, is_local


def signer_of(company: Company, caller: Caller) -> Giver | None:
    """Return the caller as `run answer` would judge them. None for an assistant or an agent."""
    by = author_of(company, caller)
    if by.assistant or (not by.seat and is_agent(company, by.name)):
        return None
    may_answer_all = is_admin(caller) if company.iam else not caller.is_person
    login = caller.person if company.iam and not is_local(caller) else ""
    name = by.seat or by.name.removeprefix(NAMESAKE)
    if not may_answer_all and not (caller.is_person and caller.user == name):
        return None
    return Giver(name, may_answer_all, login if may_answer_all else "")


async def may_approve(host: Host, giver: Giver, seat: str, *, exact: bool) -> bool:
    """Whether the giver may approve the seat's work now. Raises StoreUnavailable."""
    if giver.name in host.company().approvers_of(seat):
        await host.disabled.confirm(exact=exact)
        if giver.name not in host.disabled.known:
            return True
    if not (giver.is_admin and giver.login):
        return giver.is_admin
    people = next((one for one in host.provided() if isinstance(one, People)), None)
    try:
        person = await people.find("login", giver.login, fresh=exact) if people else None
    except Refused as error:
        raise StoreUnavailable(str(error)) from None
    return person is not None and (person.role, person.state) == ("admin", "active")
