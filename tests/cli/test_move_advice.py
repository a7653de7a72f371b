"""The advice to move the data folder keeps the data on its volume, and the link from git."""

import os
import re
from pathlib import Path

import pytest

from crewlet.cli.setup.data_folder_advice import how_to_move
from crewlet.company import env_file
from tests.agents.workspaces.conftest import sh


@pytest.mark.real
@pytest.mark.parametrize("old", ["", ".env\n.crewlet/\n"])
def test_git_clean_leaves_the_link(tmp_path, old):
    (data := tmp_path / "acme/.crewlet").mkdir(parents=True)
    (ignore := data.with_name(".gitignore")).write_text(old)
    env_file.ignore(data.parent)
    advice = how_to_move(data, data.parent)
    if old:
        assert ignore.read_text() == old
        ignore.write_text(old.replace(*re.search("has `(.*?)`, write `(.*?)`", advice).groups()))
    move = re.search("run `(.*?)`", advice)[1]
    sh(data.parent, f"git init -q; git add .; {move}; git clean -f")
    assert data.is_symlink()


@pytest.mark.parametrize("volume", ["acme", "acme/.crewlet"])
def test_no_command_moves_the_data_off_its_volume(tmp_path, monkeypatch, volume):
    def stat(path, real=Path.stat, **options):
        mode, inode, device, *rest = real(path, **options)
        return os.stat_result((mode, inode, device + path.is_relative_to(tmp_path / volume), *rest))

    (tmp_path / volume).mkdir(parents=True)
    monkeypatch.setattr(Path, "stat", stat)
    advice = how_to_move(tmp_path / "acme/.crewlet", tmp_path / "acme")
    assert advice.startswith("move the whole data folder")
