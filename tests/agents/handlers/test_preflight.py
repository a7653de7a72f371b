"""What is wrong with a command is found without running it."""

import sys

import pytest

from crewlet.agents.handlers.preflight import command_problem

pytestmark = pytest.mark.field("R12")


def script(folder, content, mode=0o755):
    path = folder / "work"
    path.write_bytes(content)
    path.chmod(mode)


@pytest.mark.parametrize(
    ("content", "kind", "words"),
    [
        (b"#!/bin/sh\r\necho hi\r\n", "broken", "carriage return"),
        (b"#!/usr/bin/env sh\r\necho hi\r\n", "broken", "carriage return"),
        (b"\xef\xbb\xbf#!/bin/sh\necho hi\n", "broken", "byte order mark"),
        ("#!/bin/sh\n".encode("utf-16"), "broken", "byte order mark"),
        (b"echo hi\n", "broken", "does not begin with `#!`"),
        (b"", "broken", "does not begin with `#!`"),
        (b"#!\n", "broken", "names no interpreter"),
        (b"#!/opt/none/ruby -w\n", "broken", "interpreter /opt/none/ruby"),
        (b"#!/usr/bin/env no-such-lisp\n", "missing", "interpreter no-such-lisp"),
        (b"#!/usr/bin/env -S no-such-lisp -q\n", "missing", "interpreter no-such-lisp"),
    ],
)
def test_a_bad_first_line_is_named(tmp_path, content, kind, words):
    script(tmp_path, content)
    problem = command_problem(["./work"], tmp_path)
    assert problem.kind == kind and words in problem.text and str(tmp_path) in problem.text


@pytest.mark.parametrize(
    ("command", "kind", "words"),
    [
        (["./none"], "broken", "does not exist"),
        (["./work"], "broken", "chmod +x"),
        (["./"], "broken", "folder"),
        (["./" + "x" * 300], "broken", "xxx"),
        (["~/bin/agent"], "broken", "'~' in ~/bin/agent is not expanded"),
        (["work"], "missing", "write ./work"),
        (["no-such-program"], "missing", "install it"),
        (["DEBUG=1", "sh"], "missing", "env DEBUG=1"),
        (["sh work"], "missing", "its own list item"),
        ([sys.executable, "-u", "agent.py"], "missing", "agent.py does not exist"),
        (["sh", "~/agent.sh"], "missing", "not expanded"),
        (["sh", "work"], "suspect", "CRLF"),
        (["cat", "|", "tee"], "suspect", "'|' is passed to cat"),
        (["cat", "2>&1"], "suspect", "[sh, -c,"),
        (["cat", "~/notes"], "suspect", "not expanded"),
    ],
)
def test_a_bad_command_is_named_with_its_fix(tmp_path, command, kind, words):
    script(tmp_path, b"echo hi\r\n", 0o644)
    problem = command_problem(command, tmp_path)
    assert problem.kind == kind and words in problem.text


@pytest.mark.parametrize(
    "command",
    [
        ["./work"],
        ["sh", "work"],
        ["sh", "-c", "cat | tee > out"],
        [sys.executable, "-m", "agent"],
        [sys.executable, "-W", "error", "work"],
        [sys.executable],
        ["find", ".", "-exec", "true", ";"],
    ],
)
def test_a_good_command_has_no_problem(tmp_path, command):
    script(tmp_path, b"#! /usr/bin/env sh\necho 'a\r'\n")
    assert command_problem(command, tmp_path) is None
