"""Adds a teammate: a person, and the human seat as which they work."""

from msgspec.structs import replace

from actors.admin import Caller, Refused
from crewlet.common.wording import argument
from crewlet.features.people.identity import domain
from crewlet.features.people.identity.arguments import AddPerson, Find
from crewlet.features.people.team.changes import Change
from crewlet.features.people.team.editor import Edit, Editor
from crewlet.framework.domains.calls import author_of
from crewlet.framework.domains.parts import LogAccess
from crewlet.framework.feature import Host
from crewlet.framework.people import Teammate

NOT_IN_THE_FILE = (
    "The new seat is not in your company file, so the next `crewlet apply` of it would remove the "
    "seat. `crewlet revision show` prints the active text."
)


async def add(host: Host, new: Teammate, caller: Caller) -> list[str]:
    """Add the person, and their seat to the company file. Return warnings for the caller.

    The two writes are not atomic. If only the first has succeeded, a repeat of the call makes the
    second. Raises Refused if the login is taken.
    """
    company = host.company()
    # A viewer gets no seat, because agents would ask it questions that a viewer cannot answer.
    handle = "" if new.role == "viewer" else new.login.replace(".", "-").replace("_", "-")
    seat = company.seat(handle)
    if seat is not None and seat.is_agent:
        raise Refused("taken", f"{handle} is an agent's seat; choose another login")
    editor = host.use(Editor)
    change = Change(op="hire", set={"name": new.name, "handle": handle, "kind": "human"})
    hire = Edit(host.revisions.number, (change,)) if handle and seat is None else None
    if hire is not None:
        await editor.edit(replace(hire, dry_run=True), caller.user)

    access = LogAccess(service=host.state_logs, company=company, by=author_of(company, caller))
    known = (await access.read(domain.FIND, Find(by="login", value=new.login))).value.person
    if known is None:
        person = AddPerson(login=new.login, role=new.role, seat=handle, email=new.email)
        await access.write(domain.ADD, person)
    elif hire is None or (known.seat, known.role) != (handle, new.role):
        # This is not the repeat of an interrupted call. Going on would give another person with
        # the same name a login link to this person's account.
        fix = f"choose another login; `crewlet invite {argument(new.login)}` makes a link for them"
        raise Refused("taken", f"the person {new.login} exists; {fix}")

    if hire is None:
        return []
    edited = await editor.edit(hire, caller.user)
    return [editor.restart_warning or NOT_IN_THE_FILE] if edited.saved == "download" else []
