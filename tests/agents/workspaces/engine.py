"""A stand-in for `docker run` and `podman run`: it takes only documented options, and uses bwrap.

Like a container, the command gets the mounts, the "image" (the system and Python), and no variable.
"""

import os
import shutil
import sys
from pathlib import Path

engine, verb, *words = sys.argv[1:]
FLAGS = {"--rm", "--interactive", "--init", "--security-opt=no-new-privileges", "--cap-drop=ALL"}
FLAGS |= {"--userns=keep-id", "--security-opt=label=disable"} if engine == "podman" else set()
FLAGS |= {f"--user={os.getuid()}:{os.getgid()}"}

python = Path(sys.executable).resolve().parent
box = ["bwrap", "--dev", "/dev", "--proc", "/proc", "--tmpfs", "/tmp", "--unshare-pid"]
for folder in ("/usr", "/bin", "/lib", "/lib64", "/etc", sys.base_prefix):
    box += ["--ro-bind-try", folder, folder]
targets = set()
while words[0].startswith("-"):
    word = words.pop(0)
    name, _, value = word.partition("=")
    if name == "--volume":
        source, target, mode = value.split(":")
        assert source[0] == "/" and target[0] == "/" and target not in targets, word
        targets.add(target)
        box += [{"ro": "--ro-bind", "rw": "--bind"}[mode], source, target]
    elif name == "--workdir":
        assert value[0] == "/", word
        box += ["--chdir", value]
    elif word == "--network=none":
        box += ["--unshare-net"]
    elif word not in FLAGS:
        sys.exit(f"unknown flag: {word}")
if verb != "run" or words.pop(0) != "python:3.13":
    print("Unable to find image", file=sys.stderr)
    sys.exit(125)
os.execve(shutil.which("bwrap"), [*box, "--", *words], {"PATH": f"{python}:/usr/bin:/bin"})
