"""The trials inside the emulated machine, and their scripted model. Root runs this at each boot.

It polls with git, because each `crewlet` command takes seconds there.
"""

import json
import re
import subprocess
import sys
import threading
import time
import traceback
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

CUT = "cut the power now"
PASSED = "all trials have passed"
WITHIN_S = 420
PORT = 8399
HERE = Path(__file__).parent
TOLD = "The machine went down"

# An item's title names its command, which writes the file of that name.
COMMANDS = {
    "job-memory": "python3 -c 'kept = [b\"x\" * 2**26 for _ in range(64)]'; echo $?",
    "job-power": "echo whole",
    "job-example": "test ! -e /var/lib/crewlet/node.lock && echo confined",
    "job-podman": "test -e /run/.containerenv && echo $(id -u) $(ls /sys/class/net)",
}
NEW_COMPANY = f"""
git init -qb main app
printf '.PHONY: test\\ntest:\\n\\tgrep hello hello.txt\\n' > app/Makefile
echo hello > app/hello.txt
git -C app add .
git -C app -c user.name=Test -c user.email=test@example.org commit -qm Start
crewlet init -y --repo app --provider openai --model m --base-url http://127.0.0.1:{PORT}/v1
sed -i 's/merge: ask/merge: auto/' company.yaml
"""
# The steps of the guide to a server.
INSTALL_EXAMPLE = f"""
install -d /etc/crewlet
install -d -m 0700 /srv/crewlet
sed 's,repo: ./app,repo: /srv/acme/app,' company.yaml > /srv/crewlet/company.yaml
echo 'api: {{port: 8400}}' > /etc/crewlet/node.yaml
install -m 0600 .env /srv/crewlet
chown -R crewlet: /srv/crewlet
install -m 0644 {HERE}/crewlet.service /etc/systemd/system/
mkdir /etc/systemd/system/crewlet.service.d
printf '[Service]\\nReadWritePaths=/srv/acme/app\\n' > /etc/systemd/system/crewlet.service.d/a.conf
systemctl daemon-reload
systemctl enable --now crewlet
"""


def next_call(messages):
    """The agent starts over when it is told of the power cut."""
    texts = [str(one.get("content")) for one in messages]
    if not (items := re.findall(r"(ENG-\d+)[^\n]*?(job-[a-z]+)", "\n".join(texts))):
        return None
    key, job = max(items)
    start = min((at for at, text in enumerate(texts) if TOLD in text), default=0)
    done = sum(one["role"] == "tool" for one in messages[start:])
    print(f"the model reads: {texts[-1][-300:]!r}")
    if (job, done, start) == ("job-power", 1, 0):
        print(CUT)
        threading.Event().wait()
    calls = [
        ("workspace_run", {"command": f"({COMMANDS[job]}) > {job}", "timeout_s": 300}),
        ("workspace_push", {"message": f"Add {job}"}),
        ("work_update", {"key": key, "state": "done"}),
    ]
    if "no longer counts" in texts[-1]:
        return calls[-1]
    return calls[done] if done < len(calls) else None


class Model(BaseHTTPRequestHandler):
    def do_GET(self):
        self._send({"data": [{"id": "m"}]})

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["content-length"])))
        message = {"role": "assistant", "content": "Done."}
        is_coding = "workspace_push" in str(request.get("tools"))
        if call := is_coding and next_call(request["messages"]):
            function = {"name": call[0], "arguments": json.dumps(call[1])}
            made = {"id": f"c{len(request['messages'])}", "type": "function", "function": function}
            message = {"role": "assistant", "tool_calls": [made]}
        reason = "tool_calls" if call else "stop"
        self._send({"choices": [{"message": message, "finish_reason": reason}]})

    def _send(self, content):
        self.send_response_only(200)
        self.send_header("content-type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(content).encode())


class Shell:
    """Runs scripts as one user in one folder."""

    def __init__(self, user, folder, **variables):
        self.folder = Path(folder)
        self._user = user
        home = str(Path(f"~{user}").expanduser())
        path = "/usr/local/bin:/usr/bin:/usr/sbin"
        self._env = {"PATH": path, "HOME": home, "USER": user, "LANG": "C.UTF-8", **variables}
        if not self.folder.exists():
            subprocess.run(["install", "-d", "-o", user, "-g", user, folder], check=True)

    def __call__(self, script):
        print(f"{self._user}$ {script.strip()}")
        done = self._run(script)
        print(done.stdout + done.stderr, end="")
        done.check_returncode()
        return done.stdout.strip()

    def wait_for(self, script):
        deadline = time.monotonic() + WITHIN_S
        while self._run(script).returncode:
            assert time.monotonic() < deadline, f"not within {WITHIN_S} s: {script}"
            time.sleep(5)

    def merged(self, job):
        """Wait for the job's file, and return its text."""
        self.wait_for(f"git -C app cat-file -e main:{job}")
        return self(f"git -C app show main:{job}")

    def _run(self, script):
        return subprocess.run(
            ["sh", "-ec", script],
            cwd=self.folder,
            env=self._env,
            user=self._user,
            group=self._user,
            capture_output=True,
            text=True,
            timeout=WITHIN_S,
        )


def ordinary_user(folder):
    return Shell("ada", f"/home/ada/{folder}", XDG_RUNTIME_DIR="/run/user/1000")


def install_service(sh):
    """On a busy host, the emulated node is slower than the command and the watchdog expect."""
    sh("echo 'lease: {ttl_s: 60}' > node.yaml")
    said = sh("crewlet service install --node node.yaml 2>&1 || true")
    assert "installed /" in said or "the service stays" in said
    sh.wait_for("crewlet work ls")


def service():
    """The user's service outlives a command that the kernel kills, and then a power cut."""
    sh = ordinary_user("acme")
    if not (sh.folder / "company.yaml").exists():
        sh(NEW_COMPANY)
        # More than the machine has, so that the kernel ends the command, and not the sandbox.
        sh(r"sed -i 's/^  merge:/  memory_mb: 8192\n&/' company.yaml; grep memory_mb company.yaml")
        install_service(sh)
        sh("crewlet work new job-memory --assignee dev")
        assert sh.merged("job-memory") == "137"
        Shell("root", "/")("dmesg | grep 'Out of memory: Killed'")
        assert sh("systemctl --user show 'crewlet-*' --property NRestarts") == "NRestarts=0"
        sh("crewlet work new job-power --assignee dev")
        time.sleep(WITHIN_S)
        raise AssertionError("the power was not cut")
    assert sh.merged("job-power") == "whole"
    sh.wait_for("crewlet report | grep 'job-power: merged'")
    assert "job-memory: merged" in sh("crewlet report")
    sh("git -C app fsck --strict")
    assert sh("git -C app status --porcelain; cat app/job-*") == "137\nwhole"
    sh("crewlet service uninstall")


def example():
    """The hardened unit for a server merges an item in the sandbox."""
    Shell("root", "/")("useradd --system --user-group --home-dir /var/lib/crewlet crewlet")
    Shell("crewlet", "/srv/acme")(NEW_COMPANY)
    root = Shell("root", "/srv/acme")
    root(INSTALL_EXAMPLE)
    sh = Shell("crewlet", "/srv/acme", CREWLET_DATA="/var/lib/crewlet")
    sh.wait_for("sleep 20; crewlet work ls")
    sh("crewlet work new job-example --assignee dev")
    assert sh.merged("job-example") == "confined"
    assert root("systemctl stop crewlet; systemctl show crewlet -p Result") == "Result=success"


def podman():
    """The reference's `wrapper` merges an item. Its image is made from this machine's files."""
    sh = ordinary_user("boxed")
    # Without this file, Debian's Podman copies the whole image for each command.
    storage = """printf '[storage]\\ndriver = "overlay"\\n' > ~/.config/containers/storage.conf"""
    sh(f"mkdir -p ~/.config/containers; {storage}")
    sh(f"podman import --quiet {HERE}/image.tar docker.io/library/python:3.13")
    sh("podman run --rm --network=none --userns=keep-id python:3.13 /bin/true")
    sh(NEW_COMPANY)
    wrapper = re.search(r"wrapper: \[podman[^]]*]", (HERE / "sandbox.md").read_text())[0]
    company = sh.folder / "company.yaml"
    line = " ".join(wrapper.split())
    company.write_text(company.read_text().replace("  merge:", f"  {line}\n  merge:"))
    install_service(sh)
    sh("crewlet work new job-podman --assignee dev")
    assert sh.merged("job-podman") == "1000 lo"
    sh("crewlet service uninstall")
    assert sh("podman ps --all --quiet") == ""


TRIALS = {trial.__name__: trial for trial in (service, example, podman)}


def passes(name):
    try:
        TRIALS[name]()
    except AssertionError, subprocess.SubprocessError:
        traceback.print_exc()
        print(f"{name}: failed")
        Shell("root", "/")("journalctl -o cat -n 60; systemctl stop crewlet || true")
        ordinary_user("")("systemctl --user stop 'crewlet-*'")
        return False
    print(f"{name}: passed")
    return True


if __name__ == "__main__":
    model = ThreadingHTTPServer(("127.0.0.1", PORT), Model)
    threading.Thread(target=model.serve_forever, daemon=True).start()
    results = [passes(name) for name in TRIALS if name in sys.argv]
    if all(results):
        print(PASSED)
