"""The fixtures of the tests in this folder."""

from tests.support.controllers import admin, agent, background, controllers, exists, plane, until
from tests.support.kcontrol.fixtures import ago, golden, now

__all__ = ['admin', 'agent', 'ago', 'background', 'controllers', 'exists', 'golden', 'now', 'plane', 'until']
