"""Decides whether a node starts with its own company file or with the active revision."""

from collections.abc import Collection
from typing import Literal

from crewlet.company import Company
from crewlet.errors import NodeRefused
from crewlet.node.revisions.revision import Revision, digest_of

type Start = Literal["file", "apply", "active"]
"""file: use the file. apply: use the file and activate it. active: use the active revision."""


class OtherCompany(NodeRefused):
    """The store holds the company `name`."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(reason)
        self.name = name


def at_start(
    file_company: Company,
    active: Revision | None,
    earlier_digests: Collection[str],
    *,
    alone: bool,
    forced: bool,
) -> Start:
    """Choose the company to start with. Raises NodeRefused if the store is another company's.

    `alone`: no other node can reach the store. `forced`: the operator asked to apply the file.
    `earlier_digests` holds the digests of earlier revisions.

    A single node runs the file that it is given. In a fleet the file may come from a forgotten
    host, so it must not replace the active revision.

    There is one exception for a single node: the first release has stored the active revision (it
    lacks `yields_to_file`), and the file equals an earlier revision. That release ran the active
    revision then, and an upgrade must not change the company.
    """
    if active is None:
        return "apply" if file_company.source_text else "file"
    if file_company.name != active.company:
        advice = "give it a data folder (`--data DIR`) or a broker of its own"
        if not alone:
            advice = (
                "to join this fleet, use its company file; another company needs its own broker"
            )
        raise OtherCompany(
            active.company,
            f"this store holds the company {active.company!r} and its messages; "
            f"{file_company.name!r} would mix with it: {advice}",
        )
    if not file_company.source_text:
        return "active"
    digest = digest_of(file_company.source_text)
    if digest == active.digest:
        return "file"
    outdated = not active.yields_to_file and digest in earlier_digests
    return "apply" if forced or (alone and not outdated) else "active"
