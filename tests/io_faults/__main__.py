"""Lists the faults of a story, or plays it with one of them and prints the nodes' log."""

import argparse

from tests.io_faults.calls import faults_of
from tests.io_faults.stories import STORIES
from tests.io_faults.world import play

parser = argparse.ArgumentParser("python -m tests.io_faults", description=__doc__)
parser.add_argument("story", choices=STORIES)
parser.add_argument("fault", nargs="?")
given = parser.parse_args()
faults = {str(one): one for one in faults_of(play(STORIES[given.story]).made)}
if given.fault is None:
    print(*faults, sep="\n")
elif given.fault in faults:
    play(STORIES[given.story], faults[given.fault], show=print)
else:
    parser.error("the story has no such fault; leave it out to list them")
