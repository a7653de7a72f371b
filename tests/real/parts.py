"""The outside parts of `make real`, and their installation.

    python -m tests.real.parts [NAME ...]

Each part has a folder of its own below `.real/`, or below the folder that CREWLET_REAL names.
A test gets a part with `need` or `program`, which skip the test if the part is missing.
"""

import fcntl
import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from crewlet.features.knowledge.vectors.local_model import FILES, REPOSITORY, REVISION, model_files

ROOT = Path(__file__).parents[2]
FOLDER = Path(os.environ.get("CREWLET_REAL") or ROOT / ".real").resolve()
INSTALL_S = 3600


def run(*command, cwd=None):
    """Run a step of an installation. npm finds the Node of the test bed, if there is one."""
    path = os.pathsep.join([str(FOLDER / "node/bin"), os.environ["PATH"]])
    subprocess.run(
        [str(word) for word in command],
        cwd=cwd,
        env={**os.environ, "PATH": path},
        check=True,
        capture_output=True,
        text=True,
        timeout=INSTALL_S,
    )


def conda(folder, packages):
    folder.rmdir()  # micromamba refuses a folder that it did not create
    run("micromamba", "create", "-y", "-q", "-p", folder, "-c", "conda-forge", *packages)


def npm(folder, packages):
    run("npm", "install", "--ignore-scripts", "--no-audit", "--prefix", folder, *packages)
    (folder / "bin").symlink_to("node_modules/.bin")


def claude_code(folder, packages):
    npm(folder, packages)
    # It only links the platform's executable, which npm has installed.
    run("node", folder / "node_modules/@anthropic-ai/claude-code/install.cjs")


def pnpm(folder, packages):
    npm(folder, packages)
    # It links the platform's executable, as Claude Code's script does.
    run("node", "install.js", cwd=folder / "node_modules/pnpm")


def pip(folder, packages):
    run(sys.executable, "-m", "venv", "--without-pip", folder)
    run(sys.executable, "-m", "pip", "--python", folder / "bin/python", "install", *packages)


def small_model(folder, packages):
    """The first of `packages` is the model's name at Hugging Face."""
    pip(folder, packages[1:])
    convert = Path(__file__).with_name("to_gguf.py")
    run(folder / "bin/python", convert, packages[0], "model.gguf", cwd=folder)
    shutil.rmtree(folder / "download")


def kernels(folder, packages):
    run(sys.executable, "-m", "pip", "download", "--no-deps", *packages, cwd=folder)
    run("sh", ROOT / "tests/real/eval/kernels.sh", cwd=folder)


def debian(folder, packages):
    run("unshare", "--mount", "sh", ROOT / "tests/real/debian.sh", *packages, cwd=folder)


def embedding_model(folder, packages):
    """The node's own download puts it into the Hugging Face cache."""
    for name, path in zip(FILES, model_files(""), strict=True):
        (folder / name).parent.mkdir(exist_ok=True)
        shutil.copyfile(path, folder / name)


@dataclass(frozen=True)
class Part:
    """`packages` are separated by spaces. A change to them installs the part again."""

    install: Callable[[Path, list[str]], None]
    packages: str


MCP = "@modelcontextprotocol"
CONVERTER = "gguf numpy huggingface_hub"
OLD_SERVER = "mcp-server-time==0.6.2 pydantic==2.12.5 pydantic-settings<2.11"

PARTS = {
    # First, because the npm parts need it.
    "node": Part(conda, "nodejs=26"),
    "gitea": Part(conda, "gitea=1.25.5"),
    "github-openapi": Part(npm, "@octokit/openapi@24.0.0"),
    "commitlint": Part(npm, "@commitlint/cli@21.3.0 @commitlint/config-conventional@21.3.0"),
    "express": Part(npm, "express@5.3.0"),
    "jira-markup": Part(npm, "@atlaskit/editor-wikimarkup-transformer@12.2.2"),
    "ntfy": Part(conda, "ntfy=2.21.0"),
    "gitea-mcp": Part(pip, "gitea-mcp==0.5.1"),
    "mcp-node": Part(
        npm,
        f"{MCP}/server-everything@2026.8.31 {MCP}/server-filesystem@2026.8.31 "
        f"{MCP}/server-memory@2026.8.31 @playwright/mcp@0.0.86",
    ),
    # GitPython 3.3 refuses a git before 2.52.
    "mcp-python": Part(
        pip, "mcp-server-git==2026.10.19 mcp-server-time==2026.10.19 GitPython==3.1.62"
    ),
    "fastmcp": Part(pip, "fastmcp==4.2.11"),
    "mcp-1.2": Part(pip, f"mcp==1.2.0 {OLD_SERVER}"),
    "mcp-1.9": Part(pip, f"mcp==1.9.0 {OLD_SERVER}"),
    "mcp-clients": Part(npm, f"{MCP}/conformance@0.1.16 {MCP}/inspector@2.12.0"),
    "claude": Part(claude_code, "@anthropic-ai/claude-code@2.1.358"),
    "codex": Part(npm, "@openai/codex@0.177.3"),
    "gemini": Part(npm, "@google/gemini-cli@0.72.0"),
    "skills-ref": Part(pip, "skills-ref==0.1.1"),
    "oidc-provider": Part(pip, "oidc-provider-mock==0.3.4 authlib<1.7"),
    "frameworks": Part(
        pip,
        "pydantic-ai-slim[openai]==2.86.0 langgraph==1.3.7 langchain==1.7.2 "
        "langchain-openai==1.8.11 openai-agents==0.32.0",
    ),
    "orms": Part(pip, "django==5.2.20 sqlalchemy==2.1.10 psycopg[binary]==3.3.11"),
    "postgresql": Part(conda, "postgresql=17"),
    "toolchains": Part(conda, "go=1.26 deno=2.8 uv=0.12 nodejs=26"),
    "pnpm": Part(pnpm, "pnpm@12.31.0"),
    "compose": Part(conda, "docker-compose"),
    "docker-py": Part(pip, "docker==7.1.0"),
    "llama.cpp": Part(conda, "llama.cpp=9222=cpu*"),
    "ollama": Part(conda, "ollama=0.24.0=cpu*"),
    "minilm": Part(embedding_model, f"{REPOSITORY} {REVISION}"),
    "smollm": Part(small_model, f"HuggingFaceTB/SmolLM2-135M-Instruct {CONVERTER}"),
}
# Only `make eval` installs these: the two models are a download of 11 GB.
EVAL_PARTS = {
    "kernels": Part(kernels, "llama-cpp-python==0.3.23"),
    "smollm3": Part(small_model, f"HuggingFaceTB/SmolLM3-3B {CONVERTER}"),
    "granite": Part(small_model, f"ibm-granite/granite-3.3-2b-instruct {CONVERTER}"),
}
# Only `python -m tests.real.machine` installs this, as root.
DEBIAN = Part(
    debian,
    "systemd-sysv udev dbus-user-session libpam-systemd kmod python3-venv git make bubblewrap "
    "podman crun uidmap catatonit",
)
ALL_PARTS = PARTS | EVAL_PARTS | {"debian": DEBIAN}


def is_installed(name):
    stamp = FOLDER / f"{name}.installed"
    return stamp.exists() and stamp.read_text() == ALL_PARTS[name].packages


def need(name):
    """Return the folder of a part."""
    if not is_installed(name):
        pytest.skip(f"the part {name} is missing: run `python -m tests.real.parts {name}`")
    return FOLDER / name


def program(name, executable=""):
    """Return the path of a part's executable, which by default has the part's name."""
    return need(name) / "bin" / (executable or name)


def install(name):
    """Install a part unless it is there. Return why that failed, or ''."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    # Not NAME.lock: a sandbox hides a folder that has a node.lock, as the data of a node.
    with (FOLDER / f"{name}.installing").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if is_installed(name):
            return ""
        print(f"installing {name} ...", file=sys.stderr, flush=True)
        part, stamp = ALL_PARTS[name], FOLDER / f"{name}.installed"
        stamp.unlink(missing_ok=True)
        shutil.rmtree(FOLDER / name, ignore_errors=True)
        (FOLDER / name).mkdir()
        try:
            part.install(FOLDER / name, part.packages.split())
        except FileNotFoundError as error:
            return f"{error.filename} is not installed"
        except subprocess.SubprocessError as error:
            return f"{error} {str(getattr(error, 'stderr', '') or '')[-400:].strip()}"
        stamp.write_text(part.packages)
        return ""


def install_all(names):
    """Return a line for each part that could not be installed."""
    return [f"could not get {name}: {why}" for name in names if (why := install(name))]


if __name__ == "__main__":
    if unknown := set(sys.argv[1:]) - ALL_PARTS.keys():
        sys.exit(f"no such part: {', '.join(sorted(unknown))}; there are: {', '.join(ALL_PARTS)}")
    sys.exit("\n".join(install_all(sys.argv[1:] or PARTS)) or None)
