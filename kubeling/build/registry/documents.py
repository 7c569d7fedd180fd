"""What the registry reads in a manifest or index. Source: opencontainers/image-spec, manifest.md and image-index.md."""

from dataclasses import dataclass
from typing import Any

from kcore.meta.objects import Obj
from knode.images.registry import manifests
from knode.images.registry.manifests import Descriptor
from knode.node.errors import ImageError
from kubeling.build.registry.errors import Refusal

MEDIA_TYPES = (*manifests.MANIFESTS, *manifests.INDEX_MEDIA_TYPES)


@dataclass(frozen=True, slots=True)
class Document:
    """A pushed manifest or index."""

    text: bytes
    digest: str
    media_type: str
    blobs: tuple[Descriptor, ...]
    foreign: frozenset[str]
    """Digests of the layers that have URLs, and so need not be in the registry."""
    children: tuple[Descriptor, ...]
    subject: str
    """Digest of the manifest that this one describes, as a signature does; empty if there is none."""
    about: Obj
    """`artifactType` and `annotations`, as a list of referrers shows them."""

    @property
    def descriptor(self) -> Obj:
        return {'mediaType': self.media_type, 'digest': self.digest, 'size': len(self.text), **self.about}


def parse(text: bytes, content_type: str) -> Document:
    """Parse a pushed manifest or index. content_type: the request's header, which may be empty. Raises Refusal."""
    try:
        return _parse(text, content_type)
    except ImageError as e:
        raise Refusal(400, 'MANIFEST_INVALID', str(e)) from None


def _parse(text: bytes, content_type: str) -> Document:
    found = manifests.decode_document(text, 'manifest')
    if found.get('schemaVersion') != 2:
        raise ImageError('the manifest must have the schemaVersion 2')
    media_type = found.get('mediaType') or content_type
    if media_type not in MEDIA_TYPES:
        raise ImageError(f'the media type must be one of {", ".join(MEDIA_TYPES)}')
    if content_type not in {'', media_type}:
        raise ImageError(f'the Content-Type is {content_type}, but the manifest says {media_type}')
    is_index = media_type in manifests.INDEX_MEDIA_TYPES
    if ('layers' if is_index else 'manifests') in found:
        raise ImageError(f'the fields of the manifest are not those of {media_type}')
    listed: Any = found.get('manifests' if is_index else 'layers') or []
    if not isinstance(listed, list):
        raise ImageError('the layers of a manifest, and the manifests of an index, must be a list')
    parts = tuple(map(Descriptor.of, listed))
    blobs = () if is_index else (Descriptor.of(found.get('config')), *parts)
    about = {
        'artifactType': found.get('artifactType') or (blobs and blobs[0].media_type),
        'annotations': found.get('annotations'),
    }
    return Document(
        text,
        manifests.digest_of(text),
        media_type,
        blobs,
        foreign=frozenset(part['digest'] for part in listed if part.get('urls') and not is_index),
        children=parts if is_index else (),
        subject=Descriptor.of(found['subject']).digest if found.get('subject') else '',
        about={key: value for key, value in about.items() if value},
    )
