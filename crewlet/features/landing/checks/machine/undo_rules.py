"""The rules for a revert that the node makes at a person's command, and for the work's return.

A revert is a branch like any other, with a tracker item of its own. These rules only begin its
landing: `reverted` takes the revert's commit, and `filed` its item. Once the landing has both, the
person's command counts as the approval. If the revert has a conflict or fails its check, no agent
is told to fix it until a person asks for that. No I/O.
"""

from msgspec.structs import replace

from crewlet.common.wording import CHECK_FAILED
from crewlet.features.landing.checks.machine import inputs, sentences
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.landing import (
    AskForHelp,
    CloseQuestion,
    Landing,
    LastTurn,
    RecordUndo,
)
from crewlet.features.landing.checks.machine.transitions import (
    MAX_ACTS,
    approved,
    on_item,
    requiring_approval,
    with_approval,
    with_effects,
    with_new_work,
    with_state,
    with_verdict,
)
from crewlet.features.landing.checks.machine.verdict import CheckResult
from crewlet.turns.contract.branch import listed
from crewlet.turns.runs.state_machine import Origin


def may_start_again(landing: Landing) -> bool:
    """Whether a new revert may replace this one: it has stopped, and no agent has worked on it."""
    return landing.is_nodes_revert and landing.state in ("failed", "passed", "waiting", "declined")


def reverted(landing: Landing, input: inputs.Reverted) -> Landing:
    """Take the node's revert as the landing's work. It goes on once it has an item."""
    if landing.head and not may_start_again(landing):
        raise inputs.Stale(f"the work is {landing.state}")
    last_turn = replace(landing.last_turn, began=input.undo.at, is_trusted=True)
    landing = replace(
        landing, undo=input.undo, base=input.base, starts=(input.start,), last_turn=last_turn
    )
    landing = with_effects(with_new_work(landing, input.work), RecordUndo())
    return (
        _approve_or_ask(with_effects(landing, CloseQuestion(sentences.NEW_REVERT)))
        if landing.items
        else landing
    )


def filed(landing: Landing, input: inputs.UndoFiled) -> Landing:
    """Make the revert the work of its new item, so that a turn there gets its branch."""
    if landing.undo is None or landing.items:
        return landing
    origin = on_item(Origin(turn_id=landing.id), input.item.key)
    conversation = origin.conversation_identity
    last_turn = LastTurn(
        origin=origin, conversation=conversation, began=landing.undo.at, is_trusted=True
    )
    return _approve_or_ask(
        replace(landing, items=(input.item,), made_for_item=input.item.id, last_turn=last_turn)
    )


def _approve_or_ask(landing: Landing) -> Landing:
    """Approve the revert in the name of the person who ordered it, or ask about its conflicts."""
    assert landing.undo is not None
    undo = landing.undo
    if undo.conflicts:
        # A conflict between a change and a deletion leaves no markers, so the check may pass.
        files = listed(undo.conflicts)
        text = f"{CHECK_FAILED}: the revert has a conflict with {landing.base}: {files}."
        check_result = CheckResult(
            verdict="failed", head=landing.head, text=text, reason="conflict"
        )
        landing = replace(
            with_state(requiring_approval(landing, sentences.HAD_CONFLICT), "failed"),
            fixer="person",
        )
        return with_effects(with_verdict(landing, check_result), AskForHelp())
    # An approval overrides only the objections that its giver was shown. The command shows none, so
    # an objection on the revert's item still holds the merge.
    approval = Act(effect="yes", by=undo.by, at=undo.at, commit=landing.head, shown_act_ids=())
    landing = with_approval(replace(landing, claimed_commit=landing.head), approval)
    return approved(landing, sentences.said_yes(landing), in_turn=False)


def reapplied(landing: Landing, input: inputs.Reapplied) -> Landing:
    """Note the undone change as refused, so that `automerge` merges only another one."""
    return replace(
        landing, refused=tuple(dict.fromkeys((*landing.refused, input.commit)))[-MAX_ACTS:]
    )
