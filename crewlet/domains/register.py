"""The seven domains, and which of them a company uses. A domain is imported on first use."""

from __future__ import annotations

import importlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from crewlet import topics
from crewlet.company import Company
from crewlet.statelog.register import DomainSpec, NoBarrier

if TYPE_CHECKING:
    from crewlet.domains.parts import DomainParts


def _log(name: str, stream: str) -> DomainSpec:
    return DomainSpec(name=name, stream=stream, barrier=topics.state_barrier)


REGISTER: Final = (
    _log("tracker", "CREWLET_TRACKER_LOG"),
    _log("pages", "CREWLET_PAGES_LOG"),
    _log("iam", "CREWLET_IAM_LOG"),
    _log("artifacts", "CREWLET_ARTIFACTS_LOG"),
    _log("artifact_data", "CREWLET_ARTIFACT_DATA_LOG"),
    DomainSpec(
        name="vectors",
        stream="CREWLET_TRACKER_VECTORS",
        no_barrier=NoBarrier("each value is derived from a source on another log"),
    ),
    DomainSpec(
        name="usage",
        stream="CREWLET_USAGE_LOG",
        no_barrier=NoBarrier("no node can vouch that another node's day is complete"),
    ),
)


@dataclass(frozen=True, kw_only=True)
class Implemented:
    """A domain that this build can run.

    Its verbs are named `word.*` and its routes lie below `path`. `example` is the line of the
    company file that turns it on. `tool_settings` returns the settings other than `all`."""

    name: str
    module: str
    word: str
    path: str
    example: str
    areas: Callable[[Company], Mapping[str, object]]
    tool_settings: Callable[[Company], Mapping[str, str]]

    def parts(self) -> DomainParts:
        parts: DomainParts = importlib.import_module(self.module).PARTS
        return parts


IMPLEMENTED: Final = (
    Implemented(
        name="tracker",
        module="crewlet.domains.tracker.parts",
        word="work",
        path="/work",
        example="project: ENG",
        areas=lambda company: company.projects,
        tool_settings=lambda company: company.work_tools,
    ),
    Implemented(
        name="pages",
        module="crewlet.domains.pages.parts",
        word="page",
        path="/pages",
        example="space: eng",
        areas=lambda company: company.spaces,
        tool_settings=lambda company: company.page_tools,
    ),
)


def used_by(company: Company) -> tuple[Implemented, ...]:
    return tuple(one for one in IMPLEMENTED if one.areas(company))


def of_verb(name: str) -> Implemented | None:
    """Return the domain to which a verb such as `work.ls` would belong."""
    word = name.partition(".")[0]
    return next((one for one in IMPLEMENTED if one.word == word), None)
