"""Why the image of a container is not on its node."""

from collections.abc import Sequence

from kapi.history.changes import Ref
from kapi.history.reader import Reader
from kapi.why.findings import listed
from kapi.why.remedies import PULLS, advice_for
from kcore.meta.gvk import NODES
from kcore.meta.objects import Obj, get_path, spec_of

PROBLEMS = {
    'ErrImagePull': 'could not be pulled',
    'ImagePullBackOff': 'could not be pulled, and the node pauses before it tries again (up to 5 minutes)',
    'ErrImageNeverPull': 'is not on the node, and imagePullPolicy is Never',
    'InvalidImageName': 'has an invalid name',
}
_NO_LOGIN = 'FailedToRetrieveImagePullSecret'


async def advice(
    reader: Reader, pod: Obj, container: Obj, reason: str, *, error: str, events: Sequence[Obj]
) -> list[str]:
    """Advice for an image problem. `reason` is a key of PROBLEMS, and `events` are those of the pod."""
    if reason == 'InvalidImageName':
        return ['Write the image as [REGISTRY/]NAME[:TAG], with a lowercase name and without a scheme.']
    image = _short(container.get('image', ''))
    always = container.get('imagePullPolicy') == 'Always'
    present = await _present(reader, Ref(NODES, '', spec_of(pod)['nodeName']))
    policy = 'Set imagePullPolicy: IfNotPresent. Always is the default for the tag latest and for no tag.'
    if always and image in present:
        return [f'The node has this image, but the pull policy Always asks the registry. {policy}']
    if reason == 'ErrImageNeverPull' and image in present:
        return ["The node has pulled this image with another pod's credentials. Add them to imagePullSecrets."]
    similar = sorted(name for name in present if _repository(name) == _repository(image) and '@' not in name)
    no_secret = reason != 'ErrImageNeverPull' and any(e.get('reason') == _NO_LOGIN for e in events)
    load = 'Give `kctl image load` its name or archive, or set imagePullPolicy: IfNotPresent.'
    return [
        f'The node has {listed(similar)}. Check whether you meant that.' if similar and image not in similar else '',
        'A Secret in imagePullSecrets was missing. It has to be in the namespace of the pod.' if no_secret else '',
        load if reason == 'ErrImageNeverPull' else advice_for(PULLS, error),
        f'The pull policy Always ignores an image that was loaded. {policy}' if always else '',
    ]


def failed_volume(pod: Obj, container: Obj, detail: str, events: Sequence[Obj]) -> tuple[str, Obj] | None:
    """The `image` volume that a container waits for: its name, and its source with the field names of a container."""
    mounted = {mount['name'] for mount in container.get('volumeMounts') or ()}
    texts = [detail, *(e['message'] for e in events if detail and detail in e.get('message', ''))]
    for volume in spec_of(pod).get('volumes') or ():
        reference = get_path(volume, 'image.reference')
        if reference and volume['name'] in mounted and any(f'"{reference}"' in text for text in texts):
            return volume['name'], {'image': reference, 'imagePullPolicy': volume['image'].get('pullPolicy')}
    return None


async def _present(reader: Reader, node: Ref) -> set[str]:
    images = get_path(await reader.get(node) or {}, 'status.images') or ()
    return {_short(name) for image in images for name in image.get('names') or ()}


def _short(image: str) -> str:
    """Normalise an image name: `app`, `app:latest` and `docker.io/library/app:latest` all become `app:latest`."""
    name = image.removeprefix('docker.io/').removeprefix('library/')
    return name if ':' in name.rpartition('/')[2] else f'{name}:latest'


def _repository(image: str) -> str:
    """The last part of an image's name, without image registry and tag."""
    return image.rpartition('/')[2].partition(':')[0]
