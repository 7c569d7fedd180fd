"""Images that name a program of the node's machine. The API server and the node refuse the same ones."""

from __future__ import annotations

from typing import Literal

MachinePrograms = Literal['allow', 'refuse']
SCHEMES = ('host:', 'py://', 'venv:')
HELLO = 'py://knode.images.hello:main'
"""The example's image. It is part of Kubeling, so a node can run it without the machine's files, as a stand-in."""
NETWORK = 'kubeling.dev/network'
"""Annotation by which a pod overrides the node's `--pod-network`."""


def is_machine_program(image: str) -> bool:
    return image.startswith(SCHEMES)


def needs_machine(image: str) -> bool:
    """Whether `--machine-programs refuse` refuses it."""
    return is_machine_program(image) and image != HELLO
