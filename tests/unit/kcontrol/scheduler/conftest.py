"""The fixtures of the tests in this folder."""

from tests.support.kcontrol.scheduler.fixtures import bench, builders, node, pod, verdict

__all__ = ['bench', 'builders', 'node', 'pod', 'verdict']
