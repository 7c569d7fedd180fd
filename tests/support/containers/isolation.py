"""Images and security contexts for tests of what a container may do."""

from tests.support.registry.recipes import shell


def built(pods, *layers, **config):
    """Publish the image `shell` with further layers."""
    base, usual = shell()
    pods.registry.content.image(pods.namespace, '1', [*base, *layers], config=usual | config, packing='zstd')
    return f'{pods.registry.address}/{pods.namespace}:1'


def secured(**fields):
    return {'container': {'securityContext': fields}}
