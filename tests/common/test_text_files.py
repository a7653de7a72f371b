"""The small readers follow the rule for text files: UTF-8, or a refusal that names its cause."""

import io
import sys

import pytest

from crewlet.broker.settings import read_private
from crewlet.cli.common.exits import Failed
from crewlet.cli.common.stdin import piped_lines
from crewlet.errors import ConfigError
from crewlet.features.artifacts.tables.reading import Options, read_sheet
from crewlet.features.knowledge.pages.folder import page_file
from crewlet.storage.statelog.domain import Rejected

OTHERS = pytest.mark.parametrize("encoding", ["cp1252", "utf-16", "utf-16-le"])


def password_of(folder, data):
    (file := folder / "password").touch(0o600)
    file.write_bytes(data)
    return read_private(file, "stream.password_file")


def lines_of(monkeypatch, data):
    """Standard input is as Python opens it in an ASCII locale."""
    stdin = io.TextIOWrapper(io.BytesIO(data), "ascii", "surrogateescape", newline="\n")
    monkeypatch.setattr(sys, "stdin", stdin)
    return list(piped_lines())


def test_a_byte_order_mark_is_no_part_of_a_password(tmp_path):
    assert password_of(tmp_path, "Größe\r\n".encode("utf-8-sig")) == "Größe"


@OTHERS
def test_a_password_in_another_encoding_is_refused_and_not_shown(tmp_path, encoding):
    with pytest.raises(ConfigError, match="save it as UTF-8") as refused:
        password_of(tmp_path, "hunter-ö".encode(encoding))
    assert "hunter" not in str(refused.value)


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_a_piped_script_may_have_a_byte_order_mark_and_any_line_end(monkeypatch, end):
    script = f"seats{end}send dev Größe{end}".encode("utf-8-sig")
    assert lines_of(monkeypatch, script) == ["seats\n", "send dev Größe\n"]


@OTHERS
def test_a_piped_script_in_another_encoding_is_refused(monkeypatch, encoding):
    with pytest.raises(Failed, match=r"standard input: .*save it as UTF-8"):
        lines_of(monkeypatch, "send dev Größe\n".encode(encoding))


def test_a_control_character_in_front_matter_is_named_with_its_line():
    with pytest.raises(page_file.BadFile, match=r"the character U\+001B") as refused:
        page_file.parse("---\nowner: dev\ntitle: \x1b[31mRed\n---\n")
    assert refused.value.line == 3


def test_an_empty_file_of_rows_is_called_empty():
    with pytest.raises(Rejected, match="the file is empty"):
        read_sheet(b"", Options())
