"""What artifact data adds to a node: its log."""

from typing import Final

from crewlet.framework.domains.parts import DomainParts
from crewlet.framework.domains.register import StateLog, log_spec
from crewlet.framework.feature import Host, Parts, with_log


def _parts() -> DomainParts:
    from crewlet.features.artifacts.tables.verbs import PARTS  # only with `artifacts: true`

    return PARTS


LOG: Final = StateLog(
    spec=log_spec("artifact_data", "CREWLET_ARTIFACT_DATA_LOG"),
    parts=_parts,
    word="data",
    path="/data",
    areas=lambda company: ["all"] if company.artifacts else [],
    example="artifacts: true",
    tools_key="artifact_tools",
    tool_settings=lambda company: company.artifact_tools,
)


@with_log(LOG)
async def setup(host: Host) -> Parts:
    return Parts()
