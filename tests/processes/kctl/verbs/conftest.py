"""The fixtures of the tests in this folder."""

from tests.support.kctl.verbs.fixtures import kctl, server, space

__all__ = ['kctl', 'server', 'space']
