"""A program that prints why a new cluster cannot have private addresses on this machine; nothing if it can."""

from kcore import imports

with imports.quickly():
    from kubeling.cluster.settings.model import ClusterSettings
    from kubeling.cluster.settings.network import obstacle
    from kubeling.guard.addresses import outside

if __name__ == '__main__':
    outside.leave()
    print(obstacle(ClusterSettings()), end='')
