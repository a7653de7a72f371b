"""What the node and the tools say about a turn's work agrees with plain git."""

import asyncio

import pytest

from crewlet import topics
from crewlet.events import decode, types
from tests.agents.programs.company import until
from tests.agents.workspaces.conftest import needs_bwrap, person, sh
from tests.agents.workspaces.test_model_seat import Seat, pushed
from tests.doubles import Answer
from tests.node.operated import Operated

pytestmark = [pytest.mark.real, needs_bwrap]

EDIT = ("edit", {"path": "README", "old": "hello", "new": "bye"})
PUSH = ("push", {"message": "Change it"})
COMMIT = "git add -A; git -c user.name=a -c user.email=a@b.example commit -qm x"


def run(command):
    return "run", {"command": command}


async def ends(node):
    recent = await node.broker.recent(topics.event(types.AGENT_TURN_COMPLETED), 10)
    return [decode(body) for _, body in recent]


def lines(seat, tasks=1):
    """The node's line for each of some tasks in one conversation."""

    async def main():
        async with seat.running() as node:
            for _ in range(tasks):
                await Operated(node).ask("send", handle="dev", text="fix it", conversation="c")
                seat.answer = await seat.answers.get()
            return [event.value("work", str, "") for event in await ends(node)]

    return asyncio.run(main())


def on_branch(origin):
    return sh(origin, "git branch --format='%(objectname:short=7) to %(refname:short)' -l 'crew*'")


@pytest.mark.certifies(820)
@pytest.mark.parametrize(
    ("calls", "line"),
    [
        ([], "no change"),
        ([EDIT], "not pushed: 1 changed file"),
        ([run(f"echo x > new; {COMMIT}")], "not pushed: 1 commit"),
        (
            [("create", {"path": "a.log", "text": "x"}), run("echo a.log > .git/info/exclude")],
            "not pushed: 1 ignored file",
        ),
    ],
)
def test_unpushed_work_goes_back_once_and_is_named(tmp_path, origin, calls, line):
    seat = Seat(tmp_path, *calls)
    assert lines(seat) == [line] and seat.answer == "done"
    assert len(seat.vendor.seen) == len(calls) + (2 if calls else 1)


@pytest.mark.certifies(820)
def test_a_reminded_model_pushes_and_the_next_turn_gets_no_credit(tmp_path, origin):
    seat = Seat(tmp_path, EDIT, PUSH)
    seat.vendor.script.insert(1, "I fixed it and pushed it.")
    first, second = lines(seat, tasks=2)
    assert "not pushed: 1 changed file" in seat.vendor.seen[2].messages[-1]["text"]
    assert first == f"pushed {on_branch(origin)}: README +1 -1"
    assert second == f"no change; earlier {first}"


def test_a_turn_gets_no_credit_for_what_a_person_pushes_meanwhile(tmp_path, origin):
    def person_pushes(asked):
        branch = asked.messages[-1]["text"].split()[0]
        person(origin, f"echo x > theirs; {COMMIT}; git push -q origin HEAD:refs/heads/{branch}")
        return "done"

    seat = Seat(tmp_path, run(f"echo x > ours; {COMMIT}; git branch --show-current"))
    seat.vendor.script.insert(1, person_pushes)
    assert lines(seat)[0].startswith("not pushed: 1 commit; earlier pushed")


def test_a_later_turn_that_only_looks_is_not_told_to_push(tmp_path, origin):
    seat = Seat(tmp_path, EDIT, run("ls"))
    seat.vendor.script[1:1] = ["done", "It should stay here."]
    assert lines(seat, tasks=2) == ["not pushed: 1 changed file"] * 2
    assert len(seat.vendor.seen) == 5


def test_the_first_answer_stands_if_the_model_gives_no_second(tmp_path, origin):
    seat = Seat(tmp_path, EDIT)
    seat.vendor.script.append(Answer(calls=[("workspace_read", {"path": "missing"})]))
    assert lines(seat) == ["not pushed: 1 changed file"] and seat.answer == "done"


@pytest.mark.certifies(820)
def test_work_does_not_go_back_after_a_person_refused_its_push(tmp_path, origin):
    seat = Seat(tmp_path, EDIT, PUSH, approve=["push"])

    async def main():
        async with seat.running() as node:
            await node.send("dev", "fix it")
            (asked,) = await until(lambda: Operated(node).ask("run.ls"))
            await Operated(node).ask("run.answer", handle="dev", run_id=asked["run_id"], text="no")
            await seat.answers.get()
            return (await ends(node))[-1].value("work", str, "")

    assert asyncio.run(main()).startswith("not pushed: 1 ") and len(seat.vendor.seen) == 3


@pytest.mark.certifies(822)
def test_a_push_without_work_fails_and_names_what_git_ignores(tmp_path, origin):
    person(origin, f"echo lib/ > .gitignore; {COMMIT}; git push -q")
    create = ("create", {"path": "lib/new.py", "text": "x"})
    empty = run("git commit -q --allow-empty -m nothing")
    first, _, second, _, third = Seat(tmp_path, PUSH, create, PUSH, empty, PUSH).work()
    for result in (first, second, third):
        assert result.startswith("Nothing to push: the branch equals trunk")
    assert "Git ignores lib/new.py" in second and on_branch(origin) == ""


@pytest.mark.certifies(822)
@pytest.mark.parametrize("then", ["true", COMMIT])
def test_a_folder_with_its_own_git_is_refused_with_a_remedy_that_works(tmp_path, origin, then):
    scaffold = run(f"git init -q web; (cd web; echo x > index.js; {COMMIT}); {then}")
    remedy = run("rm -rf web/.git; git rm -f --cached web")
    _, refused, _, made = Seat(tmp_path, scaffold, PUSH, remedy, PUSH).work()
    assert refused.startswith("Not pushed") and "in web," in refused
    assert "web/index.js +1 -0" in made and pushed(origin, "web/index.js") == "x"


@pytest.mark.certifies(822)
def test_the_repositorys_hook_runs_and_the_files_of_setup_stay_behind(tmp_path, origin):
    hook = "mkdir .husky; echo '! grep bye README' > .husky/pre-commit; chmod +x .husky/*"
    person(origin, f"{hook}; {COMMIT}; git push -q")
    setup = "git config core.hooksPath .husky; touch .env.local 'a [1]'"
    mend = ("edit", {"path": "README", "old": "bye", "new": "ciao"})
    _, refused, _, _ = Seat(tmp_path, EDIT, PUSH, mend, PUSH, setup=setup).work()
    assert refused.startswith("Not pushed") and refused.endswith("bye")
    assert sh(origin, "git diff --name-only trunk $(git branch -l crewlet/*)") == "README"


def test_a_failed_command_is_a_failed_step_with_its_exit_code(tmp_path, origin):
    seat = Seat(tmp_path, run("exit 3"), run("true"))

    async def main():
        async with seat.running() as node:
            await node.send("dev", "fix it")
            await seat.answers.get()
            (end,) = await ends(node)
            return await Operated(node).ask("turn.transcript", id=end.value("turn_id", str, ""))

    (page,) = asyncio.run(main())
    results = [one for one in page["steps"] if one["kind"] == "result"]
    assert [(one["status"], one.get("exit_code")) for one in results] == [
        ("failed", 3),
        ("succeeded", None),
    ]


@pytest.mark.certifies(821)
def test_a_forgotten_argument_or_a_hidden_secret_destroys_nothing(tmp_path, origin, monkeypatch):
    monkeypatch.setenv("DB_PASSWORD", "dev_password_1")
    person(origin, f"echo 'password: dev_password_1' > db.yml; {COMMIT}; git push -q")
    read, *refused, push = Seat(
        tmp_path,
        ("read", {"path": "db.yml"}),
        ("create", {"path": "copy.yml", "text": "password: ***\n"}),
        ("edit", {"path": "db.yml", "old": "password: ***", "new": "secret: ***"}),
        ("edit", {"path": "README", "new": "more"}),
        ("create", {"path": "README", "text": "more"}),
        ("edit", {"path": "README", "old": "hello"}),
        ("create", {"path": "new", "content": "x"}),
        PUSH,
    ).work()
    assert "stands for a secret" in read and push.startswith("Nothing to push")
    remedies = ["before or after"] * 2 + ["as `old`"] * 2 + ["`new` is missing", "`path`, `text`"]
    assert all(remedy in text for remedy, text in zip(remedies, refused, strict=True))
