"""Provides a checkout and a sandbox for a tool server that `crewlet tools` starts.

A turn would bring its own. An operator's call has no turn, so it gets the seat's latest checkout or
a temporary one.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from crewlet.agents.job import Job
from crewlet.agents.services import AgentServices
from crewlet.agents.tools.caller import Scope
from crewlet.agents.tools.turn_call import sandbox_of_a_server
from crewlet.agents.workspaces.checkout import SET_UP
from crewlet.agents.workspaces.service import branch_of
from crewlet.company import Seat
from crewlet.errors import SeatBlocked
from crewlet.events.ids import new_id
from crewlet.features.landing.checks.git.runner import CheckRunner, workspaces_of
from crewlet.features.landing.checks.turn.claims import has_checkout
from crewlet.turns.contract.turn import SeatView


async def operator_scope(agents: AgentServices, seat: Seat) -> Scope:
    """Return the scope for an operator's call of a tool of this seat.

    A server that needs a checkout gets the seat's latest, or else a temporary one.
    """
    if agents.workspaces is None or not has_checkout(agents.company(), seat.handle):
        return Scope()
    view = SeatView(handle=seat.handle, name=seat.name, email=seat.email)
    job = Job(agents=agents, seat=view, id=new_id(), is_trusted=True)
    latest = await asyncio.to_thread(_latest_checkout, job)
    # A server that was started under other `workspace` keys says nothing about the next turn.
    conversation = f"operator:{hash(job.spec)}"
    return Scope(conversation=conversation, checkout=latest, open=partial(_opened, job, latest))


def _latest_checkout(job: Job) -> Path | None:
    """Return the seat's last used checkout of its repository that is set up, or None."""
    workspaces = workspaces_of(job)
    url = workspaces.url_of(job.spec.repo)
    records = workspaces.records(job.seat.handle)
    present = (path for path, one in records.items() if one.origin.url == url and path.is_dir())
    ready = (path for path in present if not job.spec.setup or any(path.glob(f".git/{SET_UP}*")))
    return max(ready, key=lambda path: records[path].used, default=None)


@asynccontextmanager
async def _opened(job: Job, latest: Path | None) -> AsyncIterator[Scope]:
    async with AsyncExitStack() as stack:
        context = nullcontext(latest) if latest else _temporary_checkout(job)
        checkout = await stack.enter_async_context(context)
        clone = (await workspaces_of(job).repository(job.spec)).clone.path
        yield await stack.enter_async_context(sandbox_of_a_server(job, checkout, [clone]))


@asynccontextmanager
async def _temporary_checkout(job: Job) -> AsyncIterator[Path]:
    """Check out the base and run `setup`, which may install the server."""
    runner = CheckRunner(job, replace(job.spec, check=""))
    tips = await runner.fetch(branch_of(job.seat.handle, ""))
    async with runner.checkout(tips) as checkout:
        if job.spec.setup and (failure := (await runner.run(checkout, tips)).failure):
            raise SeatBlocked(failure, fix="correct `workspace.setup`; `crewlet doctor` tries it")
        yield checkout.path
