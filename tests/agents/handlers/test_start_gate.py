"""The wrapper that holds a process back: the program must not notice it."""

import os
import subprocess
import sys

import pytest

from crewlet.agents.processes.start_gate import OPEN, gated, start_error

pytestmark = pytest.mark.long

PATH = {"PATH": os.environ["PATH"]}
ENVIRONMENTS = {
    "bare": PATH,
    "set by a shell": PATH | {"PWD": "/else where", "OLDPWD": "/gone", "SHLVL": "7", "A": "$'\n"},
    "dropped by a shell": PATH | {"api-key": "1", "BASH_FUNC_f%%": "() { :; }"},
    "changed by a shell": PATH | {"IFS": ":", "OPTIND": "x", "LC_CTYPE": "C"},
}
each_environment = pytest.mark.parametrize("env", ENVIRONMENTS.values(), ids=ENVIRONMENTS)


def output(argv, env, stdin=b""):
    return subprocess.run(argv, env=env, input=stdin, capture_output=True).stdout


@each_environment
def test_the_program_does_not_run_if_stdin_closes_first(env):
    assert output(gated(["echo", "ran"], env, None), env) == b""


@each_environment
def test_the_program_gets_its_arguments_input_and_environment(env):
    def through_gate(argv, stdin=b""):
        return output(gated(argv, env, None), env, OPEN + stdin)

    def variables(text):  # bash as /bin/sh sets these two as it runs the program
        own = (b"_=", b"SHLVL=") if "bash" in os.path.realpath("/bin/sh") else ()
        return sorted(one for one in text.split(b"\0") if not one.startswith(own))

    assert through_gate(["printf", "<%s>", "a b", "", "$A", "*"]) == b"<a b><><$A><*>"
    assert through_gate(["cat"], b"\nturn") == b"\nturn"
    assert variables(through_gate(["env", "-0"])) == variables(output(["env", "-0"], env))
    if sys.platform == "linux":
        ignored = ["grep", "SigIgn", "/proc/self/status"]
        assert through_gate(ignored) == output(ignored, env)


@pytest.mark.parametrize(
    ("content", "mode"),
    [
        (None, 0),
        (b"#!/bin/sh\n", 0o644),
        (b"", 0o755),
        (b"echo no first line\n", 0o755),
        (b"#!\n", 0o755),
        (b"#!/bin/sh\r\n", 0o755),
        (b"#!/no/such/shell\n", 0o755),
        (b"\x00\x01", 0o755),
        (b"\x7fELF" + bytes(100), 0o755),
    ],
)
@pytest.mark.parametrize("program", ["./work", "work"])
def test_a_program_that_cannot_start_has_the_error_of_a_direct_start(
    tmp_path, program, content, mode
):
    if content is not None:
        (tmp_path / "work").write_bytes(content)
        (tmp_path / "work").chmod(mode)
    place = {"env": {"PATH": str(tmp_path)}, "cwd": tmp_path}
    with pytest.raises(OSError) as direct:
        subprocess.run([program], **place)
    try:
        argv = gated([program], place["env"], tmp_path)
        done = subprocess.run(argv, input=OPEN, capture_output=True, **place)
        error = start_error(program, done.returncode, done.stderr.decode().splitlines()[-1])
    except OSError as raised:
        error = raised
    assert (type(error), str(error)) == (direct.type, str(direct.value))


def test_a_programs_own_exit_code_127_is_no_error_of_the_start():
    assert start_error("work", 127, "sh: 1: tool: not found") is None
