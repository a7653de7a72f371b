"""`crewlet check` finds what `crewlet up` refuses, and `crewlet init` writes what it accepts."""

import asyncio
import io
import json
import subprocess
import sys
from pathlib import Path

import pytest

from crewlet import Node, NodeSettings
from crewlet.broker import StreamSettings
from crewlet.cli.app import run
from crewlet.cli.setup import init as init_module
from crewlet.company import load_company
from crewlet.errors import ConfigError
from crewlet.node.console.start_files import check_code, company_file

DEV = "name: Acme\nroles:\n  - name: Dev\n"
GOOD = "def answer(turn):\n    return 'done'\n"


@pytest.fixture
def crewlet(tmp_path, monkeypatch, capfd):
    """Run a command line in this process, in an empty folder."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))

    def call(*arguments, stdin=""):
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin.encode())))
        code = run(arguments)
        return (code, *capfd.readouterr())

    yield call
    for name in ("job", "jobs", "jobs.inner", "work"):
        sys.modules.pop(name, None)


def start_like_up():
    check_code(company_file(Path("acme.yaml")))


def write(handler, files=None):
    Path("acme.yaml").write_text(f"{DEV}    handler:\n      {handler}\n")
    for name, text in (files or {}).items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_bytes(text.encode())
        Path(name).chmod(0o755)


@pytest.mark.field("A8")
@pytest.mark.field("R18")
@pytest.mark.parametrize(
    ("handler", "files", "cause"),
    [
        ("python: job:answr", {"job.py": GOOD}, "has no 'answr'; did you mean 'answer'?"),
        ("python: jbo:answer", {"job.py": GOOD}, "did you mean 'job'?"),
        ("python: job.py:answer", {"job.py": GOOD}, "without '.py'"),
        ("python: job:answer", {"job.py": "def answer(:\n"}, "job.py:1 has a syntax error"),
        ("python: job:answer", {"job.py": "def answer(): ...\n"}, "exactly one argument"),
        ("python: job:answer", {"job.py": "def answer(a, *, b): ...\n"}, "exactly one argument"),
        ("python: job:answer", {"job.py": "answer = 42\n"}, "is not a function"),
        ("python: job:answer", {"job.py": "def answer(turn):\n    yield\n"}, "uses `yield`"),
        ("python: queue:answr", {"queue.py": GOOD}, "did you mean 'answer'?"),
        ("python: job:Answer", {"job.py": "class Answer: ...\n"}, "is not a function"),
        ("python: jobs.iner:answer", {"jobs/inner.py": GOOD}, "has no module 'iner'"),
        ("python: jobs.inner:other", {"jobs/inner.py": GOOD}, "has no 'other'"),
        ("command: ./job.sh", {}, "does not exist"),
        ("command: ~/bin/agent --fast", {}, "is not expanded"),
        ("command: ./job.sh", {"job.sh": "#!/bin/sh\r\n"}, "carriage return"),
        ("command: ./job.sh", {"job.sh": "#!/no/such/shell\n"}, "needs the interpreter"),
    ],
)
def test_check_and_up_refuse_a_handler_with_its_position_and_seat(crewlet, handler, files, cause):
    write(handler, files)
    key = handler.partition(":")[0]
    start = f"acme.yaml:5:{len(key) + 9}: roles[0].handler.{key}: seat dev: "
    code, out, _ = crewlet("check", "acme.yaml")
    assert (code, out[: len(start)]) == (1, start)
    assert cause in out
    with pytest.raises(ConfigError) as refused:
        start_like_up()
    assert str(refused.value).startswith(start)
    assert crewlet("check", "acme.yaml", "--file-only")[0] == 0


@pytest.mark.parametrize(
    ("target", "source"),
    [
        ("answer", "async def answer(turn, extra=1, *, more=2): ...\n"),
        ("answer", "from json import dumps as answer\n"),
        ("dumps", "from json import *\n"),
        ("answer", "def __getattr__(name):\n    return lambda turn: name\n"),
        ("answer", "globals()['answer'] = lambda turn: None\n"),
        ("answer", "def make():\n    global answer\n    answer = lambda turn: 1\nmake()\n"),
        ("answer", "try:\n    import no_such\nexcept ImportError:\n    def answer(turn): ...\n"),
        ("answer", "def give(f):\n    return lambda turn: f()\n@give\ndef answer(): ...\n"),
        ("bot.work", "class Bot:\n    def work(self, turn): ...\nbot = Bot()\n"),
    ],
)
def test_check_accepts_a_function_that_up_accepts(crewlet, target, source):
    write(f"python: job:{target}", {"job.py": source})
    assert crewlet("check", "acme.yaml", "--strict")[0] == 0
    start_like_up()


@pytest.mark.parametrize("module", ["actors", "queue", "click"])
def test_check_finds_a_module_that_has_the_name_of_an_installed_one(crewlet, module):
    write(f"python: {module}:answer", {f"{module}.py": GOOD})
    assert crewlet("check", "acme.yaml", "--strict")[0] == 0
    start_like_up()


@pytest.mark.long
def test_up_imports_handlers_in_its_event_loop_and_refuses_with_a_position(crewlet):
    write("python: job:answr", {"job.py": f"import asyncio\nasyncio.get_running_loop()\n{GOOD}"})
    up = [sys.executable, "-m", "crewlet", "up", "acme.yaml", "--port", "0"]
    ended = subprocess.run(up, capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode == 2
    assert ended.stderr.startswith("crewlet: acme.yaml:5:15: roles[0].handler.python: seat dev: ")
    assert "has no 'answr'" in ended.stderr


@pytest.mark.field("R18")
def test_check_runs_a_module_only_with_the_import_option(crewlet):
    trace = "open('ran', 'w').close()\nprint('noise')\n"
    files = {"jobs/__init__.py": trace, "jobs/inner.py": f"{trace}{GOOD}raise OSError('no key')\n"}
    write("python: jobs.inner:answer", files)
    assert crewlet("check", "acme.yaml")[0] == 0
    assert not Path("ran").exists()
    code, out, _ = crewlet("check", "acme.yaml", "--import", "-o", "json")
    [row] = json.loads(out)
    assert (code, row["line"], row["severity"]) == (1, 5, "error")
    assert "no key" in row["message"]


@pytest.mark.field("A8")
@pytest.mark.parametrize(
    ("handler", "files", "cause"),
    [
        ("# none", {}, "seat dev: no handler"),
        ("command: no-such-program", {}, "is not on the PATH"),
        ("command: sh missing.sh", {}, "does not exist"),
        ("command: ./job.sh | tee log", {"job.sh": "#!/bin/sh\n"}, "no shell runs"),
    ],
)
def test_a_warning_fails_only_a_strict_check_and_up_prints_it(
    crewlet, capfd, handler, files, cause
):
    write(handler, files)
    code, out, err = crewlet("check", "acme.yaml")
    assert (code, out) == (0, "acme.yaml is good: Acme, 1 seat (1 agent), 0 units\n")
    assert ": warning: " in err
    assert cause in err
    assert crewlet("check", "acme.yaml", "--strict") == (1, err, "")
    code, out, row = crewlet("check", "acme.yaml", "-o", "json")
    assert (code, json.loads(out), json.loads(row)["severity"]) == (0, [], "warning")
    assert json.loads(crewlet("check", "acme.yaml", "--strict", "-ojson")[1]) == [json.loads(row)]
    start_like_up()
    assert capfd.readouterr().err == f"crewlet: {err}"


def test_check_warns_of_a_package_that_a_handler_imports_and_is_not_installed(crewlet):
    write("python: job:answer", {"job.py": f"import json\nimport no_such_sdk.api\n{GOOD}"})
    assert "job.py:2 imports 'no_such_sdk'" in crewlet("check", "acme.yaml")[2]


def test_check_finds_a_missing_lookup_and_ignores_a_handler_that_no_agent_uses(
    crewlet, monkeypatch
):
    monkeypatch.setenv("HOOK", "word")
    write("python: job:answer", {"job.py": GOOD})
    with Path("acme.yaml").open("a") as file:
        file.write('handler: {command: ./gone.sh}\nintegrations:\n  jira: {secret: "${HOOK}", ')
        file.write("lookup: job:find}\n")
    rows = json.loads(crewlet("check", "acme.yaml", "-o", "json")[1])
    assert [row["path"] for row in rows] == ["integrations.jira.lookup"]


@pytest.mark.field("R18")
def test_file_only_ignores_the_variables_of_another_machine_but_no_mistake(crewlet):
    write("command: ${NO_SUCH_HOME}/agent")
    with Path("acme.yaml").open("a") as file:
        file.write('integrations: {generic: {ci: {secret: "${NO_SUCH_KEY}", header: X-Key}}}\n')
        file.write("routes: [{on: generic/ci/*, to: dev}]\n")
    peers = ", ".join(f"'127.0.0.1:{port}'" for port in (6222, 6223, 6224))
    Path("node.yaml").write_text(f"stream:\n  replicas: 3\n  cluster: {{peers: [{peers}]}}\n")
    check = ("check", "acme.yaml", "--node", "node.yaml", "--strict")
    assert crewlet(*check)[0] == 1
    assert crewlet(*check, "--file-only")[0] == 0
    Path("node.yaml").write_text("api: {port: many}\n")
    assert crewlet(*check, "--file-only")[0] == 1


def test_an_embedded_node_names_the_seat_and_line_of_a_refused_handler(crewlet):
    write("command: ./gone.sh")
    with pytest.raises(ConfigError, match=r"^seat dev \(line 3\): .*gone.sh"):
        asyncio.run(Node("acme.yaml").start())


@pytest.mark.real
@pytest.mark.field("A9")
def test_apply_prints_the_warnings_of_the_node(crewlet, operated, tmp_path):
    name = operated.node.company.name
    text = (
        f"name: {name}\nroles:\n  - name: Dev\n  - {{name: Ops, handler: {{command: no-such}}}}\n"
    )
    Path("acme.yaml").write_text(text + "routes: [{on: jira/*, to: dev}]\n")
    apply = ("apply", "acme.yaml", "--data", str(tmp_path / "data"))
    code, out, _ = crewlet(*apply, "--dry-run", "-o", "json")
    program, route = json.loads(out)["file_warnings"]  # the node's `turn=` is the handler of dev
    assert program.startswith("acme.yaml:4:36: warning: roles[1].handler.command: seat ops: ")
    assert "integrations.jira" in route
    code, _, err = crewlet(*apply)
    assert code == 0
    assert f"{program}\n{route}\n" in err


@pytest.mark.field("UD")
def test_check_reads_standard_input(crewlet):
    Path("job.py").write_text(GOOD)
    text = DEV + "handler: {python: job:answer}\n"
    assert crewlet("check", "-", stdin=text)[1].startswith("<stdin> is good")
    code, out, _ = crewlet("check", "-", stdin=text + "colour: red\n")
    assert (code, out.split(": ")[0]) == (1, "<stdin>:5:1")


@pytest.mark.real
@pytest.mark.field("UC")
def test_check_loads_no_nats_client(crewlet):
    write("python: job:answer", {"job.py": GOOD, "node.yaml": "debug: true\n"})
    program = (
        "import sys; from crewlet.cli.app import run; "
        "sys.exit(run(['check', 'acme.yaml', '--node', 'node.yaml']) or 'nats' in sys.modules)"
    )
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0


@pytest.mark.real
@pytest.mark.field("G13")
@pytest.mark.parametrize("handler", ["python", "command"])
def test_init_writes_a_company_that_answers(crewlet, handler):
    code, out, _ = crewlet("init", "acme", "--handler", handler)
    assert code == 0
    assert "crewlet send developer" in out
    assert crewlet("check", "acme/company.yaml", "--strict")[0] == 0

    async def ask():
        answers = asyncio.Queue()
        settings = NodeSettings(stream=StreamSettings(type="memory"))
        node = Node("acme/company.yaml", settings=settings, web=False, admin=False)
        async with node:
            node.on_answer(lambda _, answer: answers.put_nowait(answer))
            await node.send("developer", "hello")
            return await asyncio.wait_for(answers.get(), 30)

    assert "eveloper read" in asyncio.run(ask())


@pytest.mark.field("G13")
def test_init_asks_on_a_terminal_for_what_the_options_leave_open(crewlet, monkeypatch):
    monkeypatch.setattr(init_module, "_on_terminal", lambda: True)
    answers = "Dev, Head of QA\nhttp://127.0.0.1:11434/v1\nqwen3:8b\n"
    assert crewlet("init", "--name", "Acme", "--handler", "openai", stdin=answers)[0] == 0
    company = load_company(Path("company.yaml"), env={})
    assert [seat.handle for seat in company.seats] == ["dev", "head-of-qa"]
    assert (company.name, company.handler.openai.model) == ("Acme", "qwen3:8b")


@pytest.mark.parametrize(
    "name", ["Acme #1: $5 ${HOME}", "null", "開発", "- 'a' \"b\" \\", "Müller"]
)
def test_init_keeps_any_name_as_it_was_typed(crewlet, name):
    assert crewlet("init", f"--name={name}", f"--role={name}", f"--role={name}")[0] == 0
    company = load_company(Path("company.yaml"), env={})
    assert [company.name, *(seat.name for seat in company.seats)] == [name] * 3


@pytest.mark.field("G13")
@pytest.mark.parametrize("existing", ["company.yaml", "work.py"])
def test_init_overwrites_nothing(crewlet, existing):
    Path(existing).write_text("mine")
    code, _, err = crewlet("init")
    assert code == 3
    assert f"{existing} exists" in err
    assert {path.name: path.read_text() for path in Path().iterdir()} == {existing: "mine"}


@pytest.mark.parametrize(
    "options",
    [("--name", ""), ("--handler", "openai"), ("--model", "m", "--base-url", "nowhere")],
)
def test_init_refuses_a_bad_choice_before_it_writes(crewlet, options):
    assert crewlet("init", "acme", *options)[0] == 2
    assert not Path("acme").exists()
