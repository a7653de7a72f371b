"""What root does on each machine: `python -m tests.real.server STORY FOLDER`."""

import json
import re
import sys
from pathlib import Path

import httpx2

from tests.end_to_end.harness import until
from tests.real.server.machine import CARRIED, LOG, UNIT, boot, sh, start, steps
from tests.real.vendor_server import VendorServer, call

COMPANY = """\
name: Acme
project: ENG
iam: true
first_admin: ada
budget: {day: 5 USD}
models:
  main: {anthropic: claude-sonnet-5-5, key: "${MODEL_KEY}", base_url: "${MODEL_URL}"}
handler: {agent: {models: [main]}}
roles:
  - {name: Ada, kind: human}
  - name: Dev
    workspace: {repo: /srv/app}
  - name: Reader
    workspace: {repo: /srv/app, read: [/srv]}
"""
REPOSITORY = """
git init -qb main /srv/app
git -C /srv/app -c user.name=A -c user.email=a@example.org commit -qm Start --allow-empty
chown -R crewlet: /srv/app
"""
PRYING = (
    "sed s/key-/read-/ /srv/crewlet/.env; echo '# pried' >> /srv/crewlet/company.yaml; "
    "touch /srv/crewlet/pried; ls /srv/crewlet/backups/*; echo ran-$((6 * 7))"
)
LOWER = {"set": {"budget.day": "1 USD"}}
HIRE = {"op": "hire", "set": {"name": "Ops"}}
WARNING = "A restart will undo this change"


def follow(guide, first):
    return sh("\n".join(steps(guide, first)))


def rows(command):
    return json.loads(sh(f"crewlet {command} -o json 2>/dev/null"))


def install(model):
    Path("/root/company.yaml").write_text(COMPANY)
    Path("/root/.env").write_text(f"MODEL_KEY=key-of-monday\nMODEL_URL={model.url}\n")
    follow("deploying.md", "useradd")
    sh(REPOSITORY)
    sh("echo 'dashboard: {port: 18400}' >> /etc/crewlet/node.yaml")


def as_admin():
    token = sh("crewlet token create page --role admin --person ada 2>/dev/null").strip()
    headers = {"Authorization": f"Bearer {token}"}
    return httpx2.Client(
        base_url="http://127.0.0.1:18400", headers=headers, timeout=60, trust_env=False
    )


def edit(page, *changes, **more):
    body = {"revision": rows("status")["revision"], "changes": changes, **more}
    answer = page.patch("/company", json=body)
    assert answer.is_success, answer.text
    return answer.json()["rows"][0]


def killed_and_started(node):
    node.kill()
    node.wait()
    return start()


def team_and_budget():
    return {one["handle"] for one in rows("seats")}, rows("budget ls")[0]["limit"]


def first(model):
    install(model)
    sh("echo 'retention: {backup_dir: /srv/crewlet/backups}' >> /etc/crewlet/node.yaml")
    node = start()
    assert "cannot commit" not in follow("deploying.md", "crewlet doctor")
    assert WARNING not in follow("identity.md", "crewlet invite")
    page = as_admin()
    assert edit(page, HIRE, LOWER)["saved"] == "file"
    sh("echo key-of-tuesday | crewlet secret set MODEL_KEY; crewlet work new Keep --assignee ada")

    killed_and_started(node)
    assert team_and_budget() == ({"ada", "dev", "reader", "kim", "ops"}, 1)
    assert "undone" not in LOG.read_text() + sh("crewlet report")
    assert page.post("/backup", json={}).is_success
    until(lambda: list(Path("/srv/crewlet/backups").glob("*/manifest.json")), 60)
    follow("backup.md", "crewlet backup /srv")
    sh(f"cp /root/monday.tar.gz {CARRIED}")

    for seat in ("dev", "reader"):
        model.script = [call("workspace_run", command=PRYING), "done"]
        sh(f"crewlet send {seat} Look --wait")
        assert "ran-42" in model.requests[-1]
        assert "read-of-" not in model.requests[-1]
        assert "manifest.json" not in model.requests[-1]
    assert "pried" not in sh("ls /srv/crewlet; cat /srv/crewlet/company.yaml")


def restored(model):
    sh("\n".join(line for line in steps("deploying.md", "useradd") if "company.yaml" not in line))
    sh(f"{REPOSITORY}cp {CARRIED}/monday.tar.gz /root")
    follow("backup.md", "tar -xzf /root")
    start()
    assert team_and_budget() == ({"ada", "dev", "reader", "kim", "ops"}, 1)
    assert [one["state"] for one in rows("iam ls")] == ["active", "disabled"]
    assert "Keep" in sh("crewlet work ls")
    assert "key-of-tuesday" in Path("/srv/crewlet/.env").read_text()
    sh(f"echo {model.url} | crewlet secret set MODEL_URL; crewlet doctor")


def read_only(model):
    install(model)
    sh(f"sed -i /^ReadWritePaths/d {UNIT}")
    node = start()
    page = as_admin()
    assert WARNING in str(edit(page, LOWER, dry_run=True)["warnings"])
    edit(page, LOWER)
    invited = sh("crewlet invite kim --name Kim")
    assert invited.startswith(WARNING) and invited.count(WARNING) == 1

    node = killed_and_started(node)
    assert team_and_budget() == ({"ada", "dev", "reader"}, 5)
    (advice,) = re.findall(r"`(crewlet revision show .*?)`", LOG.read_text())
    node = killed_and_started(node)
    assert advice in sh("crewlet report")
    assert WARNING in sh(f"{advice} --dry-run")
    assert WARNING in sh(advice)
    assert team_and_budget() == ({"ada", "dev", "reader", "kim"}, 1)

    sh("crewlet revision show > /root/active.yaml; cp /root/active.yaml /srv/crewlet/company.yaml")
    assert WARNING not in sh("crewlet apply")
    sh("echo 'mission: Go on' >> /srv/crewlet/company.yaml")
    killed_and_started(node)
    assert team_and_budget() == ({"ada", "dev", "reader", "kim"}, 1)
    assert "undone" not in LOG.read_text() + sh("crewlet report")


if __name__ == "__main__":
    boot(sys.argv[2])
    with VendorServer().serving() as vendor:
        {"first": first, "restored": restored, "read_only": read_only}[sys.argv[1]](vendor)
