"""Asks for one key press or a text in a terminal, for `crewlet review`."""

import os
import select
import sys
import termios
import tty
from collections.abc import Mapping
from typing import Final

import click

QUIET_S: Final = 0.1
"""How long no key may arrive before a question is shown. A held key repeats faster than this."""

QUIT: Final = "q"
_END_OF_INPUT: Final = ("", "\x03", "\x04")  # a closed terminal, Ctrl-C, Ctrl-D


def choose(question: str, choices: Mapping[str, str], default: str = "") -> str:
    """Show `choices`, each a key and its label, and return the key that the person presses.

    Enter gives the `default`, if there is one. Ctrl-C and Ctrl-D raise EOFError.

    What was typed before the question appeared is dropped. Otherwise a second press would say yes
    to something that was not on the screen."""
    fd = sys.stdin.fileno()
    before = termios.tcgetattr(fd)
    keys = "  ".join(f"{click.style(key, bold=True)} {what}" for key, what in choices.items())
    try:
        tty.setraw(fd)  # Ctrl-C is then a key, and cannot end the process with the echo off
        while select.select([fd], [], [], QUIET_S)[0] and os.read(fd, 1024):
            pass
        click.echo(f"{question}{keys} > ", nl=False)
        # A pasted text arrives in one piece, and so matches no choice.
        key = ""
        while key not in choices:
            if (key := os.read(fd, 1024).decode(errors="replace").lower()) in _END_OF_INPUT:
                raise EOFError
            key = default if key == "\r" else key
    finally:
        termios.tcsetattr(fd, termios.TCSADRAIN, before)
    click.echo(choices[key])
    return key


def text(question: str, start: str = "") -> str:
    """Ask for a text, with `start` already typed in.

    Unlike `input`, this takes a pasted text of several lines, and of over 4,095 bytes.
    """
    from prompt_toolkit import prompt

    return prompt(f"{question} ", default=start).strip()
