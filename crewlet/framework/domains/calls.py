"""What verbs and tools share: reading arguments, naming the author, and describing refusals."""

import os
import re
from collections.abc import Mapping
from typing import Any, Final

import msgspec
import psutil
from msgspec import Struct, inspect

from actors.admin import Caller
from crewlet.agents.processes.owners import turn_of
from crewlet.company import Company
from crewlet.framework.domains.seats import NAMESAKE, is_agent, is_agent_or_program
from crewlet.framework.people import is_admin, is_local
from crewlet.sources.generic.rule import ANYBODY
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import OPERATOR, Author
from crewlet.storage.statelog.refusals import BadParams, LogRefusal

OP_ID: Final = "op_id"
OP_ID_SCHEMA: Final = {
    "type": "string",
    "description": "Only to repeat a write whose outcome was `unknown`: the id that it returned.",
}


def decoded[A: Struct](arguments: Mapping[str, Any], kind: type[A]) -> A:
    """Read arguments. Numbers and flags may be text, as in a query string. Raises BadParams."""
    known = kind.__struct_encode_fields__
    if unknown := sorted(set(arguments) - set(known)):
        raise BadParams(
            f"there is no argument {unknown[0][:64]!r}; there are: {', '.join(known) or 'none'}"
        )
    try:
        msgspec.json.encode(arguments)  # a lone surrogate is valid in Python, but not in a record
        return msgspec.convert(arguments, kind, strict=False)
    except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
        raise BadParams(f"the arguments do not fit: {error}{_hint_for(str(error), kind)}") from None


def _hint_for(error: str, kind: type[Struct]) -> str:
    """Return a hint to append to msgspec's error: what the wrong argument takes.

    There is one only for an argument that is a choice of words, or the edit of a list.
    """
    path = re.search(r" - at `\$\.(\w+)`$", error)
    info = inspect.type_info(kind)
    if path is None or not isinstance(info, inspect.StructType):
        return ""
    wanted = next((field.type for field in info.fields if field.encode_name == path[1]), None)
    for one in _alternatives(wanted):
        if isinstance(one, inspect.LiteralType) and "enum" in error:
            return f"; {path[1]} is one of: {', '.join(map(str, one.values))}"
        if isinstance(one, inspect.StructType) and "add" in (field.name for field in one.fields):
            return f'; {path[1]} takes {{"add": [...]}}, {{"remove": [...]}} or {{"set": [...]}}'
    return ""


def _alternatives(wanted: inspect.Type | None) -> list[inspect.Type | None]:
    """Return the types of a union, without their annotations."""
    if isinstance(wanted, inspect.Metadata):
        return _alternatives(wanted.type)
    if isinstance(wanted, inspect.UnionType):
        return [one for each in wanted.types for one in _alternatives(each)]
    return [wanted]


def take_op_id(arguments: dict[str, Any]) -> str:
    """Remove the operation id from a write's arguments and return it. Raises BadParams."""
    op_id = arguments.pop(OP_ID, None) or ""
    if not isinstance(op_id, str):
        raise BadParams("op_id must be the text that an earlier write returned")
    return op_id


def operator(company: Company, name: str) -> Author:
    """The author for a socket's user or a token. It acts as the human seat of that name, if any."""
    seat = company.by_contact(ANYBODY, name)
    return Author(name=name, role=OPERATOR, seat="" if not seat or seat.is_agent else seat.handle)


def author_of(company: Company, caller: Caller) -> Author:
    """Return the author under which a caller's writes are stored.

    With `iam: true`, the author has only the seat of the caller's login, and not a seat whose name
    happens to match. A person who has the name of an agent gets the prefix NAMESAKE, so that the
    two are not confused.
    """
    by = operator(company, caller.user)
    if company.iam:
        guest = not (caller.seat or is_admin(caller))
        by = Author(name=caller.person or caller.user, role=OPERATOR, seat=caller.seat, guest=guest)
        by = msgspec.structs.replace(by, machine=not (is_local(caller) or caller.person))
    if _is_namesake(company, caller, by.name):
        by = msgspec.structs.replace(by, name=NAMESAKE + by.name)
    return msgspec.structs.replace(by, assistant=caller.transport == "mcp")


def _is_namesake(company: Company, caller: Caller, name: str) -> bool:
    """Whether the caller has the same name as an agent seat, but is not that agent.

    A Python or command handler may itself call under its seat's name, as the user that it runs as.
    It is recognised by its process, and is no namesake.
    """
    if not (is_local(caller) or caller.person) or not is_agent(company, name):
        return False
    # A model or an agent program never calls under its seat's name, so the caller is another.
    return is_agent_or_program(company, name) or not (
        is_local(caller) and _is_from_node_process(caller)
    )


def _is_from_node_process(caller: Caller) -> bool:
    """Whether the call may come from this node's process or a descendant. True if unknown."""
    if caller.via or not caller.pid or turn_of(caller.pid):
        return True
    try:
        process = psutil.Process(caller.pid)
        return any(one.pid == os.getpid() for one in (process, *process.parents()))
    except psutil.Error:
        return True


def refusal_of(error: LogRefusal | Rejected | BadParams) -> dict[str, Any]:
    """Describe a refusal. `refused` is its code and `message` a sentence."""
    if isinstance(error, LogRefusal):
        return error.as_json()
    if isinstance(error, BadParams):
        return {"refused": error.code, "message": str(error)}
    own = {"refused": error.reason, "message": str(error)}
    return {**own, **{name: value for name, value in error.details.items() if name not in own}}
