"""The rules for reverting merged work at a person's command, and for reapplying it later. No I/O.

The node makes the revert on a branch, and files a tracker item for it. These rules record both in
the branch's `Landing`, whose field `undo` holds the person's command. That command then counts as
the approval, and the revert is checked and merged like any other branch. If it has a conflict or
fails its check, no agent is told to fix it until a person asks for that.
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
    MAX_REMEMBERED_COMMITS,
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


def record_revert(landing: Landing, input: inputs.Reverted) -> Landing:
    """Take the node's revert as the landing's work. It goes on once it has an item."""
    if landing.head and not may_start_again(landing):
        raise inputs.Stale(f"the work is {landing.state}")
    # No agent's turn has made the revert, so the command stands in for one. It is trusted, because
    # it comes from a person of the company, and not from an outsider's message.
    last_turn = replace(landing.last_turn, began=input.undo.at, is_trusted=True)
    # `starts` records where the branch left the base, so that its own commits can be told apart.
    landing = replace(
        landing, undo=input.undo, base=input.base, starts=(input.start,), last_turn=last_turn
    )
    landing = with_effects(with_new_work(landing, input.work), RecordUndo())
    return (
        _approve_or_ask(with_effects(landing, CloseQuestion(sentences.NEW_REVERT)))
        if landing.items
        else landing
    )


def attach_item(landing: Landing, input: inputs.UndoFiled) -> Landing:
    """Make the revert the work of its new item, so that a turn there gets its branch."""
    if landing.undo is None or landing.items:
        return landing
    origin = on_item(Origin(turn_id=landing.id), input.item.key)
    conversation = origin.conversation_identity
    # As in `record_revert`, the command stands in for a turn.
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
    # An agent sets `claimed_commit` by calling its work finished. Here the node does that itself.
    landing = with_approval(replace(landing, claimed_commit=landing.head), approval)
    return approved(landing, sentences.said_yes(landing), in_turn=False)


def record_reapplied_commit(landing: Landing, input: inputs.Reapplied) -> Landing:
    """Record the commit with which the node puts a reverted change back on its item's branch."""
    # A person has had this change reverted, so the commit counts as refused. Otherwise `automerge`
    # could merge the same change again before the agent has repaired it.
    return replace(
        landing,
        refused=tuple(dict.fromkeys((*landing.refused, input.commit)))[-MAX_REMEMBERED_COMMITS:],
    )
