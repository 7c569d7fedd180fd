"""The fixtures of the tests in this folder."""

from tests.support.kubeling.registry.fixtures import served

__all__ = ['served']
