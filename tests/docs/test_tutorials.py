"""The tutorials run as printed: a real node, broker and git, and the strict double of the model."""

import pytest

from crewlet.agents.situation import BEFORE_CALLS
from crewlet.agents.workspaces.sandbox import is_confined
from tests.docs.tutorial import Reader, missing
from tests.doubles import Answer, Vendor

FIXED = "add() subtracted. I pushed the fix."
EDIT = ("workspace_edit", {"path": "calc.py", "old": "a - b", "new": "a + b"})
PUSH = ("workspace_push", {"message": "Add instead of subtracting"})


def calls(*steps):
    return [Answer(calls=[step]) for step in steps]


def results(vendor):
    """The tool results that the model was given, as one text."""
    messages = (message for asked in vendor.seen for message in asked.messages)
    return "\n".join(message["text"] for message in messages if message["role"] == "tool")


@pytest.fixture
def sandbox():
    if not is_confined("auto"):
        pytest.skip("the tutorials' companies need a sandbox")


@pytest.mark.quick
@pytest.mark.real
def test_your_first_agent(tmp_path, sandbox):
    read = ("workspace_read", {"path": "calc.py"})
    done = ("work_update", {"key": "ENG-1", "state": "done"})
    with Vendor(*calls(read, EDIT, PUSH, done), FIXED).serving() as vendor:
        Reader(tmp_path, vendor).follow("first-agent.md")
    assert "return a - b" in results(vendor) and len(vendor.seen) == 5
    assert "return a + b" in (tmp_path / "acme/app/calc.py").read_text()


@pytest.mark.long
def test_your_first_team(tmp_path, sandbox):
    assign = ("work_update", {"key": "ENG-1", "assignee": "dev"})
    rules = ("page_get", {"page": "eng/Rules"})
    page = ("page_write", {"title": "The calculator", "body": "It adds two numbers."})
    scripts = {
        "Lead": [*calls(assign), "I assigned it to dev."],
        "Dev": [*calls(rules, EDIT, PUSH), FIXED],
        "Writer": [*calls(page), "I wrote the page."],
    }

    def step(asked):
        """Seats that follow an item hear of each change, and have nothing to add."""
        (script,) = [steps for name, steps in scripts.items() if f"You are {name}" in asked.system]
        return script.pop(0) if script else Answer(calls=[("reply", {"text": ""})])

    with Vendor(step).serving() as vendor:
        Reader(tmp_path, vendor).follow("first-team.md")
    assert not any(scripts.values())
    assert ".env" in (tmp_path / "team/.gitignore").read_text().split()
    told = {message["text"] for asked in vendor.seen for message in asked.messages}
    assert all(BEFORE_CALLS in text for text in told if "uncommitted changes" in text)
    assert "Each fix comes with a test." in results(vendor)
    shown = (tmp_path / "first-terminal.txt").read_text()
    assert shown.count("for ada to approve") == 1 and "failed" not in shown


def test_other_figures_match_and_other_words_do_not():
    assert not missing("dev  ack ... 0.02 USD", "dev ack in 3.1 s, 0.1034 USD")
    assert missing("dev ack\ndev done", "dev ack") == ["dev done"]
