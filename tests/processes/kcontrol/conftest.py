"""The fixtures of the tests in this folder."""

from tests.support.controllers import until
from tests.support.kcontrol.fixtures import fake

__all__ = ['fake', 'until']
