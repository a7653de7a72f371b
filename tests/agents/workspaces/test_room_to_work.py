"""The tools let an `agent` read enough, and finish its work. On a real node, with real git."""

import asyncio
import json
import re

import pytest

from crewlet import Node
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from tests.agents.tools.servers import tiny
from tests.agents.workspaces.conftest import person, sh
from tests.agents.workspaces.test_model_seat import pushed
from tests.doubles import Answer, Failure, Vendor
from tests.node.operated import Operated

pytestmark = pytest.mark.real

LONG = "".join(f"line {number:04} {'x' * 39}\n" for number in range(1, 1001))
"""50,000 characters."""


def commit(origin, files):
    person(origin, "true")
    for name, text in files.items():
        path = origin.with_suffix(".person") / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    person(origin, "git add -A; git commit -qm files; git push -q")


def calling(name, **arguments):
    return Answer(calls=[(name, arguments)])


def work(home, *steps, model=None, agent=None, tools=None, item=False):
    """Run one task or item. Return the model's double."""
    vendor = Vendor(*steps, thoughts=0)

    async def main():
        workspace = {"repo": "origin.git", "sandbox": "off"}
        dev = {"name": "Dev", "workspace": workspace, "memory": False}
        text = {
            "name": "A",
            "models": {"m": {"openai": "local", "base_url": f"{vendor.url}/v1", **(model or {})}},
            "handler": {"agent": {"models": ["m"], "rounds": 60, **(agent or {})}},
            "roles": [{"name": "Ada", "kind": "human"}, dev | ({"tools": tools} if tools else {})],
            **({"project": "ENG"} if item else {}),
        }
        company = parse_company(json.dumps(text), env={})
        broker = MemoryBroker().client("n1")
        node = Node(company, broker=broker, web=False, folder=home, data=home / "data")
        answers = asyncio.Queue()
        node.on_answer(lambda _, answer: answers.put_nowait(answer))
        async with node, asyncio.timeout(100):
            if item:
                for assignee in ("ada", "dev"):
                    new = {"title": "Fix it", "assignee": assignee}
                    await Operated(node).ask("state.write", verb="work.new", args=new)
            else:
                await node.send("dev", "fix it")
            await answers.get()

    with vendor.serving():
        asyncio.run(main())
    return vendor


def results(vendor):
    """Each result as the model first got it."""
    last = (one.messages[-1] for one in vendor.seen)
    return [one["text"] for one in last if one["role"] == "tool"]


def reads_on(request):
    """A model that reads a file to its end."""
    last = request.messages[-1]
    if last["role"] != "tool":
        return calling("workspace_read", path="long.txt")
    more = re.search(r"start=(\d+)", last["text"])
    return calling("workspace_read", path="long.txt", start=int(more[1])) if more else "done"


@pytest.mark.parametrize(
    ("keys", "reads"),
    [
        pytest.param({}, 2, marks=pytest.mark.quick),
        ({"model": {"context_tokens": 8000}}, 7),
        ({"agent": {"max_tokens": 800_000}}, 7),
    ],
)
@pytest.mark.certifies(2310)
def test_a_read_is_as_long_as_the_context_and_the_turns_limits_allow(tmp_path, origin, keys, reads):
    commit(origin, {"long.txt": LONG})
    found = results(work(tmp_path, *[reads_on] * 30, **keys))
    assert len(found) == reads
    assert "".join(re.sub(r"\[lines .*", "", one) for one in found) == LONG


@pytest.mark.slow
@pytest.mark.certifies(2310)
def test_reads_get_shorter_after_a_refusal_that_states_no_size(tmp_path, origin):
    def small_model(request):
        if request.tokens > 8000:
            return Failure(400, "Your input exceeds the context window of this model.")
        if not request.tools or "line 0140" in request.messages[-1]["text"]:
            return "done"
        return calling("workspace_read", path="long.txt")

    commit(origin, {"long.txt": LONG})
    vendor = work(tmp_path, small_model, agent={"rounds": 6})
    assert "line 0140" in results(vendor)[-1] and len(results(vendor)[-1]) < 8000


@pytest.mark.certifies(2310)
def test_a_read_ends_at_the_line_that_the_model_names(tmp_path, origin):
    commit(origin, {"long.txt": LONG})
    lines = LONG.splitlines(keepends=True)
    ranges = [(10, 12), (1, 500), (999, 5000), (12, 10)]
    steps = [calling("workspace_read", path="long.txt", start=a, end=b) for a, b in ranges]
    short, half, tail, wrong = results(work(tmp_path, *steps, "done", agent={"max_tokens": 10**6}))
    assert short == "".join(lines[9:12]) + "[lines 10 to 12 of 1000; read on with start=13]"
    assert half.startswith("".join(lines[:500]) + "[lines 1 to 500")
    assert tail == "".join(lines[998:]) + "[lines 999 to 1000 of 1000]"
    assert "`end`" in wrong and "line 00" not in wrong


@pytest.mark.certifies(2310)
def test_a_search_shows_the_lines_around_each_match(tmp_path, origin):
    commit(origin, {"a.txt": "1\nneedle\n3\n4\n5\n6\nneedle\n8\n9\n10\n11\nneedle\n"})
    steps = [calling("workspace_search", pattern=one, context=1) for one in ("needle", "NEEDLE")]
    found, other_case = results(work(tmp_path, *steps, "done"))
    expected = sh(origin.with_suffix(".person"), "git grep -n -C1 needle")
    assert found == expected
    assert other_case.endswith(expected)


@pytest.mark.parametrize("lines", [3000, 60_000])
@pytest.mark.certifies(2310)
def test_read_more_has_the_middle_of_a_commands_output(tmp_path, origin, lines):
    def reads_the_gap(request):
        more = re.search(r'read_more\(result="(\w+)", start=(\d+)\)', request.messages[-1]["text"])
        return calling("read_more", result=more[1], start=int(more[2])) if more else "done"

    steps = [calling("workspace_run", command=f"seq {lines}"), *[reads_the_gap] * 58]
    first, *later = results(work(tmp_path, *steps, model={"context_tokens": 10**6}))
    assert len(first) < 8000 and first.endswith(f"{lines}\n[exit code 0]")
    whole = "".join(re.split(r"\n\[\d+ (?:more|characters)", one)[0] for one in [first, *later])
    assert whole == sh(tmp_path, f"seq {lines}")


@pytest.mark.certifies(2314)
def test_each_instruction_file_is_named_with_the_work_that_it_is_for(tmp_path, origin):
    names = [".github/copilot-instructions.md", ".claude/rules/a.md", "GEMINI.md", "lib/AGENTS.md"]
    names += [".github/instructions/sub/py.instructions.md", "AGENTS.md"]
    commit(origin, dict.fromkeys(names, "a rule"))
    told = "\n".join(one["text"] for one in work(tmp_path, "done").seen[0].messages)

    def named(purpose):
        (line,) = (one for one in told.split("\n") if purpose in one)
        return sorted(line.rpartition(": ")[2].split(", "))

    assert named("whole repository") == sorted(names[:3])
    assert named("in their folder") == ["lib/AGENTS.md"]
    assert named("`applyTo`") == [names[4]]


@pytest.mark.quick
@pytest.mark.certifies(2311)
def test_after_twenty_writes_an_agent_can_still_finish_its_own_item(tmp_path, origin):
    clicks = Answer(calls=[("t__comment", {"text": f"click {number}"}) for number in range(21)])
    steps = [
        calling("workspace_create", path="fix", text="fixed"),
        clicks,
        calling("work_comment", key="ENG-1", text="on another item"),
        calling("work_create", title="More"),
        calling("workspace_push", message="Fix"),
        calling("work_update", key="eng-2", state="review"),
        *(calling("work_comment", key="ENG-2", text=f"note {number}") for number in range(4)),
    ]
    vendor = work(tmp_path, *steps, "done", tools={"t": tiny(tmp_path)}, item=True)
    _, click, other, new, *finishing, sixth = results(vendor)
    for refused in (click, other, new):
        assert "limit of 20" in refused and "push" in refused
    assert not any("Not called" in one for one in finishing) and len(finishing) == 5
    assert sixth.startswith("Not called")
    assert pushed(origin, "fix") == "fixed"
