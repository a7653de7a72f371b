"""The lines of `crewlet doctor` about a repository on GitHub or Gitea, the forge.

Each line is a tuple of the state, the name of the check, what was found, and the fix.
"""

from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from typing import Final

from actors.system import SystemClock
from crewlet.common.redaction import redacted
from crewlet.common.wording import counted
from crewlet.company import Company, Seat
from crewlet.company.environment import APP_REFERENCE
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.forge.forges import address_in
from crewlet.features.landing.forge.missing_roles import (
    contact_of,
    how_to_add,
    how_to_add_bot,
    is_namesake,
)
from crewlet.features.landing.forge.people import People
from crewlet.features.landing.forge.vendors.client import Forge
from crewlet.features.landing.forge.vendors.connection import connect
from crewlet.features.landing.forge.vendors.detection import detect
from crewlet.features.landing.forge.vendors.facts import Repository
from crewlet.features.landing.forge.vendors.workflows import may_stay_silent
from crewlet.features.outbound.failure import PostFailed
from crewlet.node.doctor.connections import Line

MAX_PEOPLE: Final = 20
"""The most roles that are tried, and the most members without one that are named."""


async def forges(company: Company, *, offline: bool) -> AsyncIterator[Line]:
    """Yield the findings for each HTTP repository into which the node merges work."""
    merging = (one for one in company.workspaces.values() if one.merges and one.is_http)
    for spec in {(one.repo, one.token, one.base, one.forge): one for one in merging}.values():
        check = f"forge {spec.repo}"
        token = spec.token.reveal() if spec.token else ""
        if offline or not token or APP_REFERENCE.search(token):
            if spec.forge:
                yield "skipped", check, "the node reads it when it starts", ""
        elif spec.forge:
            for line in await _with_forge(company, spec, token, check):
                yield line
        elif vendor := await _protecting_vendor(spec, token):
            why = f"{spec.base or 'the base'} is closed to pushes, so `merge` cannot land work"
            yield "failed", check, why, f"for pull requests, add to `workspace`: forge: {vendor}"


async def _protecting_vendor(spec: WorkspaceSpec, token: str) -> str:
    """Return the forge's vendor if it says that the base branch takes no pushes, or else ''.

    An API error also gives '', because a token that works for git may have no access to the API.
    """
    with suppress(PostFailed):
        if address := await detect(spec.repo, token, SystemClock()):
            async with connect(address, token, SystemClock()) as forge:
                base = spec.base or (await forge.repository()).default_branch
                if (await forge.protection(base)).closed_to_pushes:
                    return address.vendor
    return ""


async def _with_forge(company: Company, spec: WorkspaceSpec, token: str, check: str) -> list[Line]:
    """Return the findings for a workspace with `forge`, or one failure if its API refuses."""
    address = address_in(company, spec)
    try:
        async with connect(address, token, SystemClock()) as forge:
            lines = [line async for line in _reads(company, forge, spec, check)]
            owner = company.by_contact(f"{spec.forge}_login", await forge.me())
    except PostFailed as failure:
        return [("failed", check, redacted(str(failure)), failure.fix or "try again later")]
    if owner is None or not owner.is_agent:
        lines += _shared_token(company, token, check)
    return lines


async def _reads(
    company: Company, forge: Forge, spec: WorkspaceSpec, check: str
) -> AsyncIterator[Line]:
    """Yield what the API shows of the token's rights, the base's rules, CI and the people."""
    repository = await forge.repository()
    base = spec.base or repository.default_branch
    await forge.try_reads(base)
    login = await forge.me() or "the token's account"
    if not repository.can_push:
        yield "failed", check, f"{login} may not push", "give that account write access"
        return
    yield "ok", check, f"{login} can read its pull requests and the CI of {base}", ""
    if not repository.has_issues:
        yield "warning", check, "its issues are turned off", "file work with `crewlet work new`"
    protection = await forge.protection(base)
    if protection.impossible:
        why = f"{base} needs {protection.impossible}, so the node can merge nothing"
        fix = "remove that rule, or set another `workspace.base`"
        yield "warning" if spec.merge == "off" else "failed", check, why, fix
    if await may_stay_silent(forge, base):
        why = "no workflow starts for every pull request, and one without a result needs a yes"
        yield "warning", check, why, "let a workflow start `on: pull_request`, without `paths`"
    holder = People(company, forge).seat(login)
    if holder is not None and not holder.is_agent:
        yield _tokens_role(holder, spec.forge, repository, check)
        if approvals := protection.required_approvals:
            needed = counted(approvals, "approval")
            why = f"{base} needs {needed}, which {login} as the author cannot give"
            fix = f"if {login} is your account, let another person review, or give the node its own"
            yield "warning", check, why, fix
    async for line in _logins(company, forge, check):
        yield line
    if not repository.is_admin:
        async for line in _members_without_role(company, forge, check):
            yield line


def _tokens_role(person: Seat, vendor: str, repository: Repository, check: str) -> Line:
    """Return the finding for a person's role that has the same login as the node's token.

    That is fine if it is the person's own account, and a mistake if it was made for the node. No
    forge tells which. So this warns unless the login equals the person's handle or name, or is an
    admin, which an account for the node rarely is.
    """
    login = person.account(f"{vendor}_login")
    why = f"the role {person.name} has the token's login, {login}"
    if is_namesake(person, login):
        return "ok", check, why, ""
    contact = contact_of(vendor, "YOUR-LOGIN")
    fix = f"if that is the node's own account, set `{contact}` in that role"
    if repository.is_admin:
        return "ok", check, f"{why}; {fix}", ""
    return "warning", check, why, fix


async def _logins(company: Company, forge: Forge, check: str) -> AsyncIterator[Line]:
    """Warn if no person of the company has a login at the forge, and of each who may not push."""
    vendor = forge.address.vendor
    key = f"{vendor}_login"
    people = [seat for seat in company.seats if not seat.is_agent and seat.account(key)]
    if not people:
        fix = f"add to your role: {contact_of(vendor, 'LOGIN')}"
        yield "warning", check, "no person of the company has a login there", fix
    for person in people[:MAX_PEOPLE]:
        if await forge.may_push(login := person.account(key)) is False:
            why = f"{login} may not push, but directs agents by the role {person.name}"
            yield "warning", check, why, "correct its `contact`, or give that account write access"


async def _members_without_role(company: Company, forge: Forge, check: str) -> AsyncIterator[Line]:
    """Warn of the repository's members who have no role in the company."""
    node_login = await forge.me()
    people = People(company, forge)
    members = await forge.possible_writers() or ()
    logins = [login for login in members if login != node_login and people.seat(login) is None]
    for login in logins[:MAX_PEOPLE]:
        why = f"{login} has no role, and so can stop a merge, but cannot direct agents or say yes"
        edit = how_to_add(company, forge.address.vendor, login, node_login)
        of_bot = how_to_add_bot(company, forge.address.vendor, login)
        fix = f"{edit}; for a bot, {of_bot}; a running node needs `crewlet apply`"
        yield "warning", check, why, fix
    if more := len(logins[MAX_PEOPLE:]):
        why = f"the same holds for {counted(more, 'more member')}"
        yield (
            "warning",
            check,
            why,
            f"add their roles, or make {node_login} an admin of the repository",
        )


def _shared_token(company: Company, token: str, check: str) -> Iterator[Line]:
    """Yield a failure for each tool server that has the node's own token.

    The node marks its posts, to tell them from those of a person with the same account. An agent's
    post through such a server has no marker, and would count as that person's.
    """
    servers = (server for seat in company.agents() for server in seat.tools)
    sharing = (
        server.name
        for server in servers
        if any(token in value.reveal() for _, value in server.address.env + server.address.headers)
    )
    for name in dict.fromkeys(sharing):
        why = f"the tool server {name} has the same token, so its posts would count as a person's"
        yield "failed", check, why, "give that server the token of another account, or remove it"
