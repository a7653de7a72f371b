"""The deployment files, as far as they can be tried without systemd, Docker or a cluster."""

# ruff: noqa: F811 - fixtures of another folder
import json
import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import httpx2
import pytest
import yaml

from tests.agents.workspaces.conftest import origin, sh  # noqa: F401
from tests.end_to_end.harness import Running, until
from tests.real.confined import settings_of
from tests.real.parts import ROOT, program
from tests.real.vendor_server import VendorServer, call, handler_for, shell

EXAMPLES = ROOT / "examples"
UNIT = EXAMPLES / "crewlet.service"
CONFINED = [sys.executable, Path(__file__).with_name("confined.py"), UNIT]


def output(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout


def installed(name):
    return shutil.which(name) or pytest.skip(f"{name} is not installed")


def test_systemd_accepts_the_unit(tmp_path):
    unit = tmp_path / UNIT.name
    unit.write_text(UNIT.read_text().replace("/opt/crewlet/bin/crewlet", sys.executable))
    verify = [installed("systemd-analyze"), "verify", unit]
    done = subprocess.run(verify, capture_output=True, text=True)
    assert done.returncode == 0 and UNIT.name not in done.stderr, done.stderr


@pytest.mark.parametrize("worker", ["agent", "closed", "claude", "codex", "gemini"])
def test_under_the_units_restrictions_a_seat_works_in_its_sandbox(worker, origin, tmp_path):
    """The node file is the image's, so this also opens the dashboard as a container would."""
    installed("systemd-analyze")
    line = f"touch {tmp_path}/escaped; node -p '`${{6 * 7}}-${{process.env.CREWLET_SANDBOX}}`'"
    with VendorServer().serving() as model:
        main = {"anthropic": "claude-sonnet-5-5", "key": "${DEV_KEY}", "base_url": model.url}
        dev = {"name": "Dev", "workspace": {"repo": str(origin), "sandbox": "required"}}
        if worker == "closed":  # as `init` writes it
            dev["workspace"]["network"] = ["registries"]
        if worker in ("agent", "closed"):
            dev["handler"] = {"agent": {"models": ["main"]}}
            model.script = [call("workspace_run", command=line), "done"]
        else:
            dev["handler"] = handler_for(worker, model.url)
            model.script = [shell(worker, line), "done"]
        company = {"name": "Acme", "models": {"main": main}, "roles": [dev]}
        (tmp_path / "company.yaml").write_text(json.dumps(company))
        shutil.copy(EXAMPLES / "docker/node.yaml", tmp_path)
        files = SimpleNamespace(data=tmp_path / "data", log=tmp_path / "node.log")
        start = settings_of(UNIT)["ExecStart"].replace("/etc/crewlet", str(tmp_path))
        start = start.replace("/srv/crewlet", str(tmp_path))
        words = shlex.split(start.replace("/var/lib/crewlet", str(files.data)))[1:]
        crewlet, env = [sys.executable, "-m", "crewlet"], os.environ | {"DEV_KEY": "key-of-dev"}
        with files.log.open("w") as log:
            process = subprocess.Popen([*CONFINED, *crewlet, *words], env=env, stderr=log)
        node = Running(files, process)
        try:
            node.wait_until_up()
            node.send("dev", "work")
            (turn,) = until(lambda: node.events("agent_turn_completed"), 180)
            link = output(*crewlet, "dashboard", "--data", files.data)
            page = httpx2.get("http://127.0.0.1:18400/")
        finally:
            node.end()
    assert "42-1" in model.requests[-1], turn
    assert not (tmp_path / "escaped").exists()
    assert "http://127.0.0.1:18400/" in link and "<html" in page.text
    assert process.returncode == 0


def test_the_build_context_has_the_whole_package_and_no_secret(tmp_path):
    tracked = set(output("git", "ls-files", cwd=ROOT).splitlines())
    secrets = {".env", "github-secret.txt", "examples/.crewlet/mail", "examples/fleet/.fleet/mail"}
    secrets |= {"examples/fleet/hosts/cluster.secret", "crewlet/demo/.crewlet/mail", "crewlet/.env"}
    for name in tracked | secrets:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    ignored = (EXAMPLES / "docker/Dockerfile.dockerignore").read_text().splitlines()
    listing = (
        "import sys; from docker.utils.build import exclude_paths; "
        "print(*exclude_paths(sys.argv[1], sys.argv[2:]), sep='\\n')"
    )
    patterns = [line for line in ignored if not line.startswith("#")]
    python = program("docker-py", "python")
    context = set(output(python, "-c", listing, tmp_path, *patterns).splitlines())
    assert not context & secrets
    assert context >= {name for name in tracked if name.startswith(("crewlet/", "actors/"))}
    lines = (EXAMPLES / "docker/Dockerfile").read_text().splitlines()
    copies = [line.split()[1:-1] for line in lines if line.startswith("COPY") and "--" not in line]
    assert {name for copy in copies for name in copy} == {name.split("/")[0] for name in context}


def test_compose_gives_the_container_the_companys_secrets_and_the_dashboard(tmp_path):
    shutil.copytree(EXAMPLES / "fleet/hosts", tmp_path, dirs_exist_ok=True)
    names = ("NODE_ID", "HOST", "HOST_1", "HOST_2", "HOST_3")
    (tmp_path / ".env").write_text("".join(f"{name}=10.0.0.1\n" for name in names) + "KEY=k\n")
    files = ("-f", "docker-compose.yml", "-f", "sandbox.yml")
    config = output(program("compose", "docker-compose"), *files, "config", cwd=tmp_path)
    service = yaml.safe_load(config)["services"]["crewlet"]
    assert service["environment"]["KEY"] == "k"
    assert ("127.0.0.1", 18400) in [(one["host_ip"], one["target"]) for one in service["ports"]]
    assert "systempaths=unconfined" in service["security_opt"]


def test_the_sandbox_patch_fits_the_stateful_set(tmp_path):
    *_, pods = yaml.safe_load_all((EXAMPLES / "kubernetes.yaml").read_text())
    (tmp_path / "pods.json").write_text(json.dumps(pods))
    patch = ("--patch-file", EXAMPLES / "kubernetes-sandbox.yaml", "-o", "json")
    patched = output(installed("kubectl"), "patch", "--local", "-f", tmp_path / "pods.json", *patch)
    (container,) = json.loads(patched)["spec"]["template"]["spec"]["containers"]
    assert container["securityContext"]["procMount"] == "Unmasked"
    assert container["securityContext"]["capabilities"] == {"drop": ["ALL"]}
