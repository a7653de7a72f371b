"""The words that a shell line gives its command, compared with those of a real `sh`."""

import shlex
import subprocess
from unittest.mock import patch

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from crewlet.cli import commands
from crewlet.cli.app import app, run


def words_of(text):
    """The arguments that `send` gets, or None if the line is refused."""
    with patch.object(commands, "run_in", return_value=0) as ran:
        assert commands.run_line(f"send {text}") == (0 if ran.called else 2)
    return ran.call_args.args[1][1:] if ran.called else None


def texts(*pieces, most=5):
    return st.lists(st.sampled_from(pieces), max_size=most).map("".join)


PLAIN = (*"aé#~/=:!*?[]{}%-\xa0\x0c\u2028", "root", " ~", " ", " ", "\t")
OPERATORS = "|&;<>()"
ESCAPED = tuple(f"\\{one}" for one in f"a#~/ '\"\\$`\n{OPERATORS}")
QUOTED = st.one_of(
    texts(*PLAIN, *OPERATORS, *'"\\$`').map("'{}'".format),
    texts(*PLAIN, *OPERATORS, *ESCAPED, "'").map('"{}"'.format),
)
# Neither can give `sh` a second command: a comment would hide the start of a continued line.
WELL_FORMED = (
    st.lists(texts(*PLAIN) | st.sampled_from(ESCAPED) | QUOTED, max_size=8)
    .map(lambda parts: "".join(parts) + " ")
    .filter(lambda text: "\n" not in text.partition("#")[2])
)
LOOSE = texts(*"a#~/ '\"\\", most=12).map("{} ".format)


@pytest.mark.real
@pytest.mark.quick
@settings(max_examples=150, deadline=None)
@given(WELL_FORMED | LOOSE)
@example("github:o/r#7 C#-port order#7 ''#a a\\ #b # it's > a comment")
@example("~ ~/pages ~/'my pages' ~root/a '~'/a ~'/a' \\~ ~'' a=~/b ~5")
@example('"\\$5 \\`a\\` \\n" a\\\nb "two\nlines"')
@pytest.mark.certifies(1724)
def test_a_line_has_the_words_of_sh_and_is_refused_only_if_sh_refuses_it(text):
    sh = subprocess.run(["sh", "-fc", f"printf '%s\\0' send {text}"], capture_output=True)
    assert words_of(text) == (None if sh.returncode else sh.stdout.decode().split("\0")[1:-1])


@given(st.lists(st.text()))
def test_a_printed_command_can_be_pasted(words):
    assert words_of(shlex.join(words)) == words


@pytest.mark.parametrize("word", ["$HOME", "${A}", "$(date)", "$5", "`a`", "agent_*", "fix(api)"])
@pytest.mark.certifies(1724)
def test_nothing_is_substituted(word):
    assert words_of(f'{word} "{word}"\r\n') == [word, word]


@pytest.mark.parametrize(
    "text",
    ["-w score>=3", "2024<5", "-w due<'1 May'", "https://x.test/?a=1&b=2;c", "R&D", "a->b", "a|b"],
)
@pytest.mark.certifies(1724)
def test_an_operator_inside_a_word_is_text_as_in_released_scripts(text):
    assert words_of(text) == shlex.split(text)


@pytest.mark.parametrize(
    "text",
    [
        *(">out.csv", "a>>b", "2>b", "a> b", "<in", "a |b", "'a'|b", "a;", "a &", "&&b", "a&&b"),
        *("a \\\n", "a;\\\n b", "a # b\nps"),
    ],
)
@pytest.mark.certifies(1724)
def test_a_line_that_is_not_one_whole_command_runs_nothing(text):
    assert words_of(f"dev {text}") is None


def test_only_a_line_break_ends_a_line_of_a_script():
    with patch.object(commands, "run_in", return_value=0) as ran:
        assert run(["shell", "-c", "send dev a\u2028ps\r\nseats"]) == 0
    lines = [call.args[1] for call in ran.call_args_list]
    assert lines == [["send", "dev", "a\u2028ps"], ["seats"]]


def test_each_other_command_of_crewlet_is_sent_outside(capsys):
    for name in app.commands.keys() - commands.console.commands.keys() - {"help"}:
        for line in (name, f"help {name}"):
            assert commands.run_line(line) == 2
            assert f"run `crewlet {name}` outside this shell" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("line", "meant"),
    [("pause dev", "seat pause"), ("help resume", "seat resume"), ("peek dev", "inbox peek")],
)
def test_a_verb_without_its_noun_gets_the_whole_command(line, meant, capsys):
    assert commands.run_line(line) == 2
    assert meant in capsys.readouterr().err
