"""The rules for a pod's access to its node's machine, on which the API server and the node agent must agree."""

from __future__ import annotations

from typing import Literal

from kcore.meta.objects import Obj, labels_of

MachinePrograms = Literal['allow', 'refuse']
SCHEMES = ('host:', 'py://', 'venv:')
HELLO = 'py://knode.images.hello:main'
"""The example's image. It is part of Kubeling, so a node can run it without the machine's files, as a stand-in."""
NETWORK = 'kubeling.dev/network'
"""Annotation by which a pod overrides the node's `--pod-network`."""
ENFORCE = 'pod-security.kubernetes.io/enforce'


def enforced_level(namespace: Obj) -> str:
    """The Pod Security level that a namespace enforces."""
    return labels_of(namespace).get(ENFORCE) or 'privileged'


def is_machine_program(image: str) -> bool:
    return image.startswith(SCHEMES)


def needs_machine(image: str) -> bool:
    """Whether the image is a program of the machine, which `--machine-programs refuse` refuses."""
    return is_machine_program(image) and image != HELLO
