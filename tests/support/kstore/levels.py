"""A state machine at level 2."""

from __future__ import annotations

from kstore.command import Action
from tests.support.kstore.machine import Machine


def raised() -> Machine:
    machine = Machine()
    machine.do(Action.UPGRADE, [1])
    return machine
