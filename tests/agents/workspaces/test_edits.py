"""An edit changes only what was meant, in the file's own encoding and line ends."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crewlet.features.coding.tools import files
from crewlet.features.knowledge.skills.tool_rules import matches

pytestmark = pytest.mark.certifies(821)

WORDS = st.lists(st.sampled_from(["Größe", "a.*", "\t", "\x0c", "\\n", "5 €"]), max_size=3)
FORMS = [("", "utf-8"), ("\ufeff", "utf-8")]


@given(
    words=st.lists(WORDS, min_size=2, max_size=6),
    added=st.lists(WORDS.map(" ".join), min_size=1, max_size=3),
    form=st.sampled_from(FORMS),
    end=st.sampled_from(["\n", "\r\n", "\r"]),
    last=st.sampled_from([[], [""]]),
    data=st.data(),
)
def test_an_edit_of_the_text_as_read_gives_the_file_that_an_editor_would_save(
    tmp_path_factory, words, added, form, end, last, data
):
    def saved(lines):
        return (form[0] + end.join(lines + last)).encode(form[1])

    root = tmp_path_factory.getbasetemp()
    lines = [" ".join([f"<ü{number}>", *some]) for number, some in enumerate(words)]
    first = data.draw(st.integers(0, len(lines) - 1))
    after = data.draw(st.integers(first + 1, len(lines)))
    (root / "f").write_bytes(saved(lines))
    old = files.read(root, "f", 1).split("\n")[first:after]
    assert old == lines[first:after]
    files.edit(root, "f", "\n".join(old), "\n".join(added))
    assert (root / "f").read_bytes() == saved(lines[:first] + added + lines[after:])


@given(st.binary(), st.binary())
def test_an_edit_keeps_all_other_bytes_of_any_file(tmp_path_factory, before, after):
    root = tmp_path_factory.getbasetemp()
    (root / "f").write_bytes(data := before + b"<the old text>" + after)
    try:
        files.edit(root, "f", "<the old text>", "new")
    except files.Refusal:
        assert (root / "f").read_bytes() == data
    else:
        assert (root / "f").read_bytes() == before + b"new" + after


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "utf-32-le"])
def test_utf_16_is_refused_by_name(tmp_path, encoding):
    (tmp_path / "f").write_text("\ufeffx=1", encoding)
    with pytest.raises(files.Refusal, match="f is UTF-16"):
        files.edit(tmp_path, "f", "x=1", "x=2")


def test_unchanged_lines_keep_their_mixed_ends(tmp_path):
    (tmp_path / "f").write_bytes(b"a\r\nb\nc\r\nd\n")
    files.edit(tmp_path, "f", "a\nb\nc\nd", "A\nb\nc\nD")
    assert (tmp_path / "f").read_bytes() == b"A\r\nb\nc\r\nD\n"


@pytest.mark.parametrize(
    ("start", "new", "named"),
    [
        ("Menü".encode("cp1252"), "ü", "not UTF-8"),
        ("Привет".encode("cp1251"), "ä", "not UTF-8"),
        ("こんにちは".encode("shift_jis"), "は", "not UTF-8"),
        ("ü ".encode() + b"\xfc", "ü", "not UTF-8"),
    ],
)
def test_a_letter_that_the_file_cannot_hold_is_refused(tmp_path, start, new, named):
    (tmp_path / "f").write_bytes(start + b" x=1")
    assert named in files.read(tmp_path, "f", 1)
    with pytest.raises(files.Refusal, match=named):
        files.edit(tmp_path, "f", "x=1", new)
    files.edit(tmp_path, "f", "x=1", "x=2")
    assert (tmp_path / "f").read_bytes() == start + b" x=2"


def test_the_result_of_an_edit_shows_no_secret(tmp_path, monkeypatch):
    monkeypatch.setenv("DB_PASSWORD", "dev_password_1")
    (tmp_path / "f").write_text("db://dev_password_1@host:80\n")
    assert "password" not in files.edit(tmp_path, "f", ":80", ":81")
    assert (tmp_path / "f").read_text() == "db://dev_password_1@host:81\n"


def test_a_rule_for_edits_covers_new_files():
    assert matches("workspace_create", ["workspace_edit"])
    assert not matches("workspace_edit", ["workspace_create"])
