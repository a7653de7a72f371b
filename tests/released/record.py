"""Write the files in `recorded/` from the code of the release: `python -m tests.released.record`.

Run this after adding a check to a program. It never runs today's code.
"""

import tempfile
from pathlib import Path

from tests.released.checkout import LAST_RELEASE, checkout, environment
from tests.released.runner import HERE, run_program


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        env = environment(checkout(Path(folder), LAST_RELEASE))
        for path in sorted(HERE.glob("recorded/*.json")):
            print(f"recording {path.stem}")
            run_program(path.stem, env, "--record")


if __name__ == "__main__":
    main()
