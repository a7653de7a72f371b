"""The parts of the gate, in the order in which they run."""

from dataclasses import dataclass

from tests.explorers.__main__ import NAMES as EXPLORERS
from tests.released.checkout import LAST_RELEASE, WITH_ALL_NAMES


@dataclass(frozen=True)
class Part:
    """The commands are shell lines, in which `python` is that of the gate.

    They get `$SEED`, which follows from the commit, and `$RESULTS`, the folder of this commit.
    If one of `needs` fails, the part cannot run on this machine.
    """

    name: str
    minutes: int
    """The usual time on two cores, in a lane beside the other one."""
    commands: tuple[str, ...]
    needs: tuple[str, ...] = ()
    lane: int | None = None
    """Lanes 1 and 2 run side by side, because many tests wait more than they compute. A part
    without a lane comes after both, and has the machine to itself."""


def pytest(name: str, selection: str) -> str:
    options = f'--dist worksteal -rfEs --certified="$RESULTS/{name}.certified"'
    return f"python -m pytest {options} {selection}"


def simulate(profile: str, first: str, count: int) -> str:
    seeds = f"{first}..$(({first} + {count - 1}))"
    return f"python -m crewlet simulate --profile {profile} --seeds {seeds} --jobs 2"


SANDBOX = "bwrap --unshare-all --ro-bind / / true"
BROWSER = "chromium --version"
NAMESPACES = "ip netns add crewlet-gate && ip netns delete crewlet-gate"
HISTORY = f"git cat-file -e {LAST_RELEASE}"
FUZZING = (
    "tests/web/api/test_real_node.py::test_schemathesis_finds_no_answer_that_breaks_the_document"
)
ON_DEFAULT_PORT = "tests/real/test_deployment.py"
"""It runs alone, because any other node takes that port if it is free."""
LONG = "-m 'long and not campaign' --timeout=1200"
FAULTS = (
    "--kills 200 --stops 100 --partitions 50 --broker-kills 20 --broker-stops 10 "
    "--broker-cuts 20 --moves 40 --rolls 20 --applies 10 --full-disks 5"
)
FROM_LAST = f"--seed $SEED --release {LAST_RELEASE}"
FROM_FORMAT_3 = f"--seed $SEED --release {WITH_ALL_NAMES}"

PARTS = (
    Part(
        "test",
        minutes=13,
        lane=1,
        commands=('make --silent test PYTEST_OPTIONS=--certified="$RESULTS/test.certified"',),
        needs=("npm --version",),
    ),
    Part(
        "real",
        minutes=78,
        lane=1,
        commands=(pytest("real", "-n 4 -m 'not (quick or long)'"),),
        needs=(SANDBOX, BROWSER, HISTORY, "git lfs version"),
    ),
    Part(
        "long",
        minutes=133,
        lane=1,
        commands=(
            pytest("long", f"-n 4 {LONG} --ignore tests/web/dashboard --deselect {FUZZING}"),
        ),
        needs=(SANDBOX, HISTORY),
    ),
    Part(
        "browser",
        minutes=23,
        lane=1,
        commands=(pytest("browser", f"-n 2 {LONG} tests/web/dashboard"),),
        needs=(BROWSER, "npm --version"),
    ),
    Part(
        "outside",
        minutes=177,
        lane=2,
        # Each file stays with one worker, because some have fixed ports.
        commands=(
            f"python -m tests.real -rfEs {ON_DEFAULT_PORT}",
            f"python -m tests.real -n 2 --dist loadfile -rfEs --deselect {ON_DEFAULT_PORT} "
            '--certified="$RESULTS/outside.certified"',
        ),
        needs=(SANDBOX, "tinyproxy -v", "python -m tests.real.parts"),
    ),
    Part(
        "fuzzing",
        minutes=14,
        lane=2,
        commands=(pytest("fuzzing", f"-n 0 {FUZZING}"),),
        needs=("python -m pip install --quiet -c constraints.txt schemathesis",),
    ),
    Part("thespian", minutes=3, lane=1, commands=("python -m tests.actors.thespian.run",)),
    Part(
        "night",
        minutes=14,
        lane=1,
        commands=(
            "python -m tests.night",
            "python -m tests.night.forge",
            "python -m tests.night.goal",
            "python -m tests.night.automerge",
            "python -m tests.night.chain",
        ),
        needs=(SANDBOX, "python -m tests.real.parts node claude gitea"),
    ),
    Part(
        "mutants",
        minutes=58,
        lane=2,
        commands=('python -m tests.mutants --jobs 3 --results "$RESULTS"',),
        needs=(SANDBOX,),
    ),
    Part(
        "simulations",
        minutes=20,
        lane=2,
        # Fixed seeds for the state logs, because that campaign fails if it misses a rare event.
        commands=(
            simulate("statelog", "1", 2000),
            simulate("moves", "$SEED", 100),
            simulate("concurrent", "$SEED", 40),
        ),
    ),
    Part(
        "explorers",
        minutes=42,
        lane=2,
        commands=tuple(
            f"python -m tests.explorers {name} --minutes 20 --seed $SEED" for name in EXPLORERS
        ),
    ),
    Part("soak", minutes=2, lane=2, commands=("python -m tests.chaos.agent_soak --turns 1500",)),
    Part("weeks", minutes=8, lane=2, commands=("python -m tests.weeks --seed $SEED",)),
    Part(
        "chaos",
        minutes=5,
        commands=(
            f"python -m tests.chaos --minutes 4 --servers 3 --messages 100000 {FAULTS} {FROM_LAST}",
        ),
        needs=(NAMESPACES, HISTORY),
    ),
    Part(
        "chaos-logs",
        minutes=8,
        commands=(
            f"python -m tests.chaos.state_logs --minutes 3 {FROM_FORMAT_3}",
            "python -m tests.chaos.state_logs.identity --minutes 1 --seed $SEED",
            "python -m tests.chaos.state_logs.artifacts --minutes 1 --seed $SEED",
        ),
        needs=(NAMESPACES, HISTORY),
    ),
    Part(
        "contract",
        minutes=1,
        commands=('python -m tests.certified.report "$RESULTS"/*.certified*',),
        needs=tuple(
            f'ls "$RESULTS"/{name}.certified*'
            for name in ("test", "real", "long", "browser", "outside")
        ),
    ),
)
