from tests.support.knode.network.mesh.pair import identity, pair

__all__ = ['identity', 'pair']
