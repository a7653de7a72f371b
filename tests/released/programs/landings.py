"""Checks, merges, attachments and the report, and the fields of waiting and merged work."""

from support import compare
from support_agents import api, note, run, seen
from support_merges import finish, node, request_of, work

with node():
    work()
    for key in ("ENG-1", "ENG-2"):
        run("work show", key)
        run("work diff", key)
    run("work diff", request_of("ENG-2"))
    run("run show", "dev", request_of("ENG-2"))
    run("events", "--type", "work_checked")
    for command in ("todo", "report", "workspace ls", "work ls", "spend"):
        run(command)
    for path in ("/report", "/todo"):
        note(f"GET {path}", api("GET", path)[1])
    finish()
    run("work show", "ENG-2")
    run("report")
compare("landings", seen)
