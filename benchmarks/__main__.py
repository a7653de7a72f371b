"""`python -m benchmarks NAME [--json] [--quick]`: run one benchmark and print its rows."""

import argparse
import importlib
import json
import sys
from collections.abc import Mapping, Sequence
from typing import Final

from benchmarks import page
from benchmarks.report import Report
from crewlet import logs

QUESTIONS: Final[Mapping[str, str]] = {
    "actors": "messages, asks and new actors a second, and memory, beside other actor systems",
    "machine": "steps a second of the pure machines and of the envelope, alone",
    "pull": "emptying a full mailbox, beside other clients and other task queues",
    "publish": "a durable publish to its acknowledgement, beside bare nats-py",
    "turns": "from a webhook to a settled turn: rate and latency, beside DBOS and Temporal",
    "slow_disk": "the same with 2 ms added to each sync, beside DBOS",
    "lasting": "ten minutes of `request` at saturation: the rate, and what stays stored",
    "request": "`node.request` beside DBOS in its own process, and beside `send`",
    "steps": "durable steps a second, beside those of DBOS on PostgreSQL",
    "waits": "from a signal to its answer, and fan-outs, beside DBOS on PostgreSQL",
    "suspended": "a node while 1,000 tasks of one seat wait for their runs",
    "history": "a page of `history` among 1,000 and among 100,000 turns",
    "erasure": "an erasure among 1,000 and 100,000 turns, and calls beside 50 (20 minutes)",
    "growth": "each reading call of a node among 1,000 and among 100,000 turns",
    "waiting": "CPU time of a node and the time of its commands, while 2,000 callers wait",
    "streams": "the delay and CPU time of a streamed chunk, beside the streams of DBOS",
    "task_control": "`request` beside the last release; `status`; many delayed tasks",
    "task_calls": "each call about tasks, by each way in, at 200 and at 2,000 tasks",
    "agents": "a model round, a tool call and a log, beside pydantic-ai and openai-agents",
    "busy_seat": "twelve items and a chat on an agent with five turns at once, beside the ideal",
    "cache": "the share of a request that a provider's prompt cache can serve",
    "task": "downloads and waiting of a coding task with pip, uv and npm, beside a shell",
    "task_nights": "CPU time of an item in a node's second night and in its tenth",
    "lineage": "time and requests of a merge, with a long chat and with a goal of many parts",
    "runs": "what the gateway of a sandbox adds to a request, and its memory during a push",
    "record": "the event store: its write rate, its cost in a publish and a turn, and a page",
    "statelog": "reads and writes of the tracker's log, beside etcd and Redis",
    "catch_up": "an empty copy of the tracker follows a million records (three minutes)",
    "completion": "the fenced write that records a finished turn",
    "idle": "CPU and memory of idle seats",
    "aged": "memory and recovery of a server after 30 days of agent turns",
    "boot": "start and stop of a node with a thousand seats",
    "trips": "the requests of a start, and the round trips that they take in a row",
    "handoff": "how long a seat is without a node when its node leaves",
    "fleet": "100 to 10,000 seats on a cluster of three servers (ten minutes)",
    "simulate": "hand-offs a minute, and virtual seconds a second, of a simulated fleet",
    "identity": "time and memory of the identity log at 1,000 and at 10,000 people",
    "learning": "a turn's first message; with --model, what reflection gains on a real model",
    "dashboard": "from a click to the drawn page, with 3,000 items and 200 agents",
    "search": "how well the search of pages ranks, on SciFact (needs SCIFACT_DIR)",
    "derived": "time and memory of search by meaning and of usage, at two sizes",
    "command": "CPU time of `crewlet work ls`, beside a Python that does nothing",
}
"""The benchmarks, and what each answers."""

NAMES: Final = tuple(QUESTIONS)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    parser.add_argument("name", choices=NAMES, nargs="?", help="the benchmark to run (see --list)")
    parser.add_argument("--json", action="store_true", help="print one object")
    parser.add_argument("--quick", action="store_true", help="fewer rounds, smaller sizes")
    parser.add_argument("--save", action="store_true", help="keep the result, for the docs")
    parser.add_argument("--list", action="store_true", help="list the benchmarks")
    parser.add_argument("--model", default="", help="for `learning`: the name of a model")
    parser.add_argument("--base-url", default="", help="for `learning`: an OpenAI-compatible URL")
    args = parser.parse_args(argv)
    if args.list:
        print("\n".join(f"{name:<14}{question}" for name, question in QUESTIONS.items()))
        return 0
    if args.name is None:
        parser.error("name a benchmark: " + ", ".join(NAMES))
    if args.save and args.quick:
        parser.error("the figures of a --quick run mean nothing, so they cannot be saved")
    options = {"model": args.model, "base_url": args.base_url} if args.model else {}
    if options and args.name != "learning":
        parser.error("only the benchmark `learning` takes --model")
    logs.configure()  # logs go to standard error; standard output is the report
    module = importlib.import_module(f"benchmarks.{args.name}")
    report: Report = module.run(quick=args.quick, **options)
    if args.save:
        page.save(report.as_object())
    if args.json:
        print(json.dumps(report.as_object()))
    else:
        about = report.as_object()
        print(f"{report.name} at {about['commit']}, on {about['machine']}")
        print(report.as_table())
    return 0


if __name__ == "__main__":
    sys.exit(main())
