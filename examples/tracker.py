"""The handlers of tracker.yaml. A model gets the same calls as the tools `work_*` and `page_*`."""

from crewlet import Turn


async def hand_out(turn: Turn) -> str:
    """Assign an item that has no assignee to dev."""
    if turn.work_item is None or turn.work_item.backend != "tracker":
        return "I only hand out items: crewlet work new TITLE"
    item = await turn.work.get(turn.work_item.key)
    if item["assignee"] is not None:
        return f"{item['key']} is with {item['assignee']}"
    await turn.work.update(item["key"], assignee="dev")
    return f"gave {item['key']} to dev"


async def work(turn: Turn) -> str:
    """Take the item, write a page about it, and finish it."""
    if turn.work_item is None or turn.work_item.backend != "tracker":
        return "I only work on items: crewlet work new TITLE"
    item = await turn.work.get(turn.work_item.key)
    key = item["key"]
    if item["assignee"] != turn.seat.handle or item["state"] not in ("todo", "doing"):
        return f"nothing to do for {key}"
    # If the node dies and the turn runs again, none of these calls writes a second time.
    await turn.work.take(key, state="doing")
    await turn.pages.create(f"Notes on {key}", f"{item['title']}: off and on again.")
    await turn.work.update(key, state="done", comment=f"See the page Notes on {key}.")
    return f"finished {key}"
