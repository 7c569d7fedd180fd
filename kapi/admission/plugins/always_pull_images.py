"""AlwaysPullImages: each new container asks the registry, so a pod cannot use an image that only others may pull.

An update is judged by its new images. Source: plugin/pkg/admission/alwayspullimages/admission.go.
"""

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.admission.podsecurity.checks import named, with_new_images
from kcore.meta.objects import Obj, spec_of


class AlwaysPullImages(Plugin):
    name = 'AlwaysPullImages'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    resources = frozenset({('', 'pods')})
    subresources = frozenset({'', 'ephemeralcontainers'})
    keeps_defaults = True

    async def mutate(self, a: Attributes) -> None:
        for c in _with_new_images(a):
            c['imagePullPolicy'] = 'Always'
        for volume in _image_volumes(a):
            volume['image']['pullPolicy'] = 'Always'

    async def validate(self, a: Attributes) -> None:
        found = [c for c in _with_new_images(a) if c.get('imagePullPolicy') != 'Always']
        if found:
            raise a.forbidden(f'{named(found)} must set imagePullPolicy to "Always"')
        for volume in _image_volumes(a):
            if volume['image'].get('pullPolicy') != 'Always':
                raise a.forbidden(f'volume "{volume["name"]}" must set image.pullPolicy to "Always"')


def _image_volumes(a: Attributes) -> list[Obj]:
    """The image volumes of a new pod. An update cannot change them."""
    return [] if a.old else [v for v in spec_of(a.obj or {}).get('volumes') or () if 'image' in v]


def _with_new_images(a: Attributes) -> list[Obj]:
    return with_new_images(spec_of(a.obj or {}), spec_of(a.old or {}))
