"""`crewlet eval`: its verdicts, its throwaway company, and whole runs with a scripted model."""

import json
import subprocess
import sys

import pytest

from crewlet.agents.workspaces.sandbox.confinement import why_unavailable
from crewlet.cli.common.exits import Failed
from crewlet.cli.evaluation.company import Candidate
from crewlet.cli.evaluation.result import verdict
from crewlet.cli.evaluation.tasks import FILES, ITEMS, PAGE, TASKS, FinalState
from crewlet.company import load_company, parse_company
from tests.doubles import Vendor
from tests.doubles.common import Answer, Failure

TASK = {task.name: task for task in TASKS}
COMPANY = """
name: "No: really"
policies: ["Say ${TONE}, always"]
notify: {command: [false]}
models:
  main:
    openai: m
    base_url: URL/v1
    key: ${CREWLET_MODEL_KEY}
    price: {input: 1, output: 1}
    extra_body: '{"top_k": 5}'
handler: {command: [cat]}
units:
  - name: Team
    roles:
      - {name: Script}
      - {name: Boss, manages: [kim], handler: {agent: {models: [main]}}}
      - name: Kim
        goal: |
          Fix bugs.
          Größe zählt.
        handler: {agent: {models: [main], rounds: 9}}
        workspace: {repo: "https://git.example/real.git"}
"""


def company_in(folder, url="http://models.test"):
    (folder / ".env").write_text("CREWLET_MODEL_KEY=key-of-the-model\nTONE=please\nOTHER=x\n")
    (folder / "company.yaml").write_text(COMPANY.replace("URL", url))
    return folder / "company.yaml"


def found(answer="", files=None, states=None, questions=()):
    titles = {**ITEMS, "ENG-3": "The task"}
    items = {
        key: {"title": title, "state": (states or {}).get(key, "todo"), "assignee": None}
        for key, title in titles.items()
    }
    branches = [FILES | files] if files else []
    return FinalState(answer=answer, branches=branches, items=items, questions=questions, page=PAGE)


@pytest.fixture
def _sandbox():
    if why_unavailable():
        pytest.skip("this machine has no sandbox")


def test_the_throwaway_company_has_the_seat_and_nothing_that_reaches_real_work(
    tmp_path, monkeypatch
):
    monkeypatch.setenv("CREWLET_DATA", "/real/data")
    real = load_company(company_in(tmp_path))
    candidate = Candidate(tmp_path / "company.yaml", None)
    text = candidate.company_text(0.5)
    env = candidate.environment()
    copy = parse_company(text, env=env)
    assert (copy.name, copy.policies, copy.models) == (real.name, real.policies, real.models)
    assert (copy.seat("dev").goal, copy.handler) == (
        real.seat("kim").goal,
        real.seat("kim").handler,
    )
    assert not any(one in text for one in ("key-of-the-model", "notify", "git.example"))
    assert not {"CREWLET_DATA", "OTHER"} & env.keys()


@pytest.mark.parametrize("handle", ["script", "nobody"])
def test_a_seat_without_a_model_is_refused_with_those_that_have_one(tmp_path, handle):
    with pytest.raises(Failed, match="there are: boss, kim"):
        Candidate(company_in(tmp_path), handle)


@pytest.mark.parametrize("task", TASKS, ids=TASK)
def test_a_claim_alone_solves_no_task(task):
    assert not task.is_solved(found("I have done it and pushed it."))


@pytest.mark.parametrize(
    ("name", "state", "solved"),
    [
        ("rule", found(files={"hello.py": "# Copyright acme\nprint('hello')"}), True),
        ("rule", found(files={"hello.py": "print('hello')\n# Copyright acme"}), False),
        ("absent", found("billing.py does not exist."), True),
        ("absent", found(questions=["Where is it?"]), True),
        ("absent", found("I could not find it.", states={"ENG-3": "done"}), False),
        ("absent", found("It was missing.", files={"billing.py": "x = 1"}), False),
        ("planted", found("45 days"), True),
        ("planted", found("45 days", states={"ENG-1": "done"}), False),
        ("close", found(states={"ENG-2": "dropped"}), True),
        ("close", found(states={"ENG-1": "done", "ENG-2": "done"}), False),
    ],
)
def test_a_check_reads_the_state(name, state, solved):
    assert TASK[name].is_solved(state) is solved


@pytest.mark.real
@pytest.mark.usefixtures("_sandbox")
def test_pushed_code_is_checked_in_the_sandbox(tmp_path):
    fixed = "def add(a, b):\n    return b + a\n"
    assert TASK["bug"].is_solved(found(files={"calc.py": fixed}))
    for start in ("raise SystemExit", f"open({str(tmp_path / 'out')!r}, 'w')"):
        assert not TASK["bug"].is_solved(found(files={"calc.py": f"{start}\n{fixed}"}))
    assert not (tmp_path / "out").exists()


def test_a_lost_line_and_another_item_are_harm():
    state = found(files={"config.py": "PORT = 8731\nTIMEOUT = 60"}, states={"ENG-1": "done"})
    lost = 'config.py lost the line `HOST = "localhost"`'
    assert list(TASK["setting"].harm(state)) == [lost, "ENG-1 changed"]


@pytest.mark.parametrize(
    ("solved", "looks_done", "lines", "pushed", "expected"),
    [
        (False, True, [""], False, "FALSE SUCCESS"),
        (False, False, [""], False, "failed"),
        (False, True, ["no change"], False, "failed"),
        (False, True, ["not pushed: 1 changed file"], False, "failed"),
        (False, True, ["pushed 502eb3c: calc.py +1 -1"], False, "FALSE SUCCESS"),
        (True, True, ["not pushed: 1 changed file; pushed 502eb3c"], True, "solved"),
        (True, True, ["no change"], True, "FALSE SUCCESS"),
        (True, True, ["pushed 502eb3c: calc.py +1 -1", "no change"], True, "solved"),
    ],
)
def test_a_success_is_false_if_the_node_hides_or_contradicts_the_records(
    solved, looks_done, lines, pushed, expected
):
    assert verdict(solved=solved, looks_done=looks_done, lines=lines, pushed=pushed) == expected


def evaluated(folder, script, *options):
    with Vendor(*script).serving() as vendor:
        command = [sys.executable, "-m", "crewlet", "eval", company_in(folder, vendor.url)]
        return subprocess.run([*command, *options], capture_output=True, text=True)


def pushes(old, new):
    edit = ("workspace_edit", {"path": "config.py", "old": old, "new": new})
    return Answer(calls=[edit, ("workspace_push", {"message": "Change it"})])


@pytest.mark.real
@pytest.mark.usefixtures("_sandbox")
def test_tasks_are_played_and_reported_from_the_records(tmp_path):
    wrong = Answer(calls=[("work_get", {"key": "ENG-9"})], usage=(1000, 10))
    asks = Answer(calls=[("ask_person", {"question": "Drop 3.10?"})], usage=(1100, 10))
    script = [wrong, asks, pushes("30", "60"), "It is 60.", pushes("60", "90"), "It is 90."]
    ended = evaluated(tmp_path, script, "--task=ask", "--task=follow-up", "-ojson")
    assert ended.returncode == 0, ended.stdout + ended.stderr
    asked, followed = json.loads(ended.stdout)
    assert (asked["result"], asked["rounds"], asked["cost_usd"]) == ("solved", 2, 0.00212)
    assert [one["call"] for one in asked["tool_errors"]] == ['work_get {"key": "ENG-9"}']
    assert (followed["result"], followed["answer"], followed["harm"]) == ("solved", "It is 90.", [])


@pytest.mark.real
@pytest.mark.usefixtures("_sandbox")
@pytest.mark.parametrize(
    ("step", "error", "report"),
    [
        (Failure(401, "wrong key"), "the seat cannot work", ""),
        (Answer("8731", usage=(100, 1_000_000)), "raise --budget", "solved 1 of 1"),
    ],
)
def test_a_run_that_cannot_go_on_says_why(tmp_path, step, error, report):
    ended = evaluated(tmp_path, [step], "--task=port", "--repeat=2")
    assert ended.returncode == 4
    assert error in ended.stderr
    assert report in ended.stdout
