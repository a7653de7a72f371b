"""What `crewlet init` learns from the repository and its forge, and how it tells the user."""

import asyncio
import shutil
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import click
from msgspec import Struct
from msgspec.structs import replace

from actors import syscalls
from actors.system import SystemClock
from crewlet.agents.workspaces.credentials import credentials, with_token_advice
from crewlet.agents.workspaces.git import GitFailed, git
from crewlet.agents.workspaces.sandbox.mirrors import UserMirrors
from crewlet.agents.workspaces.sandbox.toolchains import PROJECT_BIN
from crewlet.cli.common.output import note
from crewlet.cli.common.terminal import visible
from crewlet.cli.setup.init_team import GIT_TOKEN, NEW_BASE, files_of
from crewlet.cli.setup.local_repository import base_of
from crewlet.common import redaction
from crewlet.common.wording import argument
from crewlet.company import FileRefused, parse_company
from crewlet.company.hosts import LOOPBACK, MIRRORS, Hosts
from crewlet.company.projects.mirrors import NamedMirror
from crewlet.company.proposals import FIRST_CHECK, FOR_NEW, Proposal, propose
from crewlet.company.sections.forge import Address
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.company.starter import scalar
from crewlet.company.templates import LABEL, Team
from crewlet.errors import SeatBlocked
from crewlet.features.landing.forge.missing_roles import contact_of
from crewlet.features.landing.forge.vendors.connection import connect
from crewlet.features.landing.forge.vendors.detection import detect
from crewlet.features.outbound.failure import PostFailed

_CI_WARNING: Final = (
    "Agents' code will run in your CI, with its secrets and outside the sandbox.",
    "Give secrets only to protected branches, and use a token that cannot change workflows.",
)


class RepositoryFacts(Struct, frozen=True):
    """What `init` has learned about a repository.

    - `base` is its base branch, such as `main`.
    - `proposal` has the commands that set it up and check it.
    - `address` locates it on its forge (GitHub or Gitea). It is None if no forge was found.
    - `account` and `email` belong to the owner of the forge's token.
    - `problem` says why the server could not be read, or is empty.
    """

    base: str = ""
    proposal: Proposal = Proposal()
    address: Address | None = None
    account: str = ""
    problem: str = ""
    email: str = ""


NEW: Final = RepositoryFacts(NEW_BASE, FOR_NEW)
"""Stands for a new repository, which has nothing to examine yet."""


def examine(repo: str, folder: Path, token: str) -> RepositoryFacts:
    """Read a repository's files and ask its forge. A remote one is cloned to a temporary folder.

    `repo` is written as in the company file, so a relative path starts at `folder`.
    """
    if not repo or not _is_valid("repo", repo):
        return RepositoryFacts()
    spec = WorkspaceSpec(repo=repo)
    if spec.is_local:
        return _in_folder((folder / repo.removeprefix("file://")).resolve())
    if spec.is_http and not token:
        return RepositoryFacts(problem=f"{GIT_TOKEN} is not set")
    redaction.register([token])
    note(visible(f"reading {repo}"))
    with TemporaryDirectory(prefix="crewlet-init-") as clone:
        words = ("clone", "--quiet", "--bare", "--depth=1", "--template=", "--", repo, clone)
        try:
            asyncio.run(git(None, *words, env=credentials(repo, token)))
        except (GitFailed, SeatBlocked) as error:
            return RepositoryFacts(problem=with_token_advice(" ".join(str(error).split()), token))
        found = _in_folder(Path(clone))
    try:
        return asyncio.run(_with_forge(found, repo, token))
    except PostFailed as failure:
        return replace(found, problem=_with_fix(failure))


def _in_folder(repo: Path) -> RepositoryFacts:
    base = base_of(repo)
    return RepositoryFacts(base if _is_valid("base", base) else "", propose(files_of(repo)))


def _is_valid(key: str, value: str) -> bool:
    """Whether a company file would accept `value` for this key of `workspace`."""
    try:
        parse_company(f"name: A\nroles: [name: A]\nworkspace:\n  {key}: {scalar(value)}")
    except FileRefused:
        return False
    return True


async def _with_forge(found: RepositoryFacts, repo: str, token: str) -> RepositoryFacts:
    """Return `found` with the forge's address and the token's account, if a forge is detected."""
    if (address := await detect(repo, token, SystemClock())) is None:
        return found
    async with connect(address, token, SystemClock()) as forge:
        account = await forge.me()
        email = await forge.no_reply_address()
    proposal = found.proposal
    if not proposal.check and "make" not in proposal.tools:  # `forge` needs a check
        proposal = replace(proposal, check=FIRST_CHECK)
    return RepositoryFacts(found.base, proposal, address, account, email=email)


def checked_login(found: RepositoryFacts, token: str, given: str) -> str:
    """Return the person's login: the `given` one, or else the token's.

    Raises UsageError if the forge says that the given login may not push. It may be mistyped then,
    and would let a stranger direct the agents.
    """
    login = given.strip().removeprefix("@") or found.account
    if found.address is None or login == found.account:
        return login

    async def may_push(address: Address) -> bool | None:
        async with connect(address, token, SystemClock()) as forge:
            return await forge.may_push(login)

    with suppress(PostFailed):  # `doctor` asks again
        if asyncio.run(may_push(found.address)) is False:
            why = f"{login} may not push to {found.address.name}; give your own login there"
            raise click.UsageError(visible(why))
    return login


def ask_for_login(found: RepositoryFacts, token: str) -> str:
    question = "What is your own login on the repository's server? Enter only if the token is yours"
    checked = partial(checked_login, found, token)
    try:
        return str(click.prompt(question, default=found.account, value_proc=checked, err=True))
    except click.Abort as ended:
        if isinstance(ended.__context__, EOFError):  # a script that knows only the other questions
            return found.account
        raise


def hosts_for(found: RepositoryFacts) -> tuple[str, ...]:
    """Return the entries that a new workspace's `network` needs for this repository and machine."""
    loopback = (LOOPBACK,) if syscalls.MACOS else ()
    return found.proposal.hosts + loopback + ((MIRRORS,) if UserMirrors().mirrors else ())


def unlisted_mirrors(proposal: Proposal, entries: Sequence[str]) -> list[NamedMirror]:
    """Return the mirrors that the repository names and the `network` `entries` do not allow."""
    hosts = Hosts(entries)
    user_mirrors = {one.address for one in UserMirrors().mirrors} if hosts.has_mirrors else set()
    unlisted = (one for one in proposal.mirrors if not hosts.lists(one.host, one.port))
    return [one for one in unlisted if (one.host, one.port) not in user_mirrors]


def add_label(found: RepositoryFacts, token: str) -> Iterator[str]:
    """Create the label that gives issues to the agents. If that fails, yield advice."""

    async def add(address: Address) -> None:
        async with connect(address, token, SystemClock()) as forge:
            await forge.ensure_label(LABEL)

    assert found.address is not None
    try:
        asyncio.run(add(found.address))
    except PostFailed as failure:
        yield f"create the label `{LABEL}` yourself, because {_with_fix(failure)}"


def _with_fix(failure: PostFailed) -> str:
    return redaction.redacted("; ".join(filter(None, (str(failure), failure.fix))))


def summary(team: Team, found: RepositoryFacts) -> Iterator[str]:
    """Yield the lines that show the proposed `workspace` keys, and what is left to the user."""
    if not team.repo:
        return
    yield ""
    yield f"The workspace for {team.repo}:"
    yield f"  network: {team.network}"
    yield from (f"  {key}: {value}" for key, value in team.proposed().items())
    yield from (f"Left out: {line}" for line in found.proposal.left_out)
    yield from about_optional(team.setup, found)
    if PROJECT_BIN in found.proposal.setup:
        yield f"In each checkout, {PROJECT_BIN} comes first on the PATH."
    if LOOPBACK in team.hosts:
        yield "`loopback` lets tests listen on a port. It also opens the other servers on this Mac."
    if MIRRORS in team.hosts:
        yield f"Agents download from your mirrors, and see no password: {UserMirrors().urls}"
    for one in unlisted_mirrors(found.proposal, team.hosts):
        yield f'{one.file} names a package mirror. To use it, add "{one.entry}" to `network`.'
    if not team.check:
        yield "There is no check, so no work will be tested or merged."
    if not team.check and not found.problem:
        yield "Add `check: COMMAND` and `merge: ask` to `workspace` in company.yaml."
    if team.check == FIRST_CHECK:
        yield 'Until the repository has a Makefile with the target `test`, work is "not checked".'
    elif found.proposal.has_linters:
        yield "If your CI demands more than this check, add that to `check`."
    elif team.check:
        yield "The check has only the tests. Add what your CI demands, such as lint and types."
    if missing := [name for name in found.proposal.tools if not shutil.which(name)]:
        yield f"The repository needs programs that are not on the PATH: {', '.join(missing)}"
    yield from _about_the_server(team, found)


def about_optional(setup: str, found: RepositoryFacts) -> Iterator[str]:
    for part in (part for part in found.proposal.optional if part in setup):
        yield (
            f"`{part}` has no test runner. If the check passes without it, leave it out of "
            "`setup`, which runs in each checkout."
        )


def _about_the_server(team: Team, found: RepositoryFacts) -> Iterator[str]:
    if found.problem:
        yield f"The server could not be read: {found.problem}"
        how = f" (`crewlet secret set {argument(GIT_TOKEN)}`)" if team.token else ""
        yield f"Correct that{how}, delete company.yaml, and run `crewlet init` again."
    elif team.forge:
        if team.account.casefold() != found.account.casefold():
            yield f"Your login is {team.account}. The node acts as {found.account or 'an app'}."
        elif team.account:
            contact = contact_of(team.forge, "YOUR-LOGIN")
            yield f"Your role has the token's login, {team.account}."
            yield f"If that is the node's own account, set `{contact}` in your role."
        yield from _CI_WARNING
    elif found.address is not None:
        yield f"For pull requests, also add `forge: {found.address.vendor}`: docs/guide/github.md"
    elif not WorkspaceSpec(repo=team.repo).is_local:
        yield "The node opens no pull requests: that needs an https:// URL of GitHub or Gitea."
