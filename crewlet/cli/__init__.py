"""The command line. `crewlet up` runs a node; most other commands send it requests.

The top-level modules start the program and the shell: `entry` begins, `loader` imports the one
command that was named, and `app` is the `crewlet` group. Each command lives in a folder:

- `setup/`, `running/`: set a company up and check it; start a node.
- `tasks/`, `seats/`: give a seat a task; look at a seat and control it.
- `work/`, `decisions/`: the tracker's items; what waits for a person.
- `knowledge/`, `people/`: pages, lessons, skills and artifacts; logins.
- `records/`, `fleet/`: what has happened and what it cost; nodes, revisions and backups.
- `simulation/`, `evaluation/`: `crewlet simulate` and `crewlet eval`.
- `common/`: options, output and the client of a node, for all of them.

This is the top layer, so it may import any package. Import heavy modules inside a command, because
imports take most of a short command's time.
"""
