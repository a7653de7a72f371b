"""The checks of `crewlet doctor`: it tries a company's keys, programs, models and repositories.

They need no running node. Each check gives a `Finding`.
"""

import asyncio
import os
import shutil
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Final, Literal

from msgspec import Struct

from crewlet.agents.advice import environment_notes, tool_notes
from crewlet.agents.context_size import FIX_SMALL, SMALL_CONTEXT
from crewlet.agents.handlers.check_file import check_references
from crewlet.agents.models.model import PROBE, Model
from crewlet.agents.models.reply import ModelError
from crewlet.agents.secrets import default_keys, use_env_file
from crewlet.agents.turn_workspace import has_sandbox
from crewlet.agents.workspaces.bases import find_base, kept_base
from crewlet.agents.workspaces.clone import HEADS, BareClone
from crewlet.agents.workspaces.credentials import credentials, with_token_advice
from crewlet.agents.workspaces.git import GitFailed, fetch_failed, git
from crewlet.agents.workspaces.names import RepositoryNames
from crewlet.agents.workspaces.repository import is_checkout, try_push
from crewlet.agents.workspaces.sandbox.confinement import why_unavailable
from crewlet.agents.workspaces.sandbox.mirrors import UserMirrors
from crewlet.agents.workspaces.service import must_push, url_of
from crewlet.common import redaction
from crewlet.common.wording import argument
from crewlet.company import Company, env_file
from crewlet.company.environment import APP_REFERENCE
from crewlet.company.hosts import MIRRORS
from crewlet.company.load import read_company
from crewlet.company.problems import Report
from crewlet.company.sections.handler import HandlerSpec
from crewlet.company.sections.models import ModelSpec
from crewlet.company.sections.program import PACKAGES
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.errors import SeatBlocked
from crewlet.node.doctor import connections
from crewlet.node.doctor.prices import doubt_about_price, guessed_prices

WAIT_S: Final = 60.0
"""The time limit for the test of one model or repository."""
PROBE_TOKENS: Final = 256
"""The most tokens that a model may write in answer to the test."""


class Finding(Struct, frozen=True):
    state: Literal["ok", "warning", "failed", "skipped"]
    check: str
    detail: str
    fix: str = ""


async def findings(
    file: Path, *, offline: bool, data: Path | None = None
) -> AsyncIterator[Finding]:
    """Yield the findings for a company file.

    With `offline`, no request leaves the machine. `data` is the node's folder.
    """
    folder = _folder_of(file)
    parsed_file = read_company(file, Report(str(file)))
    check_references(parsed_file, folder, imports=False)
    for problem in parsed_file.report.problems:
        yield Finding("failed", "file", str(problem))
    for warning in parsed_file.report.warnings:
        yield Finding("warning", "file", str(warning))
    # A report is true if it has problems.
    if parsed_file.report or (company := parsed_file.company) is None:
        return
    yield Finding("ok", "file", f"{file} describes {company.name}")
    for note in (*environment_notes.of_packages(company), *tool_notes.notes(company, folder)):
        yield Finding("ok", "note", note)
    redaction.register(use_env_file(company, folder))
    for found in (*await _env_file(folder), *_programs(company, folder), *_sandbox(company)):
        yield found
    for line in connections.ignored_urls(company, folder):
        yield Finding(*line)
    # Seats that share a repository, token and base get one test. A seat that must push sorts last,
    # so that `repos` keeps its workspace, for which a refused push is a failure.
    specs = sorted(company.workspaces.values(), key=must_push)
    repos = {(one.repo, one.token, one.base): one for one in specs}
    checks = [
        *(_model(spec, offline) for spec in company.models.values()),
        *(
            _repository(spec, folder, offline, data or folder)
            for spec in repos.values()
            if spec.repo
        ),
    ]
    # Run the checks at the same time, but report them in order.
    for task in [asyncio.create_task(one) for one in checks]:
        yield await task
    async for line in guessed_prices(company):
        yield Finding(*line)
    for found in _mirrors(company):
        yield found
    for line in connections.network_settings(folder):
        yield Finding(*line)


def _folder_of(file: Path) -> Path:
    return file.absolute().parent


async def _env_file(folder: Path) -> list[Finding]:
    """Check that `.env` is private, is ignored by git, and agrees with the environment."""
    path = folder / env_file.NAME
    if not (stored := env_file.read(folder)):
        return []
    found = [
        Finding("warning", "keys", f"the environment has another {name} than .env", f"unset {name}")
        for name, value in env_file.inherited().items()
        if stored.get(name, value) != value
    ]
    if path.stat().st_mode & 0o077:  # any permission for the group or for others
        found.append(Finding("warning", "keys", "other users can read .env", "chmod 600 .env"))
    try:
        arguments = ("ls-files", "--cached", "--others", "--exclude-standard", path.name)
        if await git(None, "-C", str(path.parent), *arguments):
            fix = "add .env to .gitignore; if it was committed, replace its keys"
            found.append(Finding("warning", "keys", "git does not ignore .env", fix))
    except GitFailed, SeatBlocked:
        pass  # no repository
    return found or [Finding("ok", "keys", f".env is private and sets {', '.join(stored)}")]


def _mirrors(company: Company) -> Iterator[Finding]:
    """Report whether the sandbox uses the package mirrors that the user has set up, if any."""
    specs = [spec for spec in company.workspaces.values() if spec.repo and spec.hosts]
    if not specs or not (urls := UserMirrors().urls):
        return
    if any(MIRRORS in spec.hosts for spec in specs):
        yield Finding("ok", "mirrors", f"the sandbox uses {urls}")
    else:
        fix = f"add `{MIRRORS}` to `workspace.network`, as in `[registries, {MIRRORS}]`"
        yield Finding("warning", "mirrors", f"the sandbox does not use {urls}", fix)


def _programs(company: Company, folder: Path) -> Iterator[Finding]:
    """Check that each seat's program is installed and has a key. Equal findings are merged."""
    found: dict[Finding, None] = {}
    for seat in company.agents():
        if (handler := company.handler_of(seat)) is None or (spec := handler.program) is None:
            continue
        check = f"program {spec.name}"
        program = spec.command[0]
        path = shutil.which(folder / program if "/" in program else program)
        missing = [key for key in default_keys(company, seat, os.environ) if not os.getenv(key)]
        if path is None:
            package = PACKAGES.get(program)
            fix = f"npm install -g {package}" if package else "install it, or correct its path"
            finding = Finding("failed", check, f"{program} is not installed", fix)
        elif missing and not spec.pass_env:
            finding = Finding(
                "failed", check, "it has no key", f"crewlet secret set {argument(missing[0])}"
            )
        else:
            finding = Finding("ok", check, f"{path}; its key is tried by the first turn")
        found[finding] = None
    yield from found


def _sandbox(company: Company) -> Iterator[Finding]:
    """Check that the sandbox works here, if a seat starts processes without its own `wrapper`."""
    found: dict[Finding, None] = {}
    for seat in company.agents():
        handler = company.handler_of(seat)
        spec = company.workspaces.get(seat.handle)
        if spec is None and handler is not None and handler.program:
            spec = WorkspaceSpec()
        if spec is None or spec.wrapper or not _starts_processes(handler, spec):
            continue
        try:
            if has_sandbox(spec):
                found[Finding("ok", "sandbox", "it confines commands here")] = None
        except SeatBlocked as error:
            found[Finding("failed", "sandbox", why_unavailable(), error.fix)] = None
    yield from found


def _starts_processes(handler: HandlerSpec | None, spec: WorkspaceSpec) -> bool:
    if handler is not None and (handler.program or handler.command):
        return True
    has_tools = handler is not None and handler.agent and spec.tools != "none"
    return bool(spec.repo and (has_tools or spec.setup or spec.check))


async def _model(spec: ModelSpec, offline: bool) -> Finding:
    """Test a model, and add a warning if its price or its region is doubtful."""
    finding = await _probe_model(spec, offline)
    if finding.state == "failed":
        return finding
    for doubt, remedy in filter(None, (await doubt_about_price(spec), _doubt_about_region(spec))):
        fix = "; ".join(filter(None, (finding.fix, remedy)))
        finding = Finding("warning", finding.check, f"{finding.detail}; {doubt}", fix)
    return finding


def _doubt_about_region(spec: ModelSpec) -> tuple[str, str] | None:
    """Return a text and a fix if Vertex AI may choose where a Claude's requests are processed."""
    if spec.provider != "vertexaianthropic" or os.environ.get("GOOGLE_CLOUD_LOCATION"):
        return None
    fix = "set GOOGLE_CLOUD_LOCATION to the region where they must stay, or to `global`"
    return "its requests may be processed in any region", fix


async def _probe_model(spec: ModelSpec, offline: bool) -> Finding:
    """Send the model a short test, and check its context size."""
    check = f"model {spec.name}"
    model = Model(spec)
    if offline:
        return Finding("skipped", check, "not asked, because of --offline")
    try:
        async with asyncio.timeout(WAIT_S):
            reply = await model.client.complete([PROBE], max_tokens=PROBE_TOKENS)
    except TimeoutError:
        return Finding("failed", check, f"no answer within {WAIT_S:g} s", "check the network")
    if isinstance(reply, ModelError):
        fix = "check the account and the model, because even a short test is refused"
        if reply.kind == "outage":
            fix = "try again later; if it cannot be reached, check its `base_url` and the network"
        return Finding("failed", check, redaction.redacted(reply.reason), reply.fix or fix)
    tokens = reply.usage.input_tokens + reply.usage.output_tokens
    answered = f"{spec.endpoint.model} answered a test of {tokens} tokens"
    async with model.connected():  # after the test, which has made the server load the model
        context = await model.client.context_tokens()
    if context and context < SMALL_CONTEXT:
        small = f"{answered}, but its context has only {context:,} tokens"
        return Finding("warning", check, small, FIX_SMALL)
    return Finding("ok", check, answered)


async def _repository(spec: WorkspaceSpec, folder: Path, offline: bool, data: Path) -> Finding:
    """Test a repository within WAIT_S, and turn any failure into a finding.

    It is skipped if its token is a GitHub App's, or if it is remote and `offline` is set.
    """
    check = f"repository {spec.repo}"
    token = spec.token.reveal() if spec.token else ""
    is_local = ":" not in spec.repo.partition("/")[0]  # neither `https://...` nor `git@host:...`
    if APP_REFERENCE.search(token) or (offline and not is_local):
        return Finding("skipped", check, "the first turn fetches it")
    url = url_of(folder, spec.repo)
    try:
        async with asyncio.timeout(WAIT_S):
            return await _try_repository(check, spec, url, token, RepositoryNames(data, folder))
    except TimeoutError:
        return Finding("failed", check, f"no answer within {WAIT_S:g} s", "check the network")
    except (GitFailed, SeatBlocked) as error:
        blocked = fetch_failed(url, error) if isinstance(error, GitFailed) else error
        fix = with_token_advice(blocked.fix, token) or "check `workspace.repo`"
        return Finding("failed", check, str(blocked), fix)


async def _try_repository(
    check: str, spec: WorkspaceSpec, url: str, token: str, names: RepositoryNames
) -> Finding:
    """Check that the base branch exists, and that a push would be allowed."""
    env = credentials(url, token)
    base = spec.base
    if not base and is_checkout(url):
        clone = BareClone(names.clone_path(url))
        base = kept_base(clone) or await find_base(url, clone)
    if not (heads := await git(None, "ls-remote", url, HEADS + base if base else "HEAD", env=env)):
        what = f"the branch {base}" if base else "a commit"
        return Finding("failed", check, f"it lacks {what}", "commit, or correct `workspace.base`")
    try:
        await try_push(url, env)
    except SeatBlocked as error:
        fix = with_token_advice(error.fix, token)
        return Finding("failed" if must_push(spec) else "warning", check, str(error), fix)
    name = f"the base {base}" if base != spec.base else base or "HEAD"
    return Finding("ok", check, f"{name} is at {heads[:8]}")
