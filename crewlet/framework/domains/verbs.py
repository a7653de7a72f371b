"""The admin verbs `state.read` and `state.write`, which run a verb of a state log.

Each state log has verbs of its own, as the tracker has `work.show`. A node's table of verbs is
fixed at its start, but a revision can turn a domain on later. So these two verbs look the domain's
verb up at each call.
"""

from functools import partial
from typing import Any, Final

from msgspec import Struct, field

from actors.admin import Caller, Refused
from crewlet.framework.domains.calls import author_of, decoded, refusal_of, take_op_id
from crewlet.framework.domains.parts import LogAccess, Run
from crewlet.framework.domains.register import Domains
from crewlet.framework.domains.replies import reply_of
from crewlet.framework.operation import AnyOperation, Operation, Rows
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.refusals import BadParams, LogRefusal
from crewlet.storage.statelog.surfaces import ReadParams

READ: Final = "state.read"
WRITE: Final = "state.write"


class DomainCall(Struct, frozen=True, forbid_unknown_fields=True):
    """`args` also holds a read's level and bounds, or a write's operation id."""

    verb: str
    args: dict[str, Any] = field(default_factory=dict)


def state_verbs(domains: Domains) -> dict[str, AnyOperation]:
    """Return the two verbs. Each replies with one row, or raises Refused with `details`."""

    def inner(call: DomainCall) -> Operation[Run] | None:
        tables = (one.parts().verbs for one in domains.used_by(domains.company()))
        return next((verbs[call.verb] for verbs in tables if call.verb in verbs), None)

    def title(call: DomainCall) -> str:
        """Return the name under which the call is audited. It is never a caller's free text."""
        return call.verb if inner(call) else WRITE

    for_turns = "a turn uses its seat's tools through `crewlet mcp`"
    # The dispatcher goes by the declaration of the inner verb.
    operation = partial(
        Operation, DomainCall, title=title, inner=inner, for_turns=for_turns, counts_as="harmless"
    )
    return {
        READ: operation(partial(_run, domains, False), people_only=domains.withholds_reads),
        WRITE: operation(partial(_run, domains, True), people_only=True, target=lambda call: ""),
    }


async def _run(domains: Domains, writes: bool, call: DomainCall, caller: Caller) -> Rows:
    company = domains.company()
    arguments = dict(call.args)
    domain = domains.of_verb(call.verb)
    verb = None if domain is None else domains.parts_in_use(domain).verbs.get(call.verb)
    if verb is None or verb.acts != writes:
        kind = "write" if writes else "read"
        raise Refused("unknown_verb", f"no domain has the {kind} {call.verb[:64]!r}")
    try:
        access = LogAccess(
            service=domains.service,
            company=company,
            provided=domains.provided,
            by=author_of(company, caller),
            caller=caller,
            surface="rest" if caller.uid < 0 else "command_line",  # a token has no uid
            freshness=Freshness() if writes else _take_freshness(arguments),
            op_id=take_op_id(arguments) if writes else "",
        )
        outcome = await verb.run(access, decoded(arguments, verb.args))
    except (LogRefusal, Rejected, BadParams) as error:
        raise refused(error) from None
    yield reply_of(outcome)


def refused(error: LogRefusal | Rejected | BadParams) -> Refused:
    """Turn a domain's error into Refused.

    The exit code is 1 if a retry may help, 2 for invalid input, and otherwise 3.
    """
    details = refusal_of(error)
    code = details.pop("refused")
    _ = details.pop("message")
    if isinstance(error, LogRefusal):
        exit = 1 if error.refusal.retry else 3
    else:
        exit = 2 if code == "invalid" or code.startswith(("bad_", "unknown_")) else 3
    return Refused(code, str(error), exit, details)


def _take_freshness(given: dict[str, Any]) -> Freshness:
    """Remove the level and its bounds from a read's arguments, and return them."""
    names = [name for name in ReadParams.__struct_fields__ if name in given]
    return decoded({name: given.pop(name) for name in names}, ReadParams).freshness()
