"""`.env` beside the company file."""

import os

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from crewlet.agents.processes.environment import child_environment
from crewlet.agents.programs.handler import PRESETS
from crewlet.agents.secrets import PROGRAM_KEYS, use_env_file
from crewlet.common.network import TRUST_VARIABLES
from crewlet.company import env_file, load_company, parse_company
from crewlet.company.problems import Report
from crewlet.errors import ConfigError


@pytest.fixture(autouse=True)
def own_environment(monkeypatch):
    monkeypatch.setattr(os, "environ", {"PATH": os.environ["PATH"]})
    monkeypatch.setattr(env_file, "_exported", {})


@pytest.mark.certifies(710)
def test_it_fills_only_variables_that_are_not_set(tmp_path):
    (tmp_path / ".env").write_text("T_NAME=File\nT_ROLE=Dev\n")
    (tmp_path / "c.yaml").write_text("name: ${T_NAME}\nroles:\n  - name: ${T_ROLE}\n")
    os.environ["T_NAME"] = "Shell"
    company = load_company(tmp_path / "c.yaml")
    assert (company.name, company.seats[0].name) == ("Shell", "Dev")
    assert "T_ROLE" not in os.environ


@pytest.mark.parametrize(
    "data",
    [
        b"A=x$y",
        b"\xef\xbb\xbfA=x$y\r\n",
        b"# keys\r\rexport A = 'x$y'  # mine\r",
        b'A=old\nA="x$y"\n',
    ],
)
def test_it_is_read_as_editors_and_shells_write_it(tmp_path, data):
    (tmp_path / ".env").write_bytes(data)
    assert env_file.read(tmp_path) == {"A": "x$y"}


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le"])
def test_a_file_in_another_encoding_is_named_and_not_written(tmp_path, encoding):
    (tmp_path / ".env").write_text("A=x", encoding)
    with pytest.raises(ConfigError, match=r"\.env:1: .*UTF-16.*save it as UTF-8"):
        env_file.write(tmp_path, "B", "y")
    assert (tmp_path / ".env").read_text(encoding) == "A=x"


@pytest.mark.parametrize("line", ["sk-secret", "B: sk-secret", "set B=sk-secret", "B=“sk-secret”"])
def test_a_line_that_is_not_used_is_named_and_not_repeated(tmp_path, line):
    (tmp_path / ".env").write_text(f"A=1\n\n{line}\nC=3\n")
    report = Report("c.yaml")
    assert env_file.read(tmp_path, report) == {"A": "1", "C": "3"}
    (warning,) = report.warnings
    assert "line 3 of" in warning.message and "sk-secret" not in warning.message


@pytest.mark.parametrize("make", [os.mkdir, os.mkfifo])
def test_a_virtual_environment_or_a_pipe_of_that_name_is_left_alone(tmp_path, make):
    make(tmp_path / ".env")
    assert env_file.read(tmp_path) == {}


@settings(max_examples=60, deadline=None)
@given(st.text("aZ \n\r\t'\"\\#$=é", min_size=1))
def test_any_value_is_read_back_and_other_lines_stay(tmp_path_factory, value):
    path = tmp_path_factory.mktemp("env") / ".env"
    path.write_text("# mine\nA=1\n\nB=old\nC=3\nB=older\nD=4")
    inode = path.stat().st_ino
    env_file.write(path.parent, "B", value)
    env_file.write(path.parent, "E", value)
    assert env_file.read(path.parent) == {"A": "1", "B": value, "C": "3", "D": "4", "E": value}
    assert path.read_text().startswith("# mine\nA=1\n\nB=")
    assert (path.stat().st_ino, path.stat().st_mode & 0o777) == (inode, 0o600)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("export A=old  # rotate in May\n", "export A=new  # rotate in May\n"),
        ("  export\tA = 'x # y' # it's mine\r\nB=1\r\n", "  export\tA=new # it's mine\r\nB=1\r\n"),
        ('A="x\\" # y\nz"# c', "A=new # c"),
        ("A=x#y z\n", "A=new\n"),
        ("A=#x\n", "A=new\n"),
        ("export A= # fill in\n", "export A=new # fill in\n"),
        ("export A\nB=1 # b\nA=2 # a\n", "export A=new\nB=1 # b\nA=new # a\n"),
    ],
)
def test_only_the_value_of_a_line_is_replaced(tmp_path, old, new):
    (tmp_path / ".env").write_bytes(old.encode())
    assert env_file.write(tmp_path, "A", "new").read_bytes() == new.encode()


@pytest.mark.parametrize(
    ("name", "value"), [("A=b", "x"), ("A", ""), ("A", "a\0"), ("A", "x" * 20_000)]
)
def test_a_bad_name_or_value_writes_nothing(tmp_path, name, value):
    with pytest.raises(ConfigError):
        env_file.write(tmp_path, name, value)
    assert not list(tmp_path.iterdir())


@pytest.mark.certifies(710)
def test_a_child_gets_only_what_the_file_names_for_it(tmp_path):
    (tmp_path / ".env").write_text("ANTHROPIC_API_KEY=sk-of-the-file\nGH_HOST=h\nDATABASE=d\n")
    text = "name: A\nroles: [{name: Dev, handler: {program: claude, pass_env: [GH_HOST]}}]"
    hidden = use_env_file(parse_company(text), tmp_path)
    assert os.environ["ANTHROPIC_API_KEY"] == "sk-of-the-file" and "DATABASE" not in os.environ
    assert not {"ANTHROPIC_API_KEY", "GH_HOST"} & set(child_environment("all"))
    assert "sk-of-the-file" in hidden
    assert set(child_environment("basic", named=["GH_HOST"])) - set(TRUST_VARIABLES) == {
        "PATH",
        "GH_HOST",
    }
    (tmp_path / ".env").write_text("ANTHROPIC_API_KEY=sk-the-new-one\n")
    use_env_file(parse_company(text), tmp_path)
    assert os.environ["ANTHROPIC_API_KEY"] == "sk-the-new-one" and "GH_HOST" not in os.environ


def test_the_keys_of_programs_are_those_that_they_read():
    read = {name: {one.key_variable, *one.other_keys} for name, one in PRESETS.items()}
    assert {name: set(keys) for name, keys in PROGRAM_KEYS.items()} == read
