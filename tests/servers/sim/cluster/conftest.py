"""The fixtures of the tests in this folder."""

from tests.support.sim.kstore.fixtures import quiet

__all__ = ['quiet']
