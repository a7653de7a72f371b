"""`workspace ls`: the checkouts on one node, and the work that exists only in them."""

import asyncio
from datetime import datetime
from typing import Final

from msgspec import Struct

from actors.admin import Caller
from crewlet.agents.workspaces.checkout import SAVED
from crewlet.framework.operation import (
    OfAnySeat,
    Rows,
    Verbs,
)
from crewlet.node.parts import NodeParts


class WorkspaceRow(Struct, frozen=True, kw_only=True):
    """One checkout. `state` is `in use`, `clean` or `unpushed`; `unpushed` describes that work."""

    seat: str
    conversation: str
    repo: str
    branch: str
    state: str
    unpushed: str
    used_at: datetime
    expires_at: datetime
    path: str


VERBS: Final = Verbs[NodeParts]()


@VERBS.add("workspace.ls", OfAnySeat, counts_as="harmless")
async def workspaces(node: NodeParts, args: OfAnySeat, caller: Caller) -> Rows:
    """List this node's checkouts.

    The handle is not checked against the company, because a removed seat may have left work behind.
    """
    service = node.agents.workspaces
    if service is None:
        return
    for path, record in (await asyncio.to_thread(service.records)).items():
        # A checkout that was put away has the suffix SAVED.
        folder = path if path.exists() else path.with_suffix(SAVED)
        if args.handle not in ("", record.seat) or not folder.exists():
            continue
        # `work` describes what is not pushed. It is '' if all is, and None while a turn runs there.
        work = await service.unpushed(path, record) if folder == path else "saved as a commit"
        yield WorkspaceRow(
            seat=record.seat,
            conversation=record.conversation,
            repo=record.origin.url,
            branch=record.origin.branch,
            state="in use" if work is None else "unpushed" if work else "clean",
            unpushed=work or "",
            used_at=record.used,
            expires_at=record.expires,
            path=str(folder),
        )
