"""A Python handler that uses tools, the tracker, the pages and a phase."""

import crewlet

try:
    from crewlet.turn import Parked, workspace_for
except ImportError:  # tests/upgrade also runs this on the first release that had tools
    from crewlet.approvals.decision import Parked
    from crewlet.workspaces import workspace_for


async def handle(turn):
    if turn.text != "file it":
        return None
    async with workspace_for(turn) as workspace:
        assert workspace is None
    assert "board__comment" in [tool.name for tool in await turn.tools()]
    result = await turn.call_tool("board__comment", {"text": "by the clerk"})
    assert not isinstance(result, Parked) and not result.failed and not result.unknown
    item = await turn.work.create("Filed by the clerk", labels=["ops"], due="2027-03-31")
    await turn.work.take(item["key"], state="doing")
    await turn.work.update(item["key"], due=None, comment="No date.")
    assert (await turn.work.get(item["key"]))["due"] is None
    await turn.pages.create("Checklist", "One. See [[Runbook]].")
    await turn.pages.update("eng/Checklist", append="Two.")
    try:
        await turn.pages.create("checklist", "Again")
    except crewlet.Rejected:
        return f"{result.text}; filed {item['key']}"
