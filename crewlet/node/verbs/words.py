"""Records a person's command as a possible objection to a merge, and reports its effect.

A verb that is declared with `counts_as="words"`, such as `turn.stop`, may mean "wait". After it,
work that comes from the item or conversation concerned does not merge without an approval.

The verb's arguments say what is concerned. `key` names an item. `handle`, `turn_id`, `run_id`,
`conversation` and a task's `id` select turns and runs of this node. A verb with none of these
arguments concerns all of them.
"""

from collections.abc import Mapping
from typing import Any

import msgspec
from msgspec.structs import asdict

from crewlet.events.ids import named_id
from crewlet.framework.consent import consents_among
from crewlet.framework.domains.verbs import DomainCall
from crewlet.framework.merge_states import Effect, merge_states_among
from crewlet.framework.operation import AnyOperation
from crewlet.node.parts import NodeParts
from crewlet.turns.runs.state_machine import Run


async def with_effect(row: object, effect: Effect) -> object:
    """Return a row of the reply, with `merge_effect` if the call has changed an item's state."""
    text = await effect()
    return {**msgspec.to_builtins(row), "merge_effect": text} if text else row


async def before_verb(
    node: NodeParts, name: str, operation: AnyOperation, args: Any, by: str
) -> Effect | None:
    """Record the call if it is a possible objection. Raises StoreUnavailable.

    Return a function that describes how the call has changed an item's merge state, or None if it
    can change none.
    """
    if not node.company.has_merges:
        return None
    # A `DomainCall` wraps a verb of the tracker or the pages. The wrapped verb is what counts.
    is_wrapped = isinstance(args, DomainCall)
    verb = operation.inner(args) if is_wrapped and operation.inner else operation
    # A `recorded` verb may object too, but records that itself. Only its effect is reported here.
    if verb is None or not (verb.is_words or verb.counts_as == "recorded"):
        return None
    name, arguments = (args.verb, args.args) if is_wrapped else (name, asdict(args))
    states = merge_states_among(node.features.provides)
    effect = await states.watch(name, arguments) if states else None
    if verb.is_words:
        await _record_objection(node, name, arguments, by)
    return effect


async def _record_objection(
    node: NodeParts, name: str, arguments: Mapping[str, Any], by: str
) -> None:
    """Record the objection on the item, or else on each turn and run that the arguments select."""
    consents = consents_among(node.features.provides)
    if (key := arguments.get("key")) and await consents.touch_item(str(key), name, by):
        return
    for seat in node.company.agents():
        if _matches(arguments, handle=[seat.handle]):
            seat_arguments = {
                **arguments,
                "id": arguments.get("id") and named_id(seat.handle, arguments["id"]),
            }
            for turn_id in _running_turns(node, seat.handle, seat_arguments):
                await consents.touch_turn(turn_id, name, by)
            for run in await _open_runs(node, seat.handle, seat_arguments):
                await consents.touch_run(run, name, by)


def _running_turns(node: NodeParts, handle: str, arguments: Mapping[str, Any]) -> list[str]:
    """Return the ids of the seat's running turns that the arguments name."""
    return [
        turn.turn_id
        for turn in node.turns.all_of(handle)
        if _matches(arguments, turn_id=[turn.turn_id], run_id=[], id=list(turn.triggers))
    ]


async def _open_runs(node: NodeParts, handle: str, arguments: Mapping[str, Any]) -> list[Run]:
    """Return the seat's unfinished runs that the arguments name."""
    if run_id := arguments.get("run_id"):  # the cache has only the runs of this node's seats
        run = await node.runs.find(handle, run_id)
        return [run] if run and not run.over else []
    return [
        run
        for run in node.runs.of(handle)
        if _matches(
            arguments,
            turn_id=[run.origin.turn_id],
            conversation=[run.origin.conversation_identity],
            id=[*run.origin.triggers, *(task.id for task in run.origin.tasks)],
        )
    ]


def _matches(arguments: Mapping[str, Any], **allowed: list[str]) -> bool:
    """Whether each of these arguments is either not given, or has one of the listed values."""
    return all(
        not arguments.get(field) or arguments[field] in values for field, values in allowed.items()
    )
