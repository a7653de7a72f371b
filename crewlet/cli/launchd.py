"""`crewlet` as launchd runs it: an invalid file or a refusal ends with exit 0.

launchd starts a job again after any other code, and a restart mends neither.
"""

from crewlet.cli.entry import main

if __name__ == "__main__":
    try:
        main()
    except SystemExit as ended:
        from crewlet.cli.common.exits import REFUSED, USAGE

        if ended.code not in (USAGE, REFUSED):
            raise
