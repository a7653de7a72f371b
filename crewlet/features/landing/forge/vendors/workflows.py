"""Reads whether the workflows of a repository start for an agent's pull request, for `doctor`."""

import base64
from fnmatch import fnmatchcase
from typing import Final

import yaml

from crewlet.company.sections.forge import CI_FILES
from crewlet.features.landing.forge.vendors.client import Forge
from crewlet.sources import fields

MAX_FILES: Final = 50

_BRANCH: Final = "crewlet/seat/item"
"""A sample of an agent's branch name, to try the filters of `push` with."""


async def may_stay_silent(forge: Forge, base: str) -> bool:
    """Whether CI may report nothing for an agent's pull request into `base`.

    That is so if the repository has workflows, but none of them starts for every pull request.
    """
    paths = []
    for folder in (one for one in CI_FILES if one.endswith("/workflows")):
        paths += [fields.text(one, "path") for one in await forge.contents(folder, base) or ()]
    paths = [path for path in paths if path.endswith((".yml", ".yaml"))]
    if not 0 < len(paths) <= MAX_FILES:
        return False
    for path in paths:
        content = fields.text(await forge.contents(path, base), "content")
        try:
            if always_starts(base64.b64decode(content).decode(), base):
                return False
        except ValueError, yaml.YAMLError, RecursionError:
            continue  # the forge cannot run it either
    return True


def always_starts(workflow: str, base: str) -> bool:
    """Whether a workflow with this YAML starts for each push to an agent's pull request."""
    if not isinstance(keys := yaml.safe_load(workflow), dict):
        return False
    events = keys.get(True) or keys.get("on")  # YAML 1.1 reads a bare `on` as true
    branches = {"pull_request": base, "pull_request_target": base, "push": _BRANCH}
    return any(
        _passes(fields.at(events, event), branch)
        for event, branch in branches.items()
        if event in _names(events)
    )


def _passes(filters: object, branch: str) -> bool:
    """Whether an event's `filters` let every push for `branch` through. Any on paths do not."""
    stated = set(_names(filters))
    if stated & {"paths", "paths-ignore"}:
        return False
    if "types" in stated and "synchronize" not in _names(fields.at(filters, "types")):
        return False
    if "branches" in stated:
        return _matches(fields.at(filters, "branches"), branch)
    if "branches-ignore" in stated:
        return not _matches(fields.at(filters, "branches-ignore"), branch)
    return not stated & {"tags", "tags-ignore"}


def _matches(patterns: object, branch: str) -> bool:
    """Whether a workflow's branch patterns select the branch.

    The last pattern that fits decides, and `!` negates it. Only `**` matches a slash.
    """
    for pattern in reversed(_names(patterns)):
        is_as_deep = "**" in pattern or pattern.count("/") == branch.count("/")
        if is_as_deep and fnmatchcase(branch, pattern.removeprefix("!")):
            return not pattern.startswith("!")
    return False


def _names(value: object) -> list[str]:
    """Return the names in a YAML value, which may be one name, a list, or a mapping by name."""
    values = value if isinstance(value, list | dict) else [value]
    return [one for one in values if isinstance(one, str)]
