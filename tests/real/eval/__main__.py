"""Plays the tasks with each model, in crewlet and in the bare loop, and prints both.

It fails on a false success, and if crewlet is two tasks behind the bare loop with every model.
The models play side by side if there are cores for the `--threads` of each.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec

from crewlet.cli.common import table
from crewlet.cli.evaluation.command import COLUMNS
from crewlet.cli.evaluation.result import FALSE_SUCCESS, Result, summary, table_row
from crewlet.cli.evaluation.tasks import TASKS
from tests.real.eval import bare
from tests.real.eval.server import llama, proxy
from tests.real.parts import install_all

MODELS = ("smollm3", "granite")
COMPANY = """\
name: acme
mission: Build small software that works
models:
  main:
    openai: local
    base_url: {url}
    price: {{input: 0, output: 0}}
    stream: false
    request_timeout_s: 1500
    max_completion_tokens: {tokens}
handler: {{agent: {{models: [main], rounds: {rounds}}}}}
roles: [{{name: Dev, goal: Make each change with a test and push it}}]
"""


def say(text):
    """Write once, so that the lines of two models do not mix."""
    print(f"{text}\n", end="", flush=True)


def in_crewlet(model, tasks, folder, url):
    file = folder / "company.yaml"
    file.write_text(COMPANY.format(url=url, tokens=bare.ANSWER_TOKENS, rounds=bare.ROUNDS))
    command = [
        sys.executable,
        "-m",
        "crewlet",
        "eval",
        file,
        "--keep",
        folder / "crewlet",
        "-ojson",
    ]
    command += [f"--task={task.name}" for task in tasks]
    output = folder / "results.json"
    with (
        output.open("w") as out,
        subprocess.Popen(command, stdout=out, stderr=subprocess.PIPE, text=True) as playing,
    ):
        for line in playing.stderr:
            say(f"{model}: {line.rstrip()}")
    results = msgspec.json.decode(output.read_bytes() or b"[]", type=list[Result])
    if len(results) < len(tasks):
        sys.exit(f"crewlet played {len(results)} of {len(tasks)} tasks; see {folder}")
    return results


def compare(model, tasks, options):
    """Print the model's table. Return crewlet's verdicts, and how many the bare loop solved."""
    folder = Path(tempfile.mkdtemp(prefix=f"eval-{model}-")).resolve()
    say(f"{model}: the requests and the nodes' data go to {folder}")
    with (
        llama(model, options.threads, folder / "llama.log") as server,
        proxy(server, folder / "requests.jsonl", raw=options.raw) as url,
    ):
        results = in_crewlet(model, tasks, folder, url)
        say(f"{model}: the bare loop plays ...")
        solved = [one.name for one in tasks if bare.solves(one, folder / "bare" / one.name, url)]
    rows = [
        table_row(one) | {"bare": "solved" if one.task in solved else "failed"} for one in results
    ]
    shown = table.plain(rows, [*COLUMNS[:2], table.Column("bare"), *COLUMNS[2:]])
    totals = "\n".join([f"the bare loop solved {len(solved)}", *summary(results)])
    say(f"\n{model}:\n{shown}{totals}")
    return [one.result for one in results], len(solved)


def main():
    parser = argparse.ArgumentParser("python -m tests.real.eval", description=__doc__)
    parser.add_argument("--model", action="append", choices=MODELS)
    parser.add_argument("--task", action="append", choices=[task.name for task in TASKS])
    parser.add_argument("--threads", type=int, default=max(1, os.cpu_count() // 2))
    parser.add_argument("--raw", action="store_true", help="do not repair calls written as text")
    options = parser.parse_args()
    models = options.model or MODELS
    if missing := install_all(["llama.cpp", *models]):
        return "\n".join(missing)
    for problem in install_all(["kernels"]):
        print(f"the models will be slow: {problem}")
    tasks = [task for task in TASKS if not options.task or task.name in options.task]
    at_once = max(1, os.cpu_count() // options.threads)
    with ThreadPoolExecutor(at_once) as pool:
        compared = list(pool.map(lambda model: compare(model, tasks, options), models))
    if any(FALSE_SUCCESS in verdicts for verdicts, _ in compared):
        return "crewlet reported a false success"
    if all(verdicts.count("solved") < solved - 1 for verdicts, solved in compared):
        return "crewlet is more than one task behind the bare loop with every model"
    return None


if __name__ == "__main__":
    sys.exit(main())
