"""The lines of `crewlet doctor` about the network's settings and about tool servers."""

import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final, Literal

from crewlet.agents.tools.caller import Scope
from crewlet.agents.tools.folders import wants_checkout
from crewlet.agents.tools.offer import check_rules
from crewlet.agents.tools.toolbox import Toolbox
from crewlet.common import network
from crewlet.company import Company, env_file
from crewlet.company.environment import APP_REFERENCE
from crewlet.company.sections.endpoint import BASE_URL
from crewlet.company.sections.models import BASE_URLS
from crewlet.company.sections.tools import ToolServerSpec
from crewlet.turns.contract.tool import ToolsUnavailable

type Line = tuple[Literal["ok", "warning", "failed", "skipped"], str, str, str]
"""The fields of a `Finding`: its state, what was checked, the detail and the fix."""

_VENDORS: Final = {"openai": BASE_URL, **BASE_URLS}
"""The URL of each provider's own API."""
_URL_VARIABLES: Final = {
    "openai": "OPENAI_BASE_URL",
    "anthropic": "ANTHROPIC_BASE_URL",
    "gemini": "GOOGLE_GEMINI_BASE_URL",
}
"""The variables by which the vendors' own tools choose another URL."""
_PROGRAM_PROVIDERS: Final = {"claude": "anthropic", "codex": "openai", "gemini": "gemini"}


async def tool_servers(
    company: Company, folder: Path, *, offline: bool, scopes: Mapping[str, Scope] | None = None
) -> list[Line]:
    """Try each tool server, and return a line for each. Call it only while no node runs.

    A second process of a server might disturb the node's own. `scopes` has the seats whose servers
    can be given a checkout.
    """
    lines = []
    # Without a data folder, a server that has a folder of its own is tried in an empty one.
    toolbox = Toolbox(lambda: company, folder=folder)
    tried = []
    try:
        for seat in company.agents():
            scope = (scopes or {}).get(seat.handle, Scope())
            for spec in seat.tools:
                # Seats that share a server get one test, unless it runs in each one's checkout.
                conversation = scope.conversation if wants_checkout(spec) else ""
                if (spec.read or spec.write) and (spec, conversation) not in tried:
                    tried.append((spec, conversation))
                    lines.append(await _tool_server(toolbox, seat.handle, spec, scope, offline))
    finally:
        await toolbox.stop()
    return lines


def ignored_urls(company: Company, folder: Path) -> Iterator[Line]:
    """Warn of variables such as OPENAI_BASE_URL that are set but ignored.

    A user who has set one expects the key to go to that URL, not to the vendor.
    """
    variables = env_file.variables(folder)
    for check, provider in dict.fromkeys(_at_vendors(company)):
        name = _URL_VARIABLES[provider]
        url = _VENDORS[provider]
        if variables.get(name, "").rstrip("/") not in ("", url):
            why = f"{name} is ignored, so the requests and the key go to {url}"
            yield "warning", check, why, f"write that URL as its `base_url`, or unset {name}"


def _at_vendors(company: Company) -> Iterator[tuple[str, str]]:
    """Yield the name and provider of each model or program that calls its vendor directly."""
    for model in company.models.values():
        if model.endpoint.base_url == _VENDORS.get(model.provider):
            yield f"model {model.name}", model.provider
    for handler in filter(None, map(company.handler_of, company.agents())):
        if handler.openai and handler.openai.base_url == BASE_URL:
            yield f"model {handler.openai.model}", "openai"
        if (program := handler.program) and not program.base_url:
            provider = _PROGRAM_PROVIDERS.get(program.name, program.api)
            if provider in _VENDORS and _URL_VARIABLES[provider] not in program.pass_env:
                yield f"program {program.name}", provider


def network_settings(folder: Path) -> Iterator[Line]:
    """Warn of network variables that have no effect or name no usable certificate."""
    stored = env_file.read(folder)
    for name in network.VARIABLES:
        value = os.environ.get(name, "")
        if name in stored and not value:
            yield "warning", "network", f"{name} in .env has no effect", "export it for the node"
        if value and name in network.TRUST_VARIABLES:
            paths = map(Path, value.split(os.pathsep))
            if not any(map(network.certificates_in, paths)):
                fix = f"correct {name}; `openssl x509 -inform der -in FILE` converts a .cer file"
                yield "warning", "network", f"{value} has no certificate in PEM form", fix


async def _tool_server(
    toolbox: Toolbox, handle: str, spec: ToolServerSpec, scope: Scope, offline: bool
) -> Line:
    """List a server's tools for the seat, and check the company file's rules against them."""
    check = f"tool server {spec.name}"
    whose = f"for {handle}, " if wants_checkout(spec) else ""
    where = f"; {whose}{toolbox.folders.describe(spec, handle)}" if spec.address.command else ""
    needs_app_token = any(APP_REFERENCE.search(value.reveal()) for _, value in spec.address.headers)
    # Only a running node has OAuth logins and the tokens of GitHub Apps.
    if offline or needs_app_token or spec.address.oauth:
        return "skipped", check, f"`crewlet tools ls {handle}` tries it{where}", ""
    try:
        check_rules(spec, await toolbox.listing(handle, spec, scope, cached=False))
    except ToolsUnavailable as error:
        return "failed", check, f"{error}{where}", error.fix or "check the server and the network"
    return "ok", check, f"it lists its tools{where}", ""
