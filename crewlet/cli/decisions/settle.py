"""Carries out `crewlet approve`, `refuse` and `answer`: finds what an id means, and acts.

An id may name a request, a lesson, a dead letter or an item, and each takes another call to the
node. An item's key is the hard case: it may mean a request to merge, a question, a branch that
has passed its check but has no open request, or only an item in review.

The node's requests, such as "merge this?", have ids such as `approval-3f9c2a71d0`. A decision is
passed as `text`: `yes`, `no` or `no: REASON`.

`crewlet refuse ENG-7` takes this path:

1. `say_no` stores the no on the item. If nothing waits there, that is all.
2. `decide` finds the item's row in the inbox, and `settle` acts by the row's kind.
3. For the kind `review`, `_decide_item` refuses the item's branches, or sends the item back.
4. If the branch has a request, that calls `decide` once more, now with the request's id. Its row
   has the kind `approval`, which `settle` answers, so the calls end there.

Three kinds of JSON object occur here. A `row` is an entry of the person's inbox, a `review` is what
`crewlet review` shows of a branch, and `work` describes one branch (`workspace.branches`):

- `merges`: its seat's `workspace.merge` is not `off`.
- `mergeable`: a yes would merge it now. `approved`: it has a yes, and the merge is still to come.
- `state` is `pushed` (with its agent), `failed` (in its check or merge), `held` (by a question or a
  blocker, for example), `approved` (about to be merged), `submitted` (to its pull request),
  `merged` or `withdrawn` (its item was closed or reassigned). `Landing.state` has all.

`data` is the node's data folder. The public functions return rows to print, or raise Failed.
"""

import json
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

import click

from crewlet.cli.common.exits import REFUSED, USAGE, Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import ITEM_KEY
from crewlet.cli.common.output import note
from crewlet.cli.common.state import StateCall
from crewlet.cli.common.terminal import visible
from crewlet.cli.decisions.needs import Row, needs, reviews
from crewlet.cli.decisions.text import words_lines
from crewlet.cli.work.code import branches_of
from crewlet.common.wording import argument
from crewlet.turns.runs.proposal import PLAN, proposal_of

_YES_OR_NO_KINDS: Final = ("approval", "loop", "lesson", "review", "question", "asked")
"""The kinds of row that `approve` and `refuse` take.

Three are requests: an `approval` of a tool call or a merge, an agent's `question`, and whether
agents in a `loop` may go on. `asked` is an item with a question in a comment, `review` is an item
in review, and `lesson` is a proposed lesson.
"""


def say_yes(id: str, data: Path) -> list[Row]:
    """Approve what the id names.

    If an item's branch is `held`, as by an open question, the yes is for merging that branch, and
    does not answer the question.
    """
    if plan := _plan_on(id, data):
        return settle(plan, "yes", data)
    return _decide_work(id, "yes", data, state="held") or decide(id, "yes", data)


def _plan_on(key: str, data: Path) -> Row | None:
    """Return the request that waits for a yes to this item's plan, if there is one.

    Raises Failed if the item has another request too, which the key could mean as well.
    """
    rows = map(json.loads, ask(data, "todo")) if ITEM_KEY.fullmatch(key) else ()
    requests = [row for row in rows if _is_about(row, key)]
    plan = next((row for row in requests if row["tool"] == PLAN), None)
    if plan and len(requests) > 1:
        ids = " or ".join(row["id"] for row in requests)
        raise Failed(f"several requests wait for {key}; name one: {ids}", REFUSED)
    return plan


def decide_merge(
    review: Row, text: str, data: Path, *, automerge: bool = False, has_read_all: bool = False
) -> list[Row]:
    """Approve or refuse the branch that `review` shows. A yes is only for the commit shown.

    `has_read_all` says that the person has paged through the review's words.
    """
    shown = {"shown": review["listing"]} if has_read_all and text == "yes" else {}
    if review["request"]:
        answer = {"handle": review["seat"], "run_id": review["request"], "text": text}
        return _act(data, "run.answer", answer | shown | _automerge_argument(automerge))
    if text != "yes":
        return _decide_item(review["key"], text, data, automerge=automerge)
    yes = {"handle": review["seat"], "of": review["key"], "commit": review["commit"], "text": text}
    return _act(data, "workspace.decide", yes | shown)


def _act(data: Path, verb: str, args: Mapping[str, object]) -> list[Row]:
    return [json.loads(row) for row in ask(data, verb, args)]


def _tracker(data: Path) -> StateCall:
    """Return a client of the tracker. Calling it writes, and its method `read` reads."""
    return StateCall(data, writes=True, options={})


def say_no(id: str, reason: str, data: Path, *, automerge: bool = False) -> list[Row]:
    """Refuse what the id names, with a reason or without.

    For an item, the no is first stored on the item, so that it also stops the merge of later work
    and of the item's parts. Then the no answers what waits on the item, such as a request. If
    nothing waits, the reason becomes a comment.
    """
    text = f"no: {reason}" if reason else "no"
    if not ITEM_KEY.fullmatch(id):
        return decide(id, text, data, automerge=automerge)
    waiting = (row for row in map(json.loads, ask(data, "todo")) if _is_about(row, id))
    plan_request = next((row for row in waiting if row["tool"] == PLAN), None)
    plan = plan_request and proposal_of(PLAN, plan_request["arguments"])
    # If a plan waits for its first yes, refusing that plan already holds all work of the item.
    needs_stored_no = (not plan or plan.has_begun) and _can_store_no(id, data)
    stored = _act(data, "workspace.refuse", {"key": id}) if needs_stored_no else []
    if plan_request:
        return settle(plan_request, text, data, automerge=automerge)
    if not stored or _awaits_verdict(row_of(id, data), reason, data):
        return decide(id, text, data, automerge=automerge)
    if reason:
        _tracker(data)("work.comment", {"key": id, "text": reason})
    return set_automerge(id, data) if automerge else stored


def set_automerge(key: str, data: Path, *, off: bool = False) -> list[Row]:
    return _act(data, "workspace.automerge", {"key": key, "off": off})


def _automerge_argument(automerge: bool) -> dict[str, bool]:
    return {"automerge": True} if automerge else {}


def _can_store_no(key: str, data: Path) -> bool:
    """Whether a no could stop a merge: the item is open, and the node merges any seat's work."""
    with suppress(Failed):  # the caller's next call to the node reports the error
        (consent,) = _act(data, "workspace.consent", {"key": key})
        return bool(consent["may_merge"])
    return False


def _awaits_verdict(row: Row, reason: str, data: Path) -> bool:
    """Whether something on the item waits for this no, besides the item itself.

    That is a question or a request, a pushed branch, or an item in review that the `reason` sends
    back.
    """
    if row["kind"] in _YES_OR_NO_KINDS and row["kind"] != "review":
        return True
    item = _tracker(data).read("work.show", {"key": row["id"], "comments": 1})
    has_work = any(one["request"] or _is_pending(one) for one in branches_of(data, row["id"]))
    return has_work or bool(reason and item["state"] == "review")


def decide(id: str, text: str, data: Path, *, automerge: bool = False) -> list[Row]:
    """Apply the decision `text` (`yes`, `no` or `no: REASON`) to what the id names.

    For a question in a terminal, it first confirms that the person means this as the answer.
    """
    row = row_of(id, data)
    if text == "yes" and row.get("commit"):  # the row offers this commit for a merge
        yes = {"handle": row["handle"], "of": row["id"], "commit": row["commit"], "text": text}
        return _act(data, "workspace.decide", yes)
    # These rows ask for no decision, but their item may have a branch that can take one.
    is_unattended = row["kind"] in ("stalled", "assigned", "unassigned")
    if is_unattended and (decided := _decide_work(id, text, data, automerge=automerge)):
        return decided
    if text != "yes" and row["kind"] in ("asked", "question") and _stop_merge(id, data):
        note(f"the work on {id.upper()} is now merged only after a new yes")
    if row["kind"] not in _YES_OR_NO_KINDS:
        way = f"use `crewlet answer {argument(id)} TEXT`"
        raise Failed(f"no request {id[:64]!r} waits for a yes or no; {way}", REFUSED)
    if row.get("options") and not _choice(row, text):
        options = f"Choose one of: {' | '.join(row['options'])}"
        way = f"`crewlet answer {argument(id)} TEXT` also takes your own words"
        raise Failed(visible(f"{row['question']} {options}; {way}"), USAGE)
    if row["kind"] in ("question", "asked") and not row.get("options") and sys.stdin.isatty():
        asked = visible(f"This is a question: {row.get('question') or row['text']}")
        click.confirm(f"{asked}\nAnswer it with {text!r}?", abort=True, err=True)
    return settle(row, text, data, automerge=automerge)


def row_of(id: str, data: Path) -> Row:
    """Find the waiting row that the id names. An item's key also names a question on it."""
    key = id.upper()
    requests: list[Row] = [json.loads(row) for row in ask(data, "todo")]
    matches = [row for row in requests if row["id"] == id]
    if not matches:
        on_item = (row for row in requests if row["conversation"] == f"tracker:{key}")
        in_inbox: list[Row] = [row for row in needs(data) if row["id"] in (id, key)]
        asking = [row for row in on_item if row["kind"] == "question" or row["tool"] == PLAN]
        matches = in_inbox[:1] or asking
    if len(matches) > 1:
        raise Failed("several seats have this id; use `crewlet run answer HANDLE ID`", REFUSED)
    if matches:
        return matches[0]
    # For a replaced request, the node passes a no on to the new one, and says why it refuses a yes.
    if handle := _seat_of_replaced_request(id, data):
        return {"kind": "approval", "id": id, "handle": handle}
    # An item can be missing from the inbox, which may list its request to merge instead. And a
    # branch can still take a decision after its request has ended.
    if ITEM_KEY.fullmatch(id) or _branches_without_request(id, data):
        return {"kind": "review", "id": id}
    raise _no_request(id)


def _seat_of_replaced_request(id: str, data: Path) -> str:
    """If `id` is a request that a newer one may have replaced, return its seat, else ''."""
    if not id.startswith("approval-"):
        return ""
    # It may be an earlier request for a plan that waits now, or else an earlier request to merge.
    for seat in {
        row["handle"] for row in map(json.loads, ask(data, "todo")) if row["tool"] == PLAN
    }:
        with suppress(Failed):
            if _act(data, "run.show", {"handle": seat, "run_id": id})[0].get("tool") == PLAN:
                return str(seat)
    with suppress(Failed):
        return next((str(one["seat"]) for one in branches_of(data, id) if one["request"]), "")
    return ""


def _no_request(id: str) -> Failed:
    return Failed(f"no request {id[:64]!r} waits for an answer; see `crewlet report`", REFUSED)


def settle(row: Row, text: str, data: Path, *, automerge: bool = False) -> list[Row]:
    """Answer one thing that waits for a person, and return the rows to print.

    `row` describes it. Its `kind` decides what `text` means, and which verb of the node is called.
    For a `failed` message, for example, a yes replays it and a no drops it. For an `unassigned`
    item, `text` is the assignee. A `held` row is a seat that takes no messages, not a held branch.
    Raises Failed if an answer cannot settle it.
    """
    id = row["id"]
    flag = _automerge_argument(automerge)
    if automerge and row["kind"] in ("lesson", "failed", "held", "alarm"):
        raise Failed(f"{id[:64]!r} has no work that automerge could cover", USAGE)
    write = _tracker(data)
    match row["kind"]:
        case "question" | "approval" | "loop":
            if row["kind"] == "approval":
                # Called only to raise Failed for any other text than a yes or a no. The node would
                # take a text such as "ok" for a refusal.
                _is_yes(text)
            answer = {"handle": row["handle"], "run_id": id, "text": text}
            return _act(data, "run.answer", answer | flag)
        case "lesson":
            verb = "lesson.accept" if _is_yes(text) else "lesson.reject"
            return _act(data, verb, {"id": id, "version": row["version"]})
        case "failed":
            verb, effect = ("dlq.replay", "replayed") if _is_yes(text) else ("dlq.drop", "dropped")
            (letter,) = map(json.loads, ask(data, verb, {"ids": [id]}))
            if not letter[effect]:
                raise Failed(visible(letter["note"]), REFUSED)
            return _done(id, effect)
        case "asked":
            choice = {"answers": row.get("comment"), "choice": _choice(row, text)}
            write("work.comment", {"key": id, "text": text, **choice, **flag})
            return _done(id, "answered")
        case "review":
            return _decide_item(id, _as_verdict(text), data, automerge=automerge)
        case "unassigned":
            write("work.set", {"key": id, "assignee": text, **flag})
            return _done(id, f"assigned to {text}")
        case "assigned" | "stalled":
            write("work.comment", {"key": id, "text": text, **flag})
            return _done(id, "commented")
        case "held" if row["code"] == "paused" and _is_yes(text):
            return _act(data, "seat.resume", {"handle": id})
        case _:
            way = row.get("fix") or f"run `{row['command']}`"
            raise Failed(visible(f"{row['text']}; an answer cannot end that: {way}"), REFUSED)


def _as_verdict(text: str) -> str:
    """Turn a person's text into a decision. A text that is neither a yes nor a no is a REASON."""
    # Imported here, so that `crewlet todo` starts without loading it.
    from crewlet.features.approvals.grammar import read_answer

    if text.startswith("no: "):  # `read_answer` would drop the quotations in the reason
        return text
    said = read_answer(text)
    return f"no: {said.text}" if said.text else said.answer


def _is_yes(text: str) -> bool:
    """Return True for a yes and False for a no. Raises Failed for any other text."""
    from crewlet.features.approvals.grammar import read_answer

    if (said := read_answer(text).answer) == "text":
        raise Failed('answer `yes`, `no` or "no, REASON"', USAGE)
    return said == "yes"


def _choice(row: Row, text: str) -> str:
    """Return the row's option that `text` names, as "OPTION" or "OPTION: reason", or ''."""
    from crewlet.features.work.tracker.writes.comments import option_in

    options = row.get("options") or ()
    return option_in(text, options) or option_in(text.partition(":")[0], options)


def _done(target: str, outcome: str) -> list[Row]:
    return [{"target": target, "node": "", "changed": True, "note": outcome}]


def _branches_without_request(id: str, data: Path) -> list[Row]:
    """Return the unmerged branches that have no waiting request.

    `id` is an item's key, or the id of an earlier request to merge.
    """
    if not ITEM_KEY.fullmatch(id) and not id.startswith("approval-"):
        return []
    with suppress(Failed):  # the caller's next call to the node reports the error
        branches = branches_of(data, id)
        # While a request waits, the key means that request, and not a branch that was set aside.
        if any(one["request"] for one in branches):
            branches = [one for one in branches if not (one["mergeable"] and _is_set_aside(one))]
        unasked = (one for one in branches if not one["request"])
        return [one for one in unasked if one["mergeable"] or one["approved"] or _is_pending(one)]
    return []


def _is_pending(work: Row) -> bool:
    """Whether the node may yet merge the branch's changes, even if they have not passed so far."""
    is_open = work["state"] not in ("", "merged", "withdrawn")
    return bool(is_open and work["merges"] and work["files"])


def _is_on_forge(work: Row) -> bool:
    """Whether the branch has been checked, and now waits for its pull request.

    Such a branch can take a yes now, which counts once the forge allows the merge.
    """
    return bool(work["state"] == "submitted" and work["check"])


def _is_set_aside(work: Row) -> bool:
    """Whether the branch was withdrawn or is back with its agent, so that no merge is ahead."""
    return work["state"] in ("withdrawn", "pushed")


def _most_current(branches: list[Row]) -> list[Row]:
    """Return the branches that a yes on their item can mean.

    After a reassignment, a yes that comes too early for the new work must not merge the old one.
    """
    offered = [one for one in branches if not _is_set_aside(one)]
    with_agent = [one for one in branches if one["state"] == "pushed"]
    return offered or with_agent or branches


def _decide_work(
    id: str, text: str, data: Path, state: str = "", *, automerge: bool = False
) -> list[Row]:
    """Apply the decision to branches that have no waiting request. Return [] if there are none.

    With `state`, only branches in that state count. A yes goes to one of the most current
    branches. A no goes to all that are not withdrawn. If there is such a branch, the no also goes
    to the branches that do have a request.
    """
    unasked = [one for one in _branches_without_request(id, data) if state in ("", one["state"])]
    if text == "yes":
        current = _most_current(unasked)
        ready = [one for one in current if one["mergeable"] or one["approved"] or _is_on_forge(one)]
        chosen = ready[:1]
    elif chosen := [one for one in unasked if one["state"] != "withdrawn"]:
        chosen += [one for one in branches_of(data, id) if one["request"]]
    decisions = [{**_decision(id, work, text), **_automerge_argument(automerge)} for work in chosen]
    return [row for one in decisions for row in _act(data, "workspace.decide", one)]


def _stop_merge(id: str, data: Path) -> bool:
    """Refuse the item's branches that could still merge by themselves. True if there were any.

    A person who says no to a question on an item does not expect its work to be merged. That
    includes a `failed` branch: if the base was at fault, the node checks it again and may merge it.
    """
    states = ("failed", "approved", "submitted")
    under_way = [one for one in _branches_without_request(id, data) if one["state"] in states]
    for work in under_way:
        list(ask(data, "workspace.decide", _decision(id, work, "no")))  # `ask` is lazy
    return bool(under_way)


def _decision(id: str, work: Row, text: str) -> Row:
    return {"handle": work["seat"], "of": id, "commit": work["head"], "text": text}


def _decide_item(key: str, text: str, data: Path, *, automerge: bool = False) -> list[Row]:
    """Apply the decision to an item's branches. Without any, accept the item or send it back."""
    if decided := _decide_work(key, text, data, automerge=automerge):
        return decided
    if key.startswith("approval-"):  # an earlier request, whose work has gone back to its agent
        raise _no_request(key)
    item = _in_review(key, data)
    if request := next((one["request"] for one in branches_of(data, key) if one["request"]), ""):
        if text == "yes":
            return _approve_by_key(item["key"], data)
        return decide(request, text, data, automerge=automerge)
    if text == "yes":
        return accept(key, data)
    if text == "no":
        raise Failed(f'say what must change: crewlet refuse {argument(key)} "REASON"', USAGE)
    back = {
        "state": "doing",
        "comment": text.removeprefix("no: "),
        **_automerge_argument(automerge),
    }
    _tracker(data)("work.set", {"key": key, "if_match": item["version"], **back})
    return _done(key, "sent back")


def accept(key: str, data: Path) -> list[Row]:
    """Close an item in review. It merges nothing, so it refuses an item with unmerged work."""
    item = _in_review(key, data)
    for work in branches_of(data, key):
        if work["request"] or work["mergeable"]:
            raise Failed(f"a merge waits for {key}; see `crewlet review`", REFUSED)
        if work["state"] == "submitted":
            raise Failed(f"{work['pull_request'] or key} waits for {work['waits_for']}", REFUSED)
        is_merged = (work["check"] or {}).get("verdict") == "merged"
        if work["merges"] and work["files"] and not is_merged:
            close = f"crewlet work set {argument(key)} --state done"
            way = f"send it back to be asked again, or run `{close}`"
            raise Failed(f"the work on {key} is not merged, and no merge waits; {way}", REFUSED)
    _tracker(data)("work.set", {"key": key, "if_match": item["version"], "state": "done"})
    return _done(key, "accepted")


def _in_review(key: str, data: Path) -> Row:
    """Return the item. Raises Failed unless its state is `review`."""
    item = _tracker(data).read("work.show", {"key": key, "comments": 1})
    if item["state"] != "review":
        raise Failed(f"{key} is not in review, but {item['state']}; see `crewlet report`", REFUSED)
    return item


def _approve_by_key(key: str, data: Path) -> list[Row]:
    """Say yes to the item's only request to merge.

    Each new objection gives a request a new id, so a yes by id shows that the person could see all
    objections. A yes by the item's key does not show that. So if another person has objected, this
    raises Failed with the objections and the id to use.
    """
    waiting = [row["id"] for row in map(json.loads, ask(data, "todo")) if _is_about(row, key)]
    to_merge = [one for one in reviews(data, key) if one["request"]]
    ids = list(dict.fromkeys([*(one["request"] for one in to_merge), *waiting]))
    commands = " or ".join(f"`crewlet approve {argument(id)}`" for id in ids)
    if not ids:
        raise _no_request(key)
    if len(ids) > 1:
        raise Failed(f"several requests wait for {key}; name one: {commands}", REFUSED)
    if not to_merge:
        raise Failed(f"no merge of its own waits for {key}; run {commands}", REFUSED)
    (review,) = to_merge
    commit = review["commit"][:7]
    if needs_review(review, data):
        why = f"people have written more about {key} than a request can show"
        raise Failed(f"{why}; read it and decide in `crewlet review`", REFUSED)
    if unseen := [one for one in review["words"] if not one["is_yours"]]:
        quotes = words_lines(unseen)
        lines = [f"{key} is not merged, because of these words:", *quotes]
        raise Failed("\n".join([*lines, f"{commands} merges {commit} all the same"]), REFUSED)
    rows = decide_merge(review, "yes", data)
    return [{**row, "note": f"{commit} {row['note']}", "commit": review["commit"]} for row in rows]


def needs_review(review: Row, data: Path) -> bool:
    """Whether only a yes from `crewlet review` or the dashboard can merge this branch."""
    if all(one["is_yours"] for one in review["words"]):
        return False
    branches = branches_of(data, review["request"] or review["key"])
    return any(one.get("not_quoted") for one in branches if one["branch"] == review["branch"])


def _is_about(row: Row, key: str) -> bool:
    is_request = row["kind"] in ("approval", "question", "loop")
    return bool(is_request and row["conversation"] == f"tracker:{key.upper()}")
