"""Opens the gateway of a job, with the routes that its seat's `workspace` asks for.

The gateway is the way out of a sandbox, and a job is a turn or a check.
"""

from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from functools import partial

import structlog

from crewlet.agents.gateway.closed_doors import refusals_at
from crewlet.agents.gateway.exchange import Refusal
from crewlet.agents.gateway.git import GitRoute, OnPush
from crewlet.agents.gateway.local_git import LocalGitRoute
from crewlet.agents.gateway.refusals import Refusals
from crewlet.agents.gateway.server import Gateway, open_gateway
from crewlet.agents.gateway.tunnel import Tunnels
from crewlet.agents.job import Job, job_of
from crewlet.agents.services import agents_of
from crewlet.agents.workspaces.branches.push_rule import allows_push
from crewlet.agents.workspaces.service import Workspaces
from crewlet.broker.coordination.store import LEASES, lease_key
from crewlet.company.hosts import Hosts
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.errors import SeatBlocked, StoreUnavailable
from crewlet.events import Event, Trace
from crewlet.events.bodies import AccessRefused
from crewlet.turns.contract.turn import Turn, state_of

log = structlog.get_logger(__name__)


def gateway_of(turn: Turn) -> Gateway | None:
    gateway = state_of(turn).gateway
    return gateway if isinstance(gateway, Gateway) else None


def fix_of_last_refusal(turn: Turn) -> str:
    """Return how to allow the host, path or ref that the turn was last refused, or ''."""
    refusals = refusals_at(gateway_of(turn))
    return "" if refusals is None else refusals.last_fix


@asynccontextmanager
async def gateway_for(turn: Turn, spec: WorkspaceSpec) -> AsyncIterator[Gateway]:
    """Yield the turn's gateway, which the outermost such block opens. Raises SeatBlocked."""
    if (gateway := gateway_of(turn)) is not None:
        yield gateway
        return
    async with new_gateway(job_of(turn), spec) as gateway:
        with through(turn, gateway):
            yield gateway


@asynccontextmanager
async def new_gateway(
    job: Job, spec: WorkspaceSpec, *, follows_keys: bool = False
) -> AsyncIterator[Gateway]:
    """Open a gateway for the job. Raises SeatBlocked.

    With `follows_keys`, it forwards nothing once `workspace.network` has changed in the company
    file. That is for a process that outlives its turn, such as a tool server.
    """

    async def admit() -> None:
        if follows_keys and job.spec.hosts != spec.hosts:
            raise Refusal(409, "`workspace.network` has changed since this process started")
        await check_fence(job)

    async with AsyncExitStack() as stack:
        try:
            gateway = await stack.enter_async_context(open_gateway(admit))
        except OSError as error:
            fix = "check that TMPDIR is writable, and the node's limit on open files"
            raise SeatBlocked(f"cannot open the turn's gateway ({error})", fix=fix) from None
        if spec.is_closed:
            gateway.proxy = Tunnels(Hosts(spec.hosts), refusals_of(job))
        yield gateway


@contextmanager
def through(turn: Turn, gateway: Gateway) -> Iterator[None]:
    """During the block, make this the gateway that the turn's new sandboxes use."""
    state = state_of(turn)
    own = state.gateway
    state.gateway = gateway
    try:
        yield
    finally:
        state.gateway = own


def serve_git(
    gateway: Gateway, turn: Turn, spec: WorkspaceSpec, on_push: OnPush | None = None
) -> Mapping[str, str]:
    """Add `/git`, and return the variables that make git use it; {} if no route is needed."""
    allowed = None if spec.pushes is None else partial(allows_push, turn, spec)
    base = f"{gateway.url}/git"
    refusals = refusals_at(gateway) or refusals_of(turn)
    on_push = partial(_pushed, turn, on_push)
    if spec.is_http:
        route = GitRoute(spec.repo, base, partial(_token, turn, spec), allowed, refusals, on_push)
    elif spec.is_local and spec.is_closed and allowed is not None:
        url = _workspaces(turn).url_of(spec.repo)
        route = LocalGitRoute(url, base, allowed, refusals, on_push, spec.pushes or ())
    else:
        return {}
    gateway.routes["git"] = route
    gateway.resources.push_async_callback(route.upstream.aclose)
    return route.variables


def serve_fetches(gateway: Gateway, turn: Turn, spec: WorkspaceSpec) -> Mapping[str, str]:
    """Add `/fetch` for a repository on this machine. Return the variables that make git use it."""
    url = _workspaces(turn).url_of(spec.repo)
    route = LocalGitRoute(url, f"{gateway.url}/fetch", None, refusals_of(turn))
    gateway.routes["fetch"] = route
    gateway.resources.push_async_callback(route.upstream.aclose)
    return route.variables


async def _pushed(turn: Turn, then: OnPush | None, results: Mapping[str, str]) -> None:
    """Record the longest reason for which the push was refused, if any, and call `then`."""
    if (workspace := state_of(turn).workspace) is not None:
        _workspaces(turn).note_refusal(workspace, max(results.values(), key=len))
    if then is not None:
        await then(results)


def _workspaces(turn: Turn) -> Workspaces:
    agents = agents_of(turn)
    assert agents is not None and agents.workspaces is not None, "the turn has a checkout"
    return agents.workspaces


async def _token(turn: Turn, spec: WorkspaceSpec) -> str:
    try:
        return await _workspaces(turn).token_of(spec)
    except SeatBlocked as error:
        raise Refusal(503, str(error)) from None


async def check_fence(turn: Turn | Job) -> None:
    """Raise Refusal unless the store confirms that this node still has the seat."""
    job = job_of(turn)
    if job.fence is None or job.agents is None:
        return
    try:
        lease = await job.agents.store.get(LEASES, lease_key(job.fence.resource))
    except StoreUnavailable, TimeoutError:
        raise Refusal(503, "the node cannot confirm that it has this seat; try again") from None
    if lease is None or lease.revision != job.fence.revision:
        raise Refusal(409, "the seat has moved to another node")


def refusals_of(turn: Turn | Job) -> Refusals:
    """Return a new `Refusals` that logs each refusal and publishes it as an event."""
    job = job_of(turn)

    def record(kind: str, target: str, fix: str) -> None:
        handle = job.seat.handle
        log.warning("sandbox_access_refused", seat=handle, target=target, fix=fix)
        if (agents := job.agents) is not None:
            body = AccessRefused(
                turn_id=job.id, agent_role=handle, kind=kind, target=target, fix=fix
            )
            at = agents.clock.now()
            trace = Trace.joined(job.traceparent)
            agents.queue.record_soon(Event.new(body.TYPE, at=at, trace=trace, body=body))

    return Refusals(record)
