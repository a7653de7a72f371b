"""A user's module may be named like one of crewlet or of the standard library."""

import functools
import inspect
import os
import subprocess
import sys
from pathlib import Path

import pytest

from crewlet.common.user_code import load
from crewlet.errors import ConfigError
from crewlet.handlers import wrap


@pytest.fixture(autouse=True)
def own_path(monkeypatch):
    monkeypatch.setattr(sys, "path", list(sys.path))


@pytest.mark.field("A10")
@pytest.mark.parametrize(
    "name", ["actors", "queue", "sys", "yaml", "email.dev", "actors.dev", "yaml.dev"]
)
def test_the_company_file_finds_the_users_module(tmp_path, name):
    path = tmp_path / f"{name.replace('.', '/')}.py"
    path.parent.mkdir(exist_ok=True)
    path.write_text("def answer(turn):\n    return 'mine'\n")
    top = name.partition(".")[0]
    other = __import__(top)
    assert load(f"{name}:answer", tmp_path)(None) == "mine"
    assert load(f"{name}:answer", tmp_path) is load(f"{name}:answer", tmp_path)
    assert sys.modules[top] is other


@pytest.mark.field("A10")
def test_a_missing_function_names_the_file_that_was_read(tmp_path):
    with pytest.raises(ConfigError, match=r"queue has no 'answer' \(looked in /.*queue\.py\)"):
        load("queue:answer", tmp_path)


@pytest.mark.real
@pytest.mark.field("A10")
@pytest.mark.parametrize("file", ["actors.py", "actors/__init__.py"])
def test_a_file_that_hides_crewlets_actors_is_named(tmp_path, file):
    (tmp_path / file).parent.mkdir(exist_ok=True)
    (tmp_path / file).write_text("raise SystemExit('must not be run')")
    (tmp_path / "main.py").write_text("import crewlet")
    env = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[3])}
    run = subprocess.run([sys.executable, tmp_path / "main.py"], capture_output=True, env=env)
    last = run.stderr.decode().splitlines()[-1]
    assert last.startswith(f"ImportError: {tmp_path / file} hides the package `actors`")


@pytest.mark.field("L10")
def test_a_partial_is_a_handler_where_it_counts_as_a_routine(monkeypatch):
    monkeypatch.setattr(inspect, "isroutine", callable)  # as on Python 3.15
    assert wrap(functools.partial(lambda key, turn: None, "k"))


@pytest.mark.field("R14")
def test_a_generator_function_is_refused_because_a_call_does_not_run_it():
    def work(turn):
        yield "text"

    with pytest.raises(ConfigError, match="uses `yield`"):
        wrap(work)
