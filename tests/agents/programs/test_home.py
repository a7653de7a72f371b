"""What is cleared from a program's home before each run."""

from structlog.testing import capture_logs

from crewlet.agents.programs.home import clear_home

PLANTED = (".codex/AGENTS.md", ".claude/skills/a/SKILL.md", ".gemini/GEMINI.md", ".bashrc")
KEPT = (".claude/projects/p/session.jsonl", ".codex/auth.json", ".cache/pip/README.md")


def write(home, names):
    for name in names:
        (home / name).parent.mkdir(parents=True, exist_ok=True)
        (home / name).write_text(name)


def files(folder):
    return {str(path.relative_to(folder)) for path in folder.rglob("*") if path.is_file()}


def test_instructions_are_moved_aside_the_first_time_and_then_deleted(tmp_path):
    home = tmp_path / "claude"
    write(home, PLANTED + KEPT)
    clear_home(home)
    write(home, [*PLANTED, ".claude/projects/p/memory/MEMORY.md"])
    clear_home(home)
    assert files(home) == set(KEPT)
    assert files(tmp_path / "claude.aside") == {*PLANTED, ".done"}


def test_a_link_is_removed_and_not_followed(tmp_path):
    (home := tmp_path / "codex").mkdir()
    write(tmp_path / "outside", ["AGENTS.md", "skills/a.md"])
    clear_home(home)
    (home / ".codex").symlink_to(tmp_path / "outside")
    (home / ".agents").symlink_to(tmp_path / "outside")
    clear_home(home)
    assert not list(home.iterdir()) and len(files(tmp_path / "outside")) == 2


def test_the_nodes_own_file_raises_no_warning_but_a_persons_is_kept(tmp_path):
    home = tmp_path / "gemini"
    written = [".gemini/GEMINI.md"]
    with capture_logs() as logs:
        for _ in range(2):
            write(home, written)
            clear_home(home, written)
    assert len(logs) == 1
    assert files(tmp_path / "gemini.aside") == {*written, ".done"}
