"""Commands that cannot start, detach jobs, print stack traces or run on uvloop."""

import asyncio
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest
import uvloop
from handler_turns import AT, a_turn, until
from structlog.testing import capture_logs

from crewlet.company import HandlerSpec
from crewlet.errors import ConfigError
from crewlet.handlers import build_handler
from crewlet.turn import Ack, Misconfigured, Nak, Suspend, TurnEvent

DOCS = Path(__file__).parents[3] / "docs"


def handler(*command, folder=None):
    return build_handler(HandlerSpec(command=command, timeout_s=60), folder=folder)


def script(path, text):
    path.write_bytes(text.encode())
    path.chmod(0o755)


def printed_script(name):
    pages = ("guide/handlers.md", "reference/turn.md", "reference/sources.md")
    text = "".join((DOCS / page).read_text() for page in pages)
    blocks = re.findall(r"```sh\n(.*?)```", text, re.DOTALL)
    return next(block for block in blocks if f"# {name}\n" in block)


def with_event(**fields):
    event = TurnEvent(id="e-1", timestamp=AT, **fields)
    return msgspec.structs.replace(a_turn(), events=(event,))


needs_jq = pytest.mark.skipif(not shutil.which("jq"), reason="the example uses jq")


@pytest.mark.field("R12")
def test_a_crlf_script_is_refused_at_load_time(tmp_path):
    script(tmp_path / "work", "#!/bin/sh\r\ntrue\r\n")
    with pytest.raises(ConfigError, match="carriage return"):
        handler("./work", folder=tmp_path)


@pytest.mark.real
@pytest.mark.field("R12")
@pytest.mark.parametrize(
    ("command", "broken", "words"),
    [
        (("./work",), None, "does not exist"),
        (("./work",), "#!/opt/none/sh\n", "interpreter /opt/none/sh"),
        (("./work",), "#!/usr/bin/env no-such-lisp\n", "interpreter no-such-lisp"),
        (("sh", "work"), None, "work does not exist"),
    ],
)
@pytest.mark.quick
def test_a_command_that_breaks_later_holds_the_seat_until_it_is_mended(
    tmp_path, command, broken, words
):
    work = tmp_path / "work"
    script(work, "#!/bin/sh\n")
    call = handler(*command, folder=tmp_path)
    work.unlink() if broken is None else script(work, broken)
    outcome = asyncio.run(call(a_turn()))
    assert isinstance(outcome, Misconfigured) and words in outcome.reason and outcome.fix
    script(work, "#!/bin/sh\nexit 127\n")
    assert asyncio.run(call(a_turn())) == Nak("exit 127")


@pytest.mark.real
@pytest.mark.field("R34")
@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
def test_a_command_has_pipes_on_every_loop(run):
    call = handler("sh", "-c", "wc -c < /dev/stdin > /dev/stdout; echo note > /dev/stderr")
    turn = a_turn(body="x" * 300_000)
    assert run(call(turn)) == Ack(str(len(msgspec.json.encode(turn))))
    assert isinstance(run(handler("no-such-program")(turn)), Misconfigured)


@pytest.mark.real
@pytest.mark.field("LB2")
def test_no_python_code_runs_between_fork_and_exec(monkeypatch):
    hooks, start = [], subprocess.Popen.__init__

    def watched(self, *args, **options):
        hooks.append(options.get("preexec_fn"))
        start(self, *args, **options)

    monkeypatch.setattr(subprocess.Popen, "__init__", watched)
    assert asyncio.run(handler("true")(a_turn())) == Ack()
    assert set(hooks) == {None}


@pytest.mark.real
@pytest.mark.field("R37")
@pytest.mark.parametrize(
    ("stderr", "reason"),
    [
        (
            "/a/x.js:1\nthrow new Error('no key');\n^\n\nError: no key\n"
            "    at Object.<anonymous> (/a/x.js:1:7)\n    at node:internal/main:28:49\n\n"
            "Node.js v20.1.0",
            "Error: no key",
        ),
        (
            "Error: ENOENT: open 'x'\n    at open (node:fs:5:1) {\n  errno: -2,\n  path: 'x'\n}\n"
            "Node.js v20.1.0",
            "Error: ENOENT: open 'x' ... path: 'x'",
        ),
        (
            'Exception in thread "main" java.lang.Error: outer\n\tat A.main(A.java:3)\n'
            "Caused by: java.io.IOException: no key\n\tat A.f(Native Method)\n\t... 3 more",
            "Caused by: java.io.IOException: no key",
        ),
        (
            "thread 'main' panicked at m.rs:2:5:\nno key\nnote: run with `RUST_BACKTRACE=1` to see",
            "thread 'main' panicked at m.rs:2:5: ... no key",
        ),
        ("Traceback:\n  File 'x', line 1\nKeyError: 'key'", "KeyError: 'key'"),
        ("starting\nat last it failed", "at last it failed"),
    ],
)
def test_the_reason_is_the_error_and_not_the_end_of_its_trace(stderr, reason):
    call = handler("sh", "-c", 'printf "%s\\n" "$0" >&2; exit 1', stderr)
    with capture_logs() as logs:
        assert asyncio.run(call(a_turn())) == Nak(f"exit 1: {reason}")
    (warning,) = (entry for entry in logs if entry["event"] == "handler_failed")
    assert warning["exception"] == stderr.replace("\n\n", "\n")


@pytest.mark.real
@pytest.mark.field("A5")
@pytest.mark.parametrize(
    "detach",
    [
        "setsid touch done >/dev/null 2>&1 &",
        "(sleep 0.1; exec setsid touch done) >/dev/null 2>&1 &",
        "exec setsid touch done >/dev/null 2>&1",
        "setsid sh -c 'until [ -e over ]; do sleep 0.02; done; echo hi && touch done' &",
    ],
)
def test_a_job_that_detaches_as_the_last_act_survives(tmp_path, detach, monkeypatch):
    monkeypatch.setattr("crewlet.agents.processes.process_group.IDLE_GRACE_S", 30)

    async def play():
        assert await handler("sh", "-c", detach, folder=tmp_path)(a_turn()) == Ack()
        (tmp_path / "over").touch()
        await until((tmp_path / "done").exists)

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.field("A5")
def test_a_job_that_is_slow_to_reach_setsid_survives(tmp_path, monkeypatch):
    monkeypatch.setattr("crewlet.agents.processes.process_group.IDLE_GRACE_S", 0.05)
    monkeypatch.setattr("crewlet.agents.processes.process_group.BUSY_GRACE_S", 60)
    monkeypatch.setattr("crewlet.agents.processes.process.PIPE_GRACE_S", 0.05)
    job = "import os, time\nwhile time.process_time() < 0.2: pass\nos.setsid(); open('done', 'w')"
    call = handler("sh", "-c", '"$0" -S -c "$1" &', sys.executable, job, folder=tmp_path)
    assert asyncio.run(call(a_turn())) == Ack()
    asyncio.run(until((tmp_path / "done").exists))


@pytest.mark.real
@needs_jq
@pytest.mark.field("A5")
def test_the_guides_long_run_starts_one_build_and_ends_with_its_result(tmp_path, monkeypatch):
    for name in ("work.sh", "build.sh"):
        script(tmp_path / name, printed_script(name))
    script(tmp_path / "make", "#!/bin/sh\n")
    script(tmp_path / "crewlet", '#!/bin/sh\necho "$@" > told.new; mv told.new told\n')
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    call = handler("./work.sh", folder=tmp_path)
    turn = with_event(type="task_assigned")
    run_id = asyncio.run(call(turn)).run_id
    asyncio.run(until((tmp_path / "told").exists))
    assert (tmp_path / "told").read_text() == f"run complete dev {run_id} built\n"
    (tmp_path / "told").unlink()
    assert asyncio.run(call(msgspec.structs.replace(turn, turn_id="t-2"))) == Suspend(run_id)
    asyncio.run(handler("./build.sh", "dev", run_id, folder=tmp_path)(turn))
    assert not (tmp_path / "told").exists()
    for end in ("sandbox_run_completed", "sandbox_run_failed"):
        assert asyncio.run(call(with_event(type=end, body="so"))) == Ack(f"{end}: so")


@pytest.mark.real
@needs_jq
@pytest.mark.field("G1")
def test_the_guides_script_posts_its_answer_to_the_issue(tmp_path, monkeypatch):
    script(tmp_path / "reply.sh", printed_script("reply.sh"))
    script(tmp_path / "agent", "#!/bin/sh\njq -r '.events[0].body'\n")
    script(tmp_path / "gh", "#!/bin/sh\nprintf '%s\\n' \"$@\" >> posted\n")
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    call, text = handler("./reply.sh", folder=tmp_path), '@a "b" $(c)'
    for source in ("github", "gitlab", ""):
        turn = with_event(type="x", source=source, body=text, metadata={"repo": "o/r", "number": 7})
        assert asyncio.run(call(turn)) == Ack(text)
    posted = (tmp_path / "posted").read_text().splitlines()
    assert posted == ["api", "repos/o/r/issues/7/comments", "--raw-field", f"body={text}"]


@pytest.mark.skipif(not shutil.which("jq"), reason="needs jq")
@pytest.mark.real
@pytest.mark.parametrize("digest", ["", "two messages"])
def test_the_guides_first_command_reads_the_turns_text(digest):
    turn = msgspec.structs.replace(with_event(type="task_assigned", body=r"C:\new"), digest=digest)
    look = handler("sh", "-c", printed_script("look.sh"))
    assert asyncio.run(look(turn)) == Ack(f"looked at {turn.text}")
