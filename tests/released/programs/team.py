"""People, artifacts, tables, lessons, skills and detached runs."""

from support import compare
from support_agents import run, seen
from support_team import documents, finish, node, store, work

with node():
    store()
    documents()
    work()
    finish()
    run("work comment", "ENG-1", "Ship today?", "--ask", "ada")
    for command in ("todo", "budget ls", "workspace ls", "token ls", "work ls"):
        run(command)
    run("backup", "backup")
compare("team", seen)
