"""The names under which tests of other folders import `tests.support.plane`."""

from tests.support.plane import Plane, run_virtually

__all__ = ['Plane', 'run_virtually']
