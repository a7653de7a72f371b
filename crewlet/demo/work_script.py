"""The scripted model's rules for an item of the tracker. No I/O.

Each turn begins by reading the item, so a turn that is run again repeats no step.
"""

from typing import Final

from crewlet.demo.board import DOCS_ITEM, Json
from crewlet.demo.step import Step, reply

PAGE: Final = "Supported screens"
SCREENS: Final = {"phone": 320, "tablet": 768, "laptop": 1280}

_PRETEND: Final = "My model is scripted, so I only pretend to do this."


def work_step(handle: str, key: str, tool: str, result: Json | None) -> Step:
    """Return the seat's next tool call or reply for the item `key`.

    `tool` is the turn's latest call, and `result` its result, or None before the first call.
    """
    if result is None:
        return Step("work_get", {"key": key})
    if tool == "page_write" and result.get("refused") in (None, "title_taken"):
        rows = [{"set": name, "values": {"from px": width}} for name, width in SCREENS.items()]
        columns = {"from px": "integer"}
        return Step("data_write", {"store": "screens", "ops": rows, "columns": columns})
    if tool == "data_write":
        files = [{"path": "index.html", "text": _chart()}]
        return Step("artifact_publish", {"title": PAGE, "key": "screens", "files": files})
    if tool == "artifact_publish":
        comment = f"It is on the page {PAGE}."
        return Step("work_update", {"key": key, "state": "done", "comment": comment})
    if "refused" in result:
        return reply(f"I leave {key}: {result['message']}")
    if tool == "work_get":
        return _after_reading(handle, key, result)
    if tool == "work_comment" and result["state"] == "doing" and result["assignee"] == handle:
        return Step("work_update", {"key": key, "state": "done"})
    if tool == "work_update" and result["state"] == "doing":
        return Step("work_get", {"key": key})
    return reply(f"I finished {key}." if tool == "work_update" else f"I answered on {key}.")


def _chart() -> str:
    bars = "".join(
        f'<p style="width: {width // 14}%; padding: 1em; background: lavender">{name}: {width} px'
        for name, width in SCREENS.items()
    )
    return f'<!doctype html><body style="font-family: sans-serif"><h1>{PAGE}</h1>{bars}'


def _after_reading(handle: str, key: str, item: Json) -> Step:
    """Choose the next step from the item as `work_get` has returned it."""
    for question in item["questions"]:
        if question["ask"] == handle:
            text = "My model is scripted and has no answer to that."
            return Step("work_comment", {"key": key, "text": text, "answers": question["comment"]})
    if item["assignee"] != handle or item["state"] not in ("todo", "doing") or item["waits_for"]:
        waits = f" and waits for {', '.join(item['waits_for'])}" if item["waits_for"] else ""
        return reply(f"I see that {key} is in the state {item['state']}{waits}.")
    if item["state"] == "todo":
        return Step("work_update", {"key": key, "take": True, "state": "doing"})
    if any(comment["by"] == handle for comment in item["comments"]):
        return Step("work_update", {"key": key, "state": "done"})
    if item["title"] == DOCS_ITEM:
        body = "Every page works on screens from 320 px, phones included.\n"
        return Step("page_write", {"title": PAGE, "body": body})
    return Step("work_comment", {"key": key, "text": _PRETEND})
