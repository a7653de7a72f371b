"""The results of commands that have not run, and a shell for the tests that need real git."""

import os
import subprocess

from crewlet.agents.processes.run import ProcessResult

INIT = "git init -qb main --template=; git config user.name Ada; git config user.email a@b.invalid"


def ended(code=0, said="", *, errors="", dropped=0):
    messages = tuple(errors.splitlines())
    return ProcessResult(
        code=code, stdout=said.encode(), dropped=dropped, tail=b"", stderr=errors, messages=messages
    )


def run_in(folder, script, *args):
    env = {"PATH": os.environ["PATH"], "HOME": os.devnull, "GIT_CONFIG_NOSYSTEM": "1"}
    argv = ["sh", "-c", f"exec 2>&1; {script}", "sh", *args]
    done = subprocess.run(argv, cwd=folder, env=env, capture_output=True, text=True, check=False)
    return ended(done.returncode, done.stdout)


def sh(folder, script):
    done = run_in(folder, f"set -e; {script}")
    assert done.code == 0, done.stdout
    return done.stdout.decode().strip()
