"""The container of a pod that `logs`, `exec` and `run` mean."""

from kclient.blocking.errors import CommandError
from kcore.meta.objects import Obj
from kctl.verbs.lib.session import warn


def container_names(pod: Obj) -> list[str]:
    return [
        c['name'] for k in ('initContainers', 'containers', 'ephemeralContainers') for c in pod['spec'].get(k) or ()
    ]


def default_container(pod: Obj, *, quiet: bool) -> str:
    """The container that the pod's annotation names, otherwise the first. Source: kubectl pkg/cmd/util/podcmd."""
    annotated = (pod['metadata'].get('annotations') or {}).get('kubectl.kubernetes.io/default-container')
    if annotated in container_names(pod):
        return str(annotated)
    names: list[str] = [c['name'] for c in pod['spec']['containers']]
    if len(names) > 1 and not quiet:
        warn(f'Defaulted container "{names[0]}" out of: {", ".join(names)}')
    return names[0]


def valid_container(pod: Obj, name: str) -> str:
    """Return `name` if the pod has such a container, or raise CommandError."""
    names = container_names(pod)
    if name not in names:
        raise CommandError(
            f'container {name} is not valid for pod {pod["metadata"]["name"]} out of: {", ".join(names)}'
        )
    return name
