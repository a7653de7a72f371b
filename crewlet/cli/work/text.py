"""Formats a work item and its changes for a terminal. Users' text cannot control the terminal."""

from collections.abc import Iterator
from typing import Final

from crewlet.cli.common.state import Json
from crewlet.cli.common.terminal import visible, visible_lines
from crewlet.cli.work.code import branch_facts
from crewlet.common.wording import counted, guess_note

_LISTS: Final = ("labels", "followers", "references", "blocked_by")
_MERGE_STATES: Final = {"merges": "by itself", "asks": "will ask", "held": "held"}
_PLAN_STATES: Final = {
    "drafting": "being written",
    "proposed": "waits for a yes: crewlet review",
    "refused": "refused; a comment asks for another",
    "dropped": "dropped",
    "accepted": "accepted",
}


def merge_text(item: Json, why: str = "cause") -> str:
    """Say whether the item's work merges by itself, and why. It is '' if no seat could merge it."""
    merge = item.get("merge")
    if not merge and why == "cause" and "undone" in item:
        return f"undone by {item['undone']['by']}"
    return f"{_MERGE_STATES[merge['state']]}: {merge[why]}" if merge else ""


def item_text(item: Json) -> str:
    lines = [visible(f"{item['key']}  {item['title']}")]
    for name, values in _facts(item):
        lines += (f"{'' if at else name:<12}{visible(one)}" for at, one in enumerate(values) if one)
    if item["body"].strip():
        lines += ("", *_indented(item["body"]))
    for comment in item["comments"]:
        lines += ("", visible(_heading(comment)), *_indented(comment["text"]))
        if options := comment.get("options"):
            lines.append(visible(f"  options: {' | '.join(options)}"))
    return "\n".join(lines) + "\n"


def _facts(item: Json) -> Iterator[tuple[str, list[str]]]:
    """Yield the label and the lines of each field. `item_text` leaves out empty lines."""
    yield "state", [item["state"]]
    if undone := item.get("undone"):
        yield (
            "undone",
            [f"{undone['at']} by {undone['by']}, in {undone['commit'][:7]}", undone["reason"]],
        )
    yield "assignee", [item["assignee"] or "(none)"]
    yield "priority", [item["priority"]]
    yield "due", [item["due"]]
    yield "labels", [", ".join(item["labels"])]
    yield "parent", [_related(item["parent"])] if item["parent"] else []
    hidden = item["child_count"] - len(item["children"])
    more = f"and {hidden} more: crewlet work ls --parent {item['key']} -s all" if hidden else ""
    yield "parts", [*map(_related, item["children"]), more]
    yield "blocked by", [*map(_related, item["blocked_by"])]
    yield "blocks", [*map(_related, item["blocks"])]
    yield "references", item["references"]
    yield "followers", [", ".join(item["followers"])]
    is_guess = item.get("cost_guessed", False)
    yield "cost", [_cost(item["cost"], is_guess)] if item["cost"]["turns"] else []
    if item.get("parts_tokens") or item.get("parts_cost_usd"):
        tokens = item["cost"]["tokens"] + item.get("parts_tokens", 0)
        usd = item["cost"]["cost_usd"] + item.get("parts_cost_usd", 0)
        yield "with parts", [", ".join(_spent(tokens, usd, is_guess))]
    yield "budget", [f"{one['usd']:.2f} USD for {one['key']}" for one in item.get("budgets", ())]
    yield "plan", [_plan(item["plan"], item["key"])] if "plan" in item else []
    yield "merging", [merge_text(item, "detail")]
    yield "automerge", [f"set by {item['automerge']}"] if "automerge" in item else []
    yield "refused by", [", ".join(item.get("refused_by", ()))]
    yield "opened", [f"{item['opened_at']} by {item['opened_by']}"]
    yield "changed", [f"{item['changed_at']} by {item['changed_by']}"]
    for work in item.get("branches", ()):
        yield from branch_facts(item["key"], work, has_automerge="automerge" in item)


def _plan(plan: Json, key: str) -> str:
    whose = "" if plan["of"] == key else f"that of {plan['of'] or 'a purged item'}, "
    return whose + _PLAN_STATES[plan["state"]]


def _related(other: Json) -> str:
    status = ", ".join(filter(None, (other["state"], other.get("verdict"), other["assignee"])))
    return f"{other['key']} ({status}) {other['title']}"


def _cost(cost: Json, is_guess: bool) -> str:
    parts = [counted(cost["turns"], "turn"), f"{cost['seconds']:,.1f} s"]
    return ", ".join([*parts, *_spent(cost["tokens"], cost["cost_usd"], is_guess)])


def _spent(tokens: int, usd: float, is_guess: bool) -> Iterator[str]:
    if tokens:
        yield f"{tokens:,} tokens"
    if usd:
        yield f"{usd:.4f} USD{guess_note(is_guess)}"


def _heading(comment: Json) -> str:
    parts = [f"#{comment['number']}", comment["by"], comment["at"]]
    if answers := comment.get("answers"):
        choice = f": {comment['choice']}" if comment.get("choice") else ""
        parts.append(f"answers #{answers}{choice}")
    if ask := comment.get("ask"):
        answer = comment.get("answered_in")
        parts.append(f"asks {ask} ({f'answered in #{answer}' if answer else 'open'})")
    return "  ".join(parts)


def _indented(text: str) -> list[str]:
    """Indent users' text, so that it cannot pass for the heading of another comment."""
    lines = visible_lines(text.replace("\r\n", "\n")).rstrip().split("\n")
    return [f"    {line}".rstrip() for line in lines]


def change_text(change: Json) -> str:
    """Describe one entry of an item's history in a line, such as `state: open -> done`."""
    name = change["field"]
    old = change["old"]
    new = change["new"]
    if name in _LISTS:
        parts = (f"added {new}" if new else "", f"removed {old}" if old else "")
        return f"{name}: {'; '.join(filter(None, parts))}"
    plain = {
        "created": f"created: {new}",
        "comment": f"comment #{new}",
        "purged": "purged",
        "plan": f"plan: {new}",
        "hold": f"held it for a yes: {new}",
        "undo": f"wants its merged work undone: {new or '(no reason given)'}",
        "undone": f"undone in {str(new)[:7]}",
        "restored": f"has merged work again, since {str(new)[:7]}",
        "stopped": f"stopped the work of {str(new).partition(' ')[0]}",
        "body": "body: edited" if new else "body: cleared",
    }
    return plain.get(name, f"{name}: {old or '(none)'} -> {new or '(none)'}")
