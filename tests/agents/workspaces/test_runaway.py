"""Commands that use up the disk or the memory. Each has its own small disk, or a fixed size."""

import asyncio
import json
import subprocess
import sys
import tempfile

import pytest

from crewlet import Node
from crewlet.agents.stops import runaway
from crewlet.company import parse_company
from tests.agents.programs.company import until
from tests.agents.workspaces.conftest import needs_bwrap, person
from tests.agents.workspaces.test_model_seat import Seat
from tests.chaos.disks import Disk

pytestmark = [pytest.mark.real, needs_bwrap]

MIB = 2**20
TOLD = "the command was ended because it filled the disk"
EDITS = "echo edited >> README; echo new > new.txt; echo local > settings.log"
UNLINKED = "exec 3> gone; rm gone; yes >&3; sleep 99"
FLOODS = {
    "an ignored file": "yes > test.log",
    "a new file": "yes > output",
    "an edited file": "yes >> README",
    "one allocation": "fallocate -l 150M test.log",
    "small ignored files": "mkdir build; yes | split -a5 -b100k - build/",
    "small new files": "yes | split -a5 -b100k",
    "empty files": "mkdir build; cd build; seq 99999 | xargs touch 2>/dev/null",
    "a deleted file": UNLINKED,
    "the package cache": "mkdir $PIP_CACHE_DIR; yes > $PIP_CACHE_DIR/wheel",
    "the home": "yes > ~/core",
    "the git folder": "yes > .git/objects/tmp_pack",
    "deaf to signals": "trap '' TERM; while :; do yes >> test.log; sleep 1; done",
}


@pytest.fixture
def disk(tmp_path, origin, monkeypatch):
    """The node's data folder, which has its temporary files too."""
    if not Disk.possible():
        pytest.skip("mounting a small disk needs root and a machine that allows it")
    person(origin, "printf '*.log\nbuild/\n' > .gitignore; git add .; git commit -m i; git push")
    (data := tmp_path / "data").mkdir()
    options = "size=200m,nr_inodes=10000,mode=700"
    subprocess.run(["mount", "-t", "tmpfs", "-o", options, "crewlet-test", data], check=True)
    (data / "tmp").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(data / "tmp"))
    yield data
    subprocess.run(["umount", "--lazy", data], check=True)


def results(home, *commands, **workspace):
    calls = [("run", {"command": one, "timeout_s": 15}) for one in commands]
    return Seat(home, *calls, network=[], read=[], **workspace).work()


@pytest.mark.parametrize("flood", FLOODS.values(), ids=FLOODS)
@pytest.mark.certifies(1121)
def test_a_command_that_fills_the_disk_is_ended_and_the_edits_stay(tmp_path, disk, flood):
    look = "head -qn2 README new.txt settings.log"
    ended, edits, used = results(tmp_path, f"{EDITS}; {flood}", look, "df -m --output=used .")
    assert TOLD in ended
    assert ended.endswith("[exit code 137]")
    assert edits == "hello\nedited\nnew\nlocal\n[exit code 0]"
    assert int(used.split()[1]) < 10


@pytest.mark.certifies(1121)
def test_large_files_beside_the_flood_stay(tmp_path, disk):
    earlier = "head -c 30M /dev/zero > earlier.log; sleep 0.1"
    flood = "head -c 17M /dev/zero > video; yes > output"
    *_, sizes = results(tmp_path, earlier, flood, "du -m earlier.log video output | cut -f1")
    assert sizes.split()[:3] == ["30", "17", "1"]


def test_a_link_leads_the_node_to_no_other_file(tmp_path, disk):
    (outside := tmp_path / "outside").mkdir()
    (outside / "notes").write_text("mine")
    results(tmp_path, f"mkdir build; ln -s {outside} build/link; yes | split -a5 -b100k - build/")
    assert (outside / "notes").read_text() == "mine"


def test_a_command_works_on_a_disk_that_others_have_filled(tmp_path, disk):
    (disk / "ballast").write_bytes(bytes(150 * MIB))
    assert results(tmp_path, "head -c 5M /dev/zero > test.log") == ["[exit code 0]"]


def answers_of(home, handlers, meanwhile):
    """Give each seat one task, on a broker that shares the disk."""
    roles = [{"name": name, "handler": handler} for name, handler in handlers.items()]
    workspace = {"repo": "origin.git", "read": ["."]}  # the tests' signals are files there
    text = json.dumps({"name": "A", "roles": roles, "workspace": workspace})
    answers = {}

    async def have_answered():
        meanwhile(answers)
        return len(answers) == len(handlers)

    async def main():
        node = Node(parse_company(text), folder=home, data=home / "data", web=False)
        node.on_answer(answers.__setitem__)
        async with node:
            for name in handlers:
                await node.send(name, "work")
            await until(have_answered, 50)

    asyncio.run(main())
    return answers


@pytest.mark.certifies(1121)
def test_another_seats_command_goes_on_and_a_handler_is_told_at_its_retry(tmp_path, disk):
    told = f'echo "$CREWLET_WORKSPACE_NOTES" | grep "{TOLD}"'
    wait = f"until test -e {tmp_path}/%s; do sleep 0.05; done"
    scripts = {
        "dev": f"{told} || {{ {wait % 'built'}; yes > test.log; }}",
        "ops": f"head -c 10M /dev/zero >> ops.log; {wait % 'dev'}; wc -c < ops.log",
    }

    def give_signals(answers):
        if any(disk.glob("workspaces/seats/ops/*/ops.log")):
            (tmp_path / "built").touch()
        if "dev" in answers:
            (tmp_path / "dev").touch()

    handlers = {name: {"command": ["sh", "-c", script]} for name, script in scripts.items()}
    answers = answers_of(tmp_path, handlers, give_signals)
    assert "deleted: 'test.log'" in answers["dev"]
    assert answers["ops"] == str(10 * MIB)


def test_a_command_is_not_blamed_for_what_others_write_meanwhile(tmp_path, disk):
    wait = f"until test -e {tmp_path}/filled; do sleep 0.05; done"
    script = f'head -c 6M /dev/zero > a.log; {wait}; echo "$CREWLET_WORKSPACE_NOTES"'

    def fill(answers):
        if any(disk.glob("workspaces/seats/dev/*/a.log")) and not (tmp_path / "filled").exists():
            (disk / "ballast").write_bytes(bytes(110 * MIB))
            (tmp_path / "filled").touch()

    answers = answers_of(tmp_path, {"dev": {"command": ["sh", "-c", script]}}, fill)
    assert TOLD not in answers["dev"]


@pytest.mark.certifies(1121)
@pytest.mark.parametrize("look_s", [runaway.LOOK_S, 1.0], ids=["at once", "when it is full"])
def test_a_program_is_told_at_its_retry(tmp_path, disk, monkeypatch, look_s):
    monkeypatch.setattr(runaway, "LOOK_S", look_s)
    result = json.dumps({"type": "result", "subtype": "success", "result": "I was told"})
    program = tmp_path / "claude"
    program.write_text(f"#!/bin/sh\ngrep -q '{TOLD}' && echo '{result}' && exit\n{UNLINKED}\n")
    program.chmod(0o700)
    monkeypatch.setenv("ANTHROPIC_API_KEY", "sk-ant-0123456789")
    handler = {"program": "claude", "executable": str(program)}
    assert answers_of(tmp_path, {"dev": handler}, bool)["dev"].startswith("I was told")


@pytest.mark.parametrize("folder", ["/tmp", "/dev/shm"])
@pytest.mark.certifies(365)
def test_files_in_memory_count_as_memory(tmp_path, origin, folder):
    fill = f"head -c 120M /dev/zero > {folder}/file"
    filled, size = results(tmp_path, fill, f"df -m --output=size {folder}", memory_mb=48)
    assert "raise `workspace.memory_mb`" in filled
    assert size.split()[1] == "96"


def test_a_checkout_on_a_disk_in_memory_does_not_count_as_memory(tmp_path, disk):
    write = "head -c 60M /dev/zero > test.log; exit 3"
    assert results(tmp_path, write, memory_mb=48) == ["[exit code 3]"]


def test_dev_takes_no_files_but_its_devices_work(tmp_path, origin):
    devices = f"{sys.executable} -Sc 'import os, multiprocessing as m; os.openpty(); m.Lock()'"
    refused, works = results(tmp_path, "echo > /dev/x", f"{devices} > /dev/null", memory_mb=48)
    assert "Read-only file system" in refused
    assert works == "[exit code 0]"


def test_the_kernel_would_end_a_command_before_the_node(tmp_path, origin):
    (score,) = results(tmp_path, "cat /proc/self/oom_score_adj", memory_mb=48)
    assert score == "1000\n[exit code 0]"
