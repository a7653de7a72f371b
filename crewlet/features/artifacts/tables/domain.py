"""The shared tables as a domain of the state log, and their commands."""

from typing import Final

from msgspec import json

from crewlet.features.artifacts.tables import arguments, questions
from crewlet.features.artifacts.tables.apply import apply
from crewlet.features.artifacts.tables.arguments import DataWrite, OfStore
from crewlet.features.artifacts.tables.columns import DOMAIN, MAX_CLAIMS, MAX_WRITE_BYTES, STREAM
from crewlet.features.artifacts.tables.questions import store_scope
from crewlet.features.artifacts.tables.tables import SCHEMA
from crewlet.storage.statelog.domain import Command, Domain, Draft, Rejected, Tables, WriteContext

COUNT: Final = "count"
"""The scope of the records that may change the number of stores, which has a limit."""


def _write(tables: Tables, args: DataWrite, context: WriteContext) -> Draft:
    """Return the write as a record. Raises Rejected only if no state could make it valid.

    All else is checked when the record is applied, so that concurrent writes do not conflict.
    """
    try:
        actions = [op.action()[0] for op in args.ops]
    except ValueError as error:
        raise Rejected("invalid", str(error)) from None
    if not actions and not args.columns:
        raise Rejected("invalid", "give `ops`, or `columns` to create the store")
    if actions.count("claim") > MAX_CLAIMS:
        raise Rejected("too_many", f"a write has at most {MAX_CLAIMS} claims; raise their `limit`")
    if len(json.encode(args)) > MAX_WRITE_BYTES:
        raise Rejected("too_large", f"a write has at most {MAX_WRITE_BYTES >> 20} MiB; split it")
    scope = (*store_scope(tables, args), *([COUNT] if args.columns else []))
    return Draft(kind=arguments.WRITE, id=args.store, scope=scope, body=args)


def _drop(tables: Tables, args: OfStore, context: WriteContext) -> Draft:
    scope = (*store_scope(tables, args), COUNT)
    return Draft(kind=arguments.DROP, id=args.store, scope=scope, body=args)


WRITE: Final = Command(DOMAIN, "write", DataWrite, store_scope, _write)
DROP: Final = Command(DOMAIN, "drop", OfStore, store_scope, _drop)

ARTIFACT_DATA: Final = Domain(
    name=DOMAIN,
    stream=STREAM,
    version=1,
    max_record_bytes=MAX_WRITE_BYTES + 16 * 1024,
    schema=SCHEMA,
    apply=apply,
    commands=(WRITE, DROP),
    questions=(questions.LIST, questions.SELECT),
    gates=frozenset({arguments.DROP}),
)
