"""Claude Code, Codex and Gemini CLI from npm, against scripted models and without a network."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.long

PACKAGES = ["@anthropic-ai/claude-code", "@openai/codex", "@google/gemini-cli"]
UNSHARE = ["unshare", "-n"] if os.getuid() == 0 else ["unshare", "-rn"]


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """The folder with the three executables."""
    if not shutil.which("unshare") or subprocess.run([*UNSHARE, "true"]).returncode:
        pytest.skip("`unshare -n` cannot create a network namespace here")
    if not shutil.which("npm"):
        pytest.skip("npm is not installed")
    folder = tmp_path_factory.mktemp("npm")
    install = ["npm", "install", "--ignore-scripts", "--no-audit", "--prefix", folder, *PACKAGES]
    done = subprocess.run(install, capture_output=True, text=True, timeout=600)
    if done.returncode:
        pytest.skip(f"npm cannot install the programs: {done.stderr[-300:]}")
    modules = folder / "node_modules"
    subprocess.run([*UNSHARE, "node", modules / PACKAGES[0] / "install.cjs"], check=True)
    yield modules / ".bin"
    shutil.rmtree(folder)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", ["claude", "codex", "gemini"])
def test_a_real_program_calls_a_tool_resumes_its_session_and_commits(name, installed, tmp_path):
    script = [sys.executable, "-m", "tests.programs.real_program", name, installed / name, tmp_path]
    done = subprocess.run(
        [*UNSHARE, *script], cwd=Path(__file__).parents[2], capture_output=True, text=True
    )
    assert done.returncode == 0, done.stderr[-6000:]
