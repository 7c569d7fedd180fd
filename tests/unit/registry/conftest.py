"""The fixtures of the tests in this folder."""

from tests.support.registry.node import served

__all__ = ['served']
