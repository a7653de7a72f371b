"""The program in docs/guide/embedding.md runs, and the guide lists every argument of a node."""

import inspect
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from crewlet.node import Node
from tests.end_to_end.test_examples import ROOT

GUIDE = (ROOT / "docs" / "guide" / "embedding.md").read_text(encoding="utf-8")

PROGRAMS = re.findall(r"```python\n(.*?)```", GUIDE, re.DOTALL)


def test_the_guide_has_every_argument_of_a_node() -> None:
    table = GUIDE.split("| Argument |")[1].split("\n\n")[0]
    named = re.findall(r"`(\w+)`", "".join(re.findall(r"^\| (`.*?) \|", table, re.MULTILINE)))
    assert sorted(named) == sorted(inspect.signature(Node).parameters)


@pytest.mark.real
@pytest.mark.parametrize("ended_by", ["signal", "command"])
def test_the_guides_program_runs_and_stops_on_request(tmp_path: Path, ended_by: str) -> None:
    (tmp_path / "acme.py").write_text(PROGRAMS[1])
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "PYTHONUNBUFFERED": "1"}
    with subprocess.Popen(
        [sys.executable, "acme.py"],
        cwd=tmp_path,
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    ) as program:
        try:
            assert program.stdout is not None
            assert b"dev: Developer read: hello\n" in iter(program.stdout.readline, b"")
            if ended_by == "signal":
                program.send_signal(signal.SIGINT)
            else:
                command = [sys.executable, "-m", "crewlet", "drain", "--data", "data"]
                subprocess.run(command, cwd=tmp_path, env=environment, check=True, timeout=30)
            _, complaints = program.communicate(timeout=60)
        finally:
            program.kill()
    assert program.returncode == 0, complaints.decode()


def test_the_guide_begins_with_the_example() -> None:
    assert (ROOT / "examples/embed.py").read_text().endswith(PROGRAMS[0])


@pytest.mark.real
def test_the_program_of_the_readme_has_the_actors_that_the_docs_show(tmp_path: Path) -> None:
    text, call = re.findall(r"```python\n(.*?)```", (ROOT / "README.md").read_text(), re.DOTALL)
    shell = [sys.executable, "-m", "crewlet", "shell", "--data=hello/.crewlet"]
    shell += ["-c", "tree", "-c", "drain"]
    command = [sys.executable, "-u", "-c", text]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as program:
        try:
            assert program.stdout.readline() == "HELLO\n"
            client = [sys.executable, "-c", f"{call}print(answer)"]
            printed = subprocess.check_output(client, cwd=tmp_path)
            assert printed.endswith(b"\nend REFUND ORDER 7\nREFUND ORDER 7\n")
            tree = subprocess.check_output(shell, cwd=tmp_path, text=True, timeout=60)
            assert program.wait(60) == 0
        finally:
            program.kill()
    page = (ROOT / "docs/runtime.md").read_text()
    of_a_repository = {("lander dev", "SingletonActor")}
    assert actors_in(tree) | of_a_repository == actors_in(page)


def test_the_page_on_the_runtime_explains_each_actor_of_its_tree() -> None:
    page = (ROOT / "docs/runtime.md").read_text()
    shown = {re.sub(r":.*", ":...", name) for name, _ in actors_in(page)}
    assert "seat dev" in shown
    assert shown <= set(re.findall(r"(?m)^\| `([^`]+)`", page))


def actors_in(tree: str) -> set[tuple[str, str]]:
    """The name and the kind of each running actor."""
    return set(re.findall(r"(?m)^ *(\S+(?: \S+)?)  +(\w+) +running +\d", tree))
