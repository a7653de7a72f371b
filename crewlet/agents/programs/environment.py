"""Chooses the variables of the node that an agent program gets. No I/O."""

from collections.abc import Mapping
from typing import Final

from crewlet.agents.processes.environment import child_environment
from crewlet.agents.programs.preset import Preset
from crewlet.company.sections.program import ProgramSpec, takes_usual_key

NO_KEY: Final = "added-by-the-gateway"


def credentials(spec: ProgramSpec, preset: Preset, inherited: Mapping[str, str]) -> dict[str, str]:
    """Return the one variable that holds the program's key, or none."""
    if spec.key is not None and preset.key_variable:
        return {preset.key_variable: spec.key.reveal()}
    if not takes_usual_key(spec.base_url):
        return {}
    sources = {preset.key_variable: preset.key_variable, **preset.other_keys}
    for name, passed_as in sources.items():
        if inherited.get(name):
            return {passed_as: inherited[name]}
    return {}


def passed_on(spec: ProgramSpec, inherited: Mapping[str, str]) -> dict[str, str]:
    return child_environment("basic", named=spec.pass_env, source=inherited)


def behind_gateway(variables: Mapping[str, str], key: str) -> dict[str, str]:
    """Replace the key wherever it is, and keep a proxy from taking the gateway's requests."""
    found = {name: NO_KEY if key and value == key else value for name, value in variables.items()}
    excluded = found.get("no_proxy") or found.get("NO_PROXY")
    if excluded != "*":
        hosts = dict.fromkeys([*(excluded or "").split(","), "127.0.0.1"])
        found["no_proxy"] = found["NO_PROXY"] = ",".join(filter(None, hosts))
    return found
