"""A value from a pipe or a file reaches the node the same, whichever editor has saved it."""

import io

import pytest

from crewlet.cli.app import run
from crewlet.cli.common.exits import Failed
from crewlet.common.task_arguments import MAX_SIGNAL_BYTES

pytestmark = pytest.mark.certifies(4350)

BOM = b"\xef\xbb\xbf"
SIGNAL = "task signal dev a manager -"
PAYLOAD = "webhook test github --payload -"


@pytest.fixture
def sent(monkeypatch):
    """Runs a command with this input, and returns what it has asked of the node."""
    requests = []

    def ask(data, verb, args):
        requests.append(args)
        raise Failed("no node")

    def command(line, piped):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(piped)))
        run(line.split())
        return requests

    monkeypatch.setattr("crewlet.cli.tasks.task.ask", ask)
    monkeypatch.setattr("crewlet.cli.records.webhook.ask", ask)
    return command


@pytest.mark.parametrize("piped", [b"yes", b"yes\n", b"yes\r\n", b"yes\r", BOM + b"yes\r\n"])
def test_a_signal_has_no_line_end_and_no_byte_order_mark(sent, piped):
    assert [one["value"] for one in sent(SIGNAL, piped)] == ["yes"]


@pytest.mark.parametrize(
    ("line", "field", "value"), [(f"{SIGNAL} --json", "value", [1]), (PAYLOAD, "payload", "[1]")]
)
def test_json_may_begin_with_a_byte_order_mark(sent, line, field, value):
    assert [one[field] for one in sent(line, BOM + b"[1]")] == [value]


@pytest.mark.parametrize(
    ("line", "piped", "cause"),
    [
        (SIGNAL, "Größe".encode("cp1252"), "not valid UTF-8"),
        (SIGNAL, "yes".encode("utf-16-le"), "UTF-16"),
        (PAYLOAD, "{}".encode("utf-16"), "UTF-16"),
        (f"{SIGNAL} --json", b'{"usd": 1,}', "trailing comma"),
    ],
)
def test_a_refusal_names_its_cause(sent, capsys, line, piped, cause):
    assert sent(line, piped) == []
    assert cause in capsys.readouterr().err


def test_a_signal_that_is_too_long_is_refused_and_never_cut(sent, capsys):
    for piped in (b"x" * MAX_SIGNAL_BYTES + b"y", b"1" + b" " * MAX_SIGNAL_BYTES + b"2"):
        assert sent(f"{SIGNAL} --json", piped) == []
        assert f"at most {MAX_SIGNAL_BYTES} bytes" in capsys.readouterr().err
    (one,) = sent(f"{SIGNAL} --json", b"1".ljust(MAX_SIGNAL_BYTES))
    assert one["value"] == 1
