"""`placement`: which nodes may run a seat."""

from collections.abc import Mapping
from typing import Final

from msgspec import Struct, field

from actors.machines.placement import Demand
from crewlet.company.key import Key
from crewlet.company.problems import Report
from crewlet.company.reader import SectionValues
from crewlet.company.section import CompanySection
from crewlet.topics import is_handle

_PLACEMENT: Final = {
    "node": Key(default="any", example="node-1", about="Id of the only allowed node."),
    "labels": Key(
        shape="filters", example="{zone: east, disk: ssd}", about="Labels that the node must have."
    ),
}


class Placement(Struct, frozen=True, kw_only=True):
    """The nodes that may run a seat: they match `node`, if it is set, and have all `labels`."""

    node: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)

    @property
    def demand(self) -> Demand:
        return Demand(self.node, tuple(sorted(self.labels.items())))


def read_placement(
    record: SectionValues, report: Report, inherited: Placement | None
) -> Placement | None:
    """Return the placement of a role or unit, or `inherited` if it has none.

    Placements are not merged: a role's placement replaces its unit's, and `placement: {}` allows
    any node.
    """
    placement = record.record("placement")
    if placement is None:
        return inherited
    node = placement.line("node")
    if node and not is_handle(node):
        report.add(
            *placement.at("node"),
            f"{placement.written('node')} is not a valid node id: "
            "use lower-case letters, digits, '-' and '_', at most 63",
        )
    return Placement(node=node, labels=placement.filters("labels"))


SECTION: Final = CompanySection(
    tables={
        "unit": {
            "placement": Key(
                shape="table",
                of="placement",
                default="the outer unit's",
                about="Which nodes may run the seats of this unit and of its nested units.",
            ),
        },
        "role": {
            "placement": Key(
                shape="table",
                of="placement",
                default="the unit's, else any node",
                about="Which nodes may run the seat.",
            ),
        },
        "placement": _PLACEMENT,
    },
)
