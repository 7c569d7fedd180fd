"""The commands of Docker that the stand-in lacks, with what to use in their place."""

from kclient.blocking.errors import CommandError

AS_POD = 'run the image as a pod: `kind load docker-image IMAGE`, then `kubectl run`'
ON_NODE = 'nodes are processes of this machine; use `kubectl debug node/NODE`, or extraMounts in the kind file'
ONE_NETWORK = 'there is only the network kind, which always exists'
_ADVICE = {
    ('create', 'attach', 'compose', 'stack', 'service', 'swarm', 'wait'): AS_POD,
    ('cp', 'export'): "`docker build -o DIRECTORY` writes an image's files, and extraMounts give files to a node",
    ('commit', 'import'): 'use `docker build`',
    ('bake',): 'call `docker buildx build` for each target',
    ('manifest', 'imagetools'): 'an image has one platform here; crane and skopeo handle indexes',
    ('logs', 'events'): 'use `kind export logs` or `kubectl logs`',
    ('stats', 'top'): 'use `kubectl top`',
    ('kill', 'restart', 'pause', 'unpause', 'update'): 'use `docker stop` for a registry, and `kctl cluster` for nodes',
    ('network',): ONE_NETWORK,
    ('volume',): 'give the registry a directory: `-v /DIRECTORY:/var/lib/registry`',
    ('context',): 'there is only the context default, and it has no socket',
    ('df', 'prune'): "`kctl image prune` empties the builder's cache",
}


class Unsupported(CommandError):
    """A command or a form of it that the stand-in lacks."""

    def __init__(self, what: str, advice: str) -> None:
        super().__init__(f"Kubeling's docker does not support {what}; {advice}. See `kctl help from-kind`.")


def of_command(words: list[str]) -> Unsupported:
    """The refusal of a command, such as `['buildx', 'bake']`."""
    fitting = (advice for word in words for names, advice in _ADVICE.items() if word in names)
    return Unsupported(f'`docker {" ".join(words)}`', next(fitting, '`docker --help` lists its commands'))
