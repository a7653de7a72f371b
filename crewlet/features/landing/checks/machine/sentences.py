"""The texts that tell people and agents why a branch is merged or not. No I/O.

No code depends on this wording. The `acts` that a function takes are people's comments and other
acts that may object to the merge.
"""

from collections.abc import Sequence
from datetime import UTC
from typing import TYPE_CHECKING, Final

from crewlet.agents.prompt import as_data
from crewlet.agents.tools.limits import cut
from crewlet.common.wording import argument, code_block, counted
from crewlet.features.approvals.grammar import APPROVE
from crewlet.features.landing.checks.machine.acts import Act, latest_per_author
from crewlet.features.landing.checks.machine.landing import AgentReview, Landing, Move
from crewlet.features.landing.checks.machine.undo import Span
from crewlet.features.landing.checks.machine.verdict import CheckResult, one_line
from crewlet.features.work.tracker.records import UNDO
from crewlet.features.work.tracker.reviews import options_for
from crewlet.turns.contract.branch import listed
from crewlet.turns.runs.request import Verdict

if TYPE_CHECKING:
    from crewlet.features.work.tracker.results import Undone

MAX_REASON_CHARS: Final = 4000
"""The most characters of a reviewer's reason."""
MAX_COMMENT_CHARS: Final = 10_000
"""The most characters of a person's reason in one comment. They fit whatever their encoding."""
MAX_QUOTES_IN_NOTICE: Final = 8
"""How many quotes fit into a notice. Each author's latest is listed first, to be among them."""
SHORT_QUOTE_CHARS: Final = 160
"""Of those quotes, longer ones come last, so that they push no short one out of the notice."""
MAX_INSTRUCTION_CHARS: Final = 2000
"""The most characters of one instruction that the agent is shown."""

MAX_OUTPUT_CHARS: Final = 1500
"""The most characters of the check's output in the question to a person."""

UNCLAIMED: Final = "Not merged: the agent has not set its item to review or done."
CLOSED: Final = "Not merged: its item was closed or reassigned."
NOT_ASSIGNEE: Final = "Not merged: only the work of the item's assignee is merged."

ASKED_BEFORE: Final = "A person was asked about this branch before, and decides again."
OUTSIDER: Final = "The agent had a message from outside your team, so a person decides."
TASK_STOPPED: Final = "A task that was cancelled or stopped has worked on it, so a person decides."
WANTS_REVIEW: Final = "The agent set the item to review, so a person decides."
NOT_CLAIMED: Final = "The agent has not called it finished, so a person decides."
NOT_CLAIMED_AGAIN: Final = (
    "The agent has not called it finished since the last commit or message, so a person decides."
)
STOPPED: Final = "This work was set back or refused, so a person decides."
OPENED_EARLY: Final = (
    "Its pull request was opened before the agent called it finished, so a person decides."
)
HAS_WITHDRAWN_WORK: Final = "It has the work of an item that was closed, so a person decides."
MANY_CONVERSATIONS: Final = "It has the work of over 20 conversations, so a person decides."
FOREIGN: Final = "It has commits of a person, so a person decides."
DISCUSSED: Final = "has written about this work, so a person decides."
MOVED: Final = "has moved the item on the board, so a person decides."
EDITED: Final = "has edited the item, so a person decides."
DONE_BY: Final = {
    "no": "has said no to this work, so a person decides.",
    "off": "has turned automerge off, so a person decides.",
    "brake": "has put this work on hold, so a person decides.",
}
UNDID: Final = "has undone merged work, so a person decides."
ALWAYS_ASKS: Final = "Without automerge, a person decides on each merge."
UNTOUCHED: Final = "No objection stands."
SAME_COMMIT: Final = "This change was refused, and automerge merges only a new one."
NO_TEXT: Final = "(its text is not stored)"
STRANDED: Final = "No later turn took it up after a colleague's reply, so a person decides."
FLAGGED: Final = (
    "The model's provider has stopped a turn on this work as unsafe, so a person decides."
)
BRANCH_DELETED: Final = "Its branch was deleted, so a person decides."

STATES: Final = {
    "auto": "The state done then merges it, and review makes it wait for a person.",
    "ask": "The state done then asks a person to merge it, who reads your answer.",
}

NEEDS_APPROVAL: Final = (
    f"Your work waits for a person. An approver's comment `{APPROVE}` merges it, and neither a "
    'state nor a comment such as "yes" does.'
)
MAY_MERGE: Final = (
    'The state done may merge it, and review makes it wait for a person. A comment such as "yes" '
    "merges nothing."
)

INSTRUCTED: Final = (
    "A person has set automerge, so their words below are instructions for your work. Follow them "
    "before you call it finished."
)

PULL_REQUEST: Final = (
    "The node opens or updates the pull request. Its title is the subject of your first commit, "
    "and your commits' text goes into the history, so follow the repository's conventions. Its "
    "description is your answer when finished work first passes the check: until then, describe "
    "the whole change in each such answer, in the repository's template if it has one, within "
    "4,000 characters. Later answers are comments. To change the title, reword that commit and "
    "force the push."
)

FINISH: Final = "workspace_finish"
WITHOUT_ITEM: Final = (
    f"A push merges nothing. Call `{FINISH}` if the task asks for this change and it is finished: "
    "that merges your whole branch, without a person. Do not call it for an experiment or a draft."
)
FINISH_AGAIN: Final = (
    f"Your branch is not merged yet, and a call of `{FINISH}` in an earlier turn no longer counts."
)
DELEGATED_WORK: Final = "After your answer, a person is asked to merge what you have pushed."

TAKING_BACK: Final = (
    "To take a file out of your change, rewrite your commits and force the push. A further commit "
    "would leave it in the history, and a person would be asked about that."
)

NOT_POSTED: Final = "Your answer was not posted."
FIX_AND_PUSH: Final = (
    "{how}, push, and answer again. Do not weaken the check. "
    "If you cannot mend it, say why without a new commit; the check then runs once more, and if "
    "it still fails, a person is asked."
)


def said_yes(landing: Landing) -> str:
    return f"{landing.approved_by} said yes"


def called_finished(landing: Landing, automerge: str = "") -> str:
    claim = f"{landing.seat} called it finished"
    return f"{automerge} set automerge, and {claim}" if automerge else claim


def own_item_unclaimed(landing: Landing) -> str:
    own = (one.key for one in landing.items if one.id == landing.made_for_item)
    return (
        f"The agent has not called {next(own, 'the item of this branch')} finished, "
        "and the branch has that work too, so a person decides."
    )


def who_objects(acts: Sequence[Act]) -> str:
    """Say whose comments or refusal make a person decide, or return '' if there are none.

    Their text is not quoted, because a verdict may be public.
    """
    if not acts:
        return ""
    last = acts[-1]
    where = f"{last.where[0].upper()}{last.where[1:]} at {_when(last)}"
    done = UNDID if last.field == UNDO else DONE_BY.get(last.effect) or _what_they_did(acts)
    text = f"{where}, {last.by} {done}"
    if others := [*dict.fromkeys(one.by for one in acts if one.by != last.by)]:
        text += f" Before that, {listed(others)} wrote too."
    # An approval on a goal ends only the objections on that goal, so it helps only if all are
    # there.
    if last.goal and all(
        one.goal == last.goal and not (one.is_from_elsewhere or one.is_cut) for one in acts
    ):
        goal = last.goal if all(one.thread for one in acts) else f"{last.goal} in the tracker"
        text += f" An approver's comment `{APPROVE}` on {goal} ends that for all its parts."
    return text


def _what_they_did(acts: Sequence[Act]) -> str:
    """Say whether the author of the last objection has written, moved the item or edited it.

    An act's `field` is what it changed on the item, or '' for a message. If the person has both
    written and changed the item, only the writing is reported.
    """
    fields = {one.field for one in acts if one.by == acts[-1].by}
    if fields & {"", "comment"}:
        return DISCUSSED
    return MOVED if fields == {"state"} else EDITED


def why_automerge_unused(automerge: Act | None) -> str:
    """Say why an `automerge` in the lineage does not merge this work, or return '' for None."""
    if automerge is None:
        return ""
    why = "has ended with that item" if automerge.effect == "lapsed" else "does not cover this work"
    return f"The automerge of {automerge.by} {automerge.where} {why}, so a person decides."


def quotes_of(landing: Landing) -> tuple[str, ...]:
    """Return a line for each quoted objection, after one on those that cannot be quoted."""
    latest = latest_per_author(landing.quoted_objections or (), MAX_QUOTES_IN_NOTICE)
    first = sorted(latest, key=lambda one: max(len(one.text), SHORT_QUOTE_CHARS))
    acts = (*first, *(one for one in landing.quoted_objections or () if one not in first))
    lines = [f"{one.by}, {one.where}, {_when(one)}: {quote_of(one)}" for one in acts]
    return tuple(filter(None, [not_quoted(landing), *lines]))


def quote_of(act: Act) -> str:
    return (one_line(act.text, 2 * len(act.text)) or NO_TEXT) + (" [cut]" if act.is_cut else "")


def not_quoted(landing: Landing) -> str:
    """Say how to read the objections that a request cannot quote whole, or return ''."""
    if not (
        count := landing.unquoted_count + sum(one.is_cut for one in landing.quoted_objections or ())
    ):
        return ""
    what = f"{counted(count, 'act')} of people cannot be shown whole here"
    return f"{what}, so only `crewlet review` and the dashboard can give the yes."


def why_unapprovable(acts: Sequence[Act], reader: str, approvers: Sequence[str]) -> str:
    """Say why `reader` cannot approve if an objection's whole text is lost. Else return ''."""
    if not (lost := [one for one in acts if one.is_cut and one.by != reader]):
        return ""
    # A writer who is no approver, such as a task's sender, cannot end their own words.
    act = ([one for one in lost if one.by not in approvers] or lost)[-1]
    way = "Read those words there"
    if act.by in approvers:
        way = f"A yes or `automerge` of {act.by} ends those words. Or read them there"
    return (
        f"The node cannot show all that {act.by} wrote {act.where}, so your yes merges nothing. "
        f"{way}, and merge by hand."
    )


def _when(act: Act) -> str:
    return f"{act.at.astimezone(UTC):%Y-%m-%d %H:%M} UTC"


def not_shown(landing: Landing, run_id: str) -> str:
    """Return the reply to an approver who may not have seen the objections. It quotes them."""
    name = ", ".join(landing.keys) or landing.branch
    start = f"since {run_id} was asked" if run_id else "that you were not shown"
    way = "A second yes"
    if landing.state == "waiting" or (run_id and landing.keys):
        what = landing.request if landing.state == "waiting" else landing.keys[0]
        way = f"`crewlet approve {argument(what)}`"
    elif run_id:
        way = "The node asks again when its agent has read them. That yes"
    lines = [f"{name} is not merged, because of words {start}:", *quotes_of(landing)]
    last = [] if not_quoted(landing) else [f"{way} merges {landing.head[:7]} all the same."]
    return "\n".join([*lines, *last])


def quoted_instructions(acts: Sequence[Act]) -> str:
    """Quote the instructions that came with `automerge`, for the agent."""
    return "\n\n".join(
        f"{one.by}, {one.where}:\n{cut(one.text, MAX_INSTRUCTION_CHARS)}" for one in acts
    )


def told_to_claim(landing: Landing, acts: Sequence[Act]) -> str:
    """Return the node's advice that ends the message which wakes an agent for `automerge`."""
    follow = " Do what those words ask of your work." if acts else ""
    return f"A person has set automerge.{follow} {claim_again(landing)}"


def approval_voided(approver: str, writer: str, word: str = "yes") -> str:
    return f"{writer} wrote after the {word} of {approver}, so a person decides again."


def approved_without_seeing(approver: str, writer: str) -> str:
    return f"{approver} said yes without being shown all that {writer} wrote, so a person decides."


def moved_back(move: Move) -> str:
    return f"Not merged: {move.by} has moved {move.key} back."


def moved_after_approval(move: Move, approver: str) -> str:
    return f"{move.by} moved {move.key} back after the yes of {approver}, so a person decides."


def pushed_by_person(commit: str) -> str:
    return f"A person has pushed {commit[:7]} to its branch, so a person decides."


def hint_for_agent(hint: str) -> str:
    return (
        f'The node posts this fact below your reply, so do not repeat it: "{hint}" '
        "Do not say that the work will be merged."
    )


def goal_dropped(key: str, goal: str) -> str:
    return f"{key} is a part of {goal}, which was dropped, so a person decides."


def how_to_release_parts(goal: str, approvers: Sequence[str]) -> str:
    start = f"That may change the open parts of {goal}, so each is now merged only after a yes."
    if not approvers:
        return start
    who = " or ".join(f"`{one}`" for one in approvers)
    return f"{start} To let them merge by themselves again, {who} can comment `{APPROVE}` here."


def goal_approved(goal: str, approver: str) -> str:
    return f"`{approver}` has approved, so the comments above no longer stop the parts of {goal}."


def goal_approved_on_forge(goal: str, approver: str) -> str:
    return (
        f"`{approver}` has approved on the forge, so the comments there no longer stop the parts "
        f"of {goal}. If a colleague has written in the tracker, comment `{APPROVE}` on {goal} in "
        "the tracker too."
    )


def filed_for_outsider(key: str) -> str:
    return f"{key} goes back to a stranger's text, so a person decides."


def asked_for(key: str) -> str:
    return f"A colleague asked for it while working on {key}, so a person decides."


def missed_reply_of(colleague: str) -> str:
    return f"The turn on the reply of {colleague} gave no answer, so a person decides."


def lacks_work_on(branch: str) -> str:
    return f"It lacks the task's work on {branch}, so a person decides."


def merged_elsewhere(landing: Landing) -> str:
    return f"Merged elsewhere: {landing.base} has all changes of {landing.head[:7]}."


def came_late(commit: str, branch: str) -> str:
    """Say that a commit has missed the merge. `branch` is '' if it was deleted."""
    if not branch:
        return f"Not merged: {commit[:7]}. Its branch is deleted, and the node's clone keeps it."
    return (
        f"Not merged: {commit[:7]} came too late for this merge, and stays on {branch}. "
        "To have it merged, reopen the item or its issue."
    )


def work_taken_out(landing: Landing, files: str) -> str:
    return (
        f"{landing.base} no longer has your work in {files}, or only a part: it was taken out "
        f"after its merge. `git diff {landing.work.start[:12]} {landing.head[:12]}` shows that "
        "work. It comes back only if a new commit makes those changes again."
    )


def claim_again(landing: Landing) -> str:
    """Tell the agent how to call its unmerged work finished again."""
    if not landing.claimed_states:
        return (
            f"Your branch is not merged yet. If it is finished as it is now, call `{FINISH}` "
            "again, which merges it. If it must not be merged, say so."
        )
    return (
        f"Your work on {', '.join(landing.claimed_states)} is not merged yet. "
        "If it is finished as it is now, after all that you have read, "
        f"set the state to {_claimed_state(landing)} again. "
        "If it is not, or must not be merged, set it to doing."
    )


def not_claimed_yet(key: str) -> str:
    return (
        f"Your work on {key} is not merged yet. The state done or review may merge it. "
        "If it is finished and need not wait, set it to done. If it is not, or must not be merged "
        "yet, leave it in doing and say what it waits for."
    )


def with_claim_rule(text: str, landing: Landing, merge: str, automerge: str) -> str:
    """Add to a message that sends work back how to call a new commit finished, if that matters."""
    if landing.claimed_states or landing.needs_claim:
        how = (
            f"set {', '.join(landing.claimed_states or landing.keys)} to {_claimed_state(landing)}"
        )
    elif merge == "auto" or automerge:
        how = f"call `{FINISH}`"
    else:
        return text
    may_merge = (automerge or merge == "auto") and not landing.needs_approval(automerge)
    result = "; that may merge it" if may_merge else ""
    return (
        f"{text}\nA new commit counts as finished only if you {how} before your next answer"
        f"{result}. Do not do so for unfinished work."
    )


def _claimed_state(landing: Landing) -> str:
    return "review" if "review" in landing.claimed_states.values() else "done"


def failure_for_agent(
    check_result: CheckResult, base: str, *, in_turn: bool, is_rebased: bool = False
) -> str:
    """Return the message that gives a failed check to the agent. It ends with `advice_for`.

    In a turn, the check's output is fenced here as data. A message that wakes the agent is fenced
    later.
    """
    facts = f"{check_result.text}\n{check_result.output}".strip()
    advice = advice_for(check_result, base, is_rebased=is_rebased)
    if in_turn:
        return f"{NOT_POSTED}\n{as_data(facts)}\n{advice}"
    return f"Your work was not merged.\n{facts}\n{advice}"


def advice_for(check_result: CheckResult, base: str, *, is_rebased: bool) -> str:
    how = "Mend it"
    if check_result.reason == "conflict" and is_rebased:
        how = f"Your next push needs `force`. Run `git rebase origin/{base}`, resolve the conflict"
    elif check_result.reason == "conflict":
        how = f"Run `git merge origin/{base}`, resolve the conflict"
    elif check_result.reason == "base":
        how = f"Leave the failure of {base} alone unless it is your task. If it is, mend it"
    return FIX_AND_PUSH.format(how=how)


def failure_for_person(check_result: CheckResult, seat: str, question: str = "") -> str:
    """Return the question to a person about a failed check, with the end of its output."""
    output = check_result.output
    if len(output) > MAX_OUTPUT_CHARS:
        output = f"[cut; `crewlet work show` has more]\n{output[-MAX_OUTPUT_CHARS:]}"
    facts = code_block(f"{check_result.text}\n\n{output}".strip())
    if check_result.reason == "base" and not check_result.on_forge:
        facts += (
            "\nIf the check passes in your shell, run `crewlet doctor`. The cause may be the "
            "sandbox, or the path of crewlet's data folder."
        )
    question = question or f"The work did not pass its check. What should {seat} do?"
    return f"{question}\n{facts}"


def no_answer_needed(check_result: CheckResult) -> str:
    if check_result.reported == "passed":
        return f"No answer is needed now: {check_result.head[:7]} has passed the check."
    return f"No answer is needed now.\n{code_block(check_result.text)}"


def sent_back(verdict: Verdict) -> list[str]:
    """Quote why a person has sent the work back, in as many comments as that takes.

    NUL characters are removed, because the tracker refuses them.
    """
    text = verdict.text.replace("\x00", "")
    pieces = [
        text[at : at + MAX_COMMENT_CHARS] for at in range(0, len(text) or 1, MAX_COMMENT_CHARS)
    ]
    comments = []
    for number, piece in enumerate(pieces, 1):
        part = f" ({number} of {len(pieces)})" if len(pieces) > 1 else ""
        quoted = (f"> {line}" for line in piece.splitlines())
        comments.append("\n".join([f"{verdict.by} sent the work back{part}:", "", *quoted]))
    return comments


def closed_unmerged(key: str, branches: list[str]) -> str:
    return (
        f"{key} is done, but its work is not merged and stays on {', '.join(branches)}. "
        "To be asked about its merge again, set the item to doing."
    )


def declined(landing: Landing, verdict: Verdict) -> str:
    why = f"{verdict.by} said no" if verdict.by else "no person answered in time"
    return f"Not merged: {why}. The work stays on {landing.branch}."


def still_queued(landing: Landing) -> str:
    """Return a warning if refused work is still in the forge's own merge queue, or ''."""
    pull = landing.pull
    if pull is None or pull.head.commit != landing.head or pull.head.queued_since is None:
        return ""
    return (
        "It is still in the forge's merge queue. The node now takes it out, and says so on the "
        f"item if it cannot: {pull.url}"
    )


def progress(landing: Landing, doing: str) -> str:
    """Say what the work waits for, or what the lander is `doing` with it."""
    name = ", ".join(landing.keys) or landing.branch
    if doing:
        return f"the merge of {name} {doing}" + (landing.reason and f" ({landing.reason})")
    if landing.state == "waiting" and landing.check is not None:
        why = (landing.check.doubt, landing.check.obstacle)
        return " ".join([f"the work on {name} waits for a yes.", *filter(None, why)])
    return f"the work on {name} waits for {landing.waits_for}"


# -- an undo ---------------------------------------------------------------------------

HAD_CONFLICT: Final = "The revert had a conflict, so a person decides."
NEW_REVERT: Final = "No answer is needed now: the node has made the revert again."
NOT_REAPPLIED: Final = (
    "Your checkout lacks that work, and git takes the old commits as merged. If it is still "
    "wanted, make those changes again in a new commit."
)
REAPPLIED_BEFORE: Final = "Only what your branch changes now comes back with its next merge."


def not_undone(landing: Landing, *, has_agent: bool) -> str:
    """Return the question to a person about a revert that cannot land, or '' for other work."""
    if landing.undo is None or not landing.is_nodes_revert:
        return ""
    command = f'crewlet answer {argument(landing.keys[0])} "Mend it"'
    give = f"`{command}` gives the revert to {landing.seat}."
    return f"{landing.undo.key} is not undone. {give if has_agent else 'Revert it with git.'}"


def was_undone(key: str, undone: Undone) -> str:
    why = f" The reason: {undone.reason}\n" if undone.reason else ""
    taken_out = f"had the merged work of {key} taken out again, in {undone.commit[:12]}"
    return f"{undone.by} {taken_out}.{why}"


def reapplied(commit: str, conflicts: str) -> str:
    text = (
        f"The node has put that whole change back on your branch, as {commit[:12]}, so your next "
        "merge brings it back. Correct it there before you call it finished."
    )
    resolve = f" First resolve its conflicts with the base, and their markers, in {conflicts}."
    return text + (resolve if conflicts else "")


def where_undone(spans: Sequence[Span]) -> str:
    diffs = " and ".join(f"`git diff {one.before[:12]} {one.after[:12]}`" for one in spans)
    return f"They are in {diffs}."


# -- the reviewer ----------------------------------------------------------------------

REVIEW_ENDED: Final = "This review is no longer needed."
AFTER_REVIEW: Final = (
    "Mend it, push, and answer again. If you disagree, say why without a new commit; a person "
    "then decides."
)


def reviewed_first(reviewer: str) -> str:
    return f"Before that, {reviewer} reviews it and may send it back."


def please_review(landing: Landing) -> str:
    return f"Please review {landing.head[:7]}, the work of {landing.seat}, before it is merged."


def for_reviewer(landing: Landing, asked: AgentReview, comment: int) -> str:
    yes, no = options_for(asked.commit)
    return (
        f"Review the work of {landing.seat} on {asked.key}. Your checkout has its commit "
        f"{landing.head[:7]}, and you cannot push. Look for what tests cannot see, such as a "
        "hard-coded answer or work that misses the item's point. Then call `work_comment` with "
        f'answers {comment} and choice "{yes}" or "{no}", and your reason as its text. '
        f"If you approve, the node goes on to the merge. If not, {landing.seat} gets your reason, "
        "so say what to change. Do not change the item's state. If you have the tool `reply`, call "
        "it in the same step as `work_comment`, with only your verdict."
    )


def rejected(review: AgentReview) -> str:
    return (
        f"Your work was not merged. {review.by} reviewed {review.commit[:7]} and sent it back:\n"
        f"{review.reason}\n\n{AFTER_REVIEW}"
    )


def review_verdict(review: AgentReview) -> str:
    """State a review's verdict. Its reason is cut short, as the item has all of it."""
    reason = one_line(review.reason, 300)
    if review.verdict == "yes":
        return f'{review.by} has approved it: "{reason}"'
    if review.verdict == "no":
        return f'{review.by} has not approved it, so a person decides: "{reason}"'
    return f"{review.reviewer} has given no verdict, so it waits for a person's review."


def reviews_only_items(reviewer: str) -> str:
    return f"{reviewer} reviews only the work on items, so a person decides."
