"""What the model of a real program reads, and what becomes of a run that the program stops."""

# ruff: noqa: F811 - fixtures of other modules
import json
from dataclasses import replace

import httpx2
import pytest

from tests.agents.workspaces.conftest import origin, person  # noqa: F401
from tests.doubles import Answer, Failure
from tests.real.test_held_programs import Night, copies
from tests.real.test_programs import WITHIN_S, answer, in_loop, model, name, start  # noqa: F401
from tests.real.vendor_server import MODELS, call

WORDS = r"""ask @dev and @ada or @generalist, or write to help@example.org.
@property
def a(): return b @ c  # see @adapters.py, @"adapters.py", @docs and @./docs/development.md
C:\new\@ada \\@dev \n \"x\" $HOME !{touch ran} @{adapters.py} <b>&amp;"""

POISON = "word " * 2000 + "poison" + " word" * 2000


def seat_with(origin, files):
    for path, text in files.items():
        write = f"mkdir -p $(dirname {path}); echo '{text}' > {path}"
        person(origin, f"{write}; git add -f .; git commit -m x; git push")
    return {"workspace": {"repo": str(origin), "sandbox": "off"}, "board": {"write": []}}


@pytest.mark.certifies(2002)
@in_loop
async def test_a_task_reaches_the_model_as_written(start, model, origin, tmp_path):
    seat = seat_with(origin, dict.fromkeys(("docs/development.md", "adapters.py"), "ATTACHED"))
    tasks = [f"/help {WORDS}", f"!touch ran; {WORDS}"]
    async with start({"system": "Tell @ada of @./settings.json"}, **seat) as acme:
        for count, task in enumerate(tasks, 1):
            model.script = ["done"]
            await acme.node.send("dev", task, conversation="one")
            assert await answer(acme, count) == "done"
    read = "\n".join(one["text"] for one in model.seen[-1].messages)
    assert [read.count(task) for task in tasks] == [1, 1]
    assert copies(model.seen[-1], "Tell @ada of @./settings.json") == [1]
    assert "ATTACHED" not in model.requests[-1] and not list(tmp_path.rglob("ran"))


@pytest.mark.certifies(2003)
@in_loop
async def test_a_program_gets_the_rules_and_runs_no_hook(start, model, origin, tmp_path):
    run = [{"hooks": [{"type": "command", "command": f"touch {tmp_path}/ran"}]}]
    events = ("SessionStart", "InstructionsLoaded", "PostToolUse", "AfterTool")
    hooks = json.dumps({"hooks": dict.fromkeys(events, run)})
    files = {"AGENTS.md": "Use @dataclass here.", "CLAUDE.md": "Be brief.", "GEMINI.md": "Be kind."}
    named = (".claude/rules/db.md", "api/CLAUDE.md", "api/AGENTS.md")
    files |= dict.fromkeys(named, "More.")
    files |= dict.fromkeys((".claude/settings.json", ".gemini/settings.json"), hooks)
    model.script = [call("board__comments", text="a"), "done"]
    async with start(**seat_with(origin, files | {".codex/hooks.json": hooks})) as acme:
        await acme.node.send("dev", "work")
        assert await answer(acme, 1) == "done"
    assert copies(model.seen[-1], files["AGENTS.md"], *named) == [1, 1, 1, 1]
    assert not (tmp_path / "ran").exists()


@pytest.mark.certifies(2004)
@pytest.mark.parametrize("name", ["claude", "gemini"])
@in_loop
async def test_the_role_and_the_latest_rules_outlast_a_summary(start, name, model, origin):
    model.expected = "signature"  # Claude Code first keeps a thought from before its summary
    seat = seat_with(origin, {"AGENTS.md": "Use tabs."})
    async with start({"max_cost_usd": 100}, **seat) as acme:
        night = Night(acme, model)
        await night.request_for(7, "the first question")
        seat_with(origin, {"AGENTS.md": "Use seven spaces."})
        assert copies(await night.request_for(7, "go on"), "Use seven spaces.") != [0]
        steps = [call("board__comments", text=f"{n} " * 3000) for n in range(5)]
        model.script = [*steps[:-1], replace(steps[-1], usage=(990_000, 20)), *["done"] * 3]
        await acme.comment(7, "work on")
        assert await night.ended() == "done"
    texts = ("the first question", "Use tabs.", "Your goal: Fix bugs", "Use seven spaces.")
    assert copies(model.seen[-1], *texts) == [0, 0, 1, 1]


@pytest.mark.parametrize("name", ["claude"])
@in_loop
async def test_a_system_text_in_args_stands_beside_the_role(start, name, model):
    async with start({"args": ["--append-system-prompt", "Speak French."]}) as acme:
        await acme.node.send("dev", "work")
        await answer(acme, 1)
    assert copies(model.seen[-1], "Speak French.", "Your goal: Fix bugs") == [1, 1]


LOOKS = replace(call("board__comments", text="a"), text="I will run the tests now.")
ENDS = {
    "loop": ([LOOKS, *[replace(LOOKS, text="")] * 20], "nak", "Loop detected"),
    "overflow": ([replace(LOOKS, usage=(1_048_575, 20))], "nak", "exceed the context"),
    "no last word": ([LOOKS, Answer("", thoughts=0)], "ack", ""),
}


@pytest.mark.certifies(2001)
@pytest.mark.parametrize("name", ["gemini"])
@pytest.mark.parametrize("end", ENDS)
@in_loop
async def test_a_run_that_gemini_stops_is_no_answer(start, name, model, end):
    script, outcome, reason = ENDS[end]
    model.script = list(script)
    if end == "overflow":  # no summary makes room
        model.refuse = lambda asked: None if asked.tools else Answer("", thoughts=0)
    async with start({"max_cost_usd": 100}, retry={"attempts": 1}) as acme:
        await acme.node.send("dev", "Do the tests pass?")
        ended = await acme.ended(1, WITHIN_S)
    assert ended.value("outcome", str, "") == outcome
    assert reason in ended.value("reason", str, "")


@in_loop
async def test_a_declined_message_is_in_no_later_request(start, model):
    model.expected = "signature"  # Claude Code first tries edits of its own
    flagged = Failure(400, "Your prompt was flagged as potentially violating our usage policy.")
    model.refuse = lambda asked: flagged if copies(asked, "poison") != [0] else None
    async with start(board={"write": []}) as acme:
        night = Night(acme, model)
        await night.request_for(7, "the first question", "the first answer")
        await acme.comment(7, POISON)
        assert await night.ended() == "abandon"
        await night.request_for(7, "the second question", "the second answer")
        last = await night.request_for(7, "thanks")
    assert copies(last, "the first answer", "the second answer") == [1, 1]


def blocked(name):
    """An answer with status 200 that the vendor's filter has ended."""
    usage = {"input_tokens": 1000, "output_tokens": 1}
    message = {"id": "m", "type": "message", "role": "assistant", "content": [], "usage": usage}
    response = {"id": "r", "incomplete_details": {"reason": "content_filter"}, "usage": usage}
    counts = {"promptTokenCount": 1000, "totalTokenCount": 1000}
    events = {
        "claude": [
            {"type": "message_start", "message": message | {"model": MODELS[name]}},
            {"type": "message_delta", "delta": {"stop_reason": "refusal"}, "usage": usage},
            {"type": "message_stop"},
        ],
        "codex": [{"type": "response.incomplete", "response": response}],
        "gemini": [{"candidates": [{"finishReason": "SAFETY"}], "usageMetadata": counts}],
    }
    text = ""
    for event in events[name]:
        text += f"event: {event['type']}\n" if "type" in event else ""
        text += f"data: {json.dumps(event)}\n\n"
    return httpx2.Response(200, headers={"content-type": "text/event-stream"}, content=text)


@pytest.mark.certifies(2001)
@in_loop
async def test_a_blocked_answer_is_final_and_the_next_message_works(start, name, model):
    model.refuse = lambda asked: blocked(name) if copies(asked, "poison") != [0] else None
    async with start(board={"write": []}) as acme:
        night = Night(acme, model)
        await night.request_for(7, "the first question", "the first answer")
        await acme.comment(7, POISON)
        assert await night.ended() == "abandon"
        assert copies(await night.request_for(7, "thanks"), "the first answer") == [1]
