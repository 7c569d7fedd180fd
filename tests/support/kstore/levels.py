"""A state machine at level 2."""

from kstore.command import Action
from tests.support.kstore.machine import Machine


def raised() -> Machine:
    machine = Machine()
    machine.do(Action.UPGRADE, [1])
    return machine
