"""The fixtures of the tests in this folder."""

from tests.support.controllers import admin, controllers, plane, until
from tests.support.kcontrol.fixtures import ago, env, golden, now, settings

__all__ = ['admin', 'ago', 'controllers', 'env', 'golden', 'now', 'plane', 'settings', 'until']
