"""A file is replaced in one step, or not at all."""

import pytest

from crewlet.common import disk


def test_a_failed_write_leaves_the_old_file_and_no_draft(tmp_path):
    (path := tmp_path / "a").write_text("old")
    with pytest.raises(OSError, match="full"), disk.replacing(path) as file:
        file.write(b"half")
        raise OSError("full")
    assert {one.name: one.read_text() for one in tmp_path.iterdir()} == {"a": "old"}


def test_a_link_is_replaced_by_a_private_file_and_not_followed(tmp_path):
    (target := tmp_path / "target").write_text("old")
    (link := tmp_path / "link").symlink_to(target)
    with disk.replacing(link) as file:
        file.write(b"new")
    assert (link.read_text(), target.read_text()) == ("new", "old")
    assert link.lstat().st_mode & 0o777 == 0o600
