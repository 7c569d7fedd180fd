"""Which form the answer takes: JSON, YAML or protobuf; the object, a Table, or only its metadata. Pure.

Source: apiserver pkg/endpoints/handlers/negotiation; texts of 406 and 415 from negotiation/errors.go.
"""

from dataclasses import dataclass
from typing import Literal

from kapi.errors import NotAcceptable, UnsupportedMediaType
from kcore.caches import sized_cache

JSON = 'application/json'
YAML = 'application/yaml'
PROTOBUF = 'application/vnd.kubernetes.protobuf'
ACCEPTED = f'{JSON}, {YAML}, {PROTOBUF}'
STREAMED = f'{JSON};stream=watch, {PROTOBUF};stream=watch'
"""The media types that upstream lists as acceptable for a watch. YAML is missing because it cannot be framed."""
ACCEPT_CHARS_MAX = 4_096
"""Longer Accept headers are refused unread."""

PARTIAL = 'PartialObjectMetadata'
PARTIAL_LIST = 'PartialObjectMetadataList'
Protobuf = Literal['anything', 'metadata', 'nothing']
"""What a route can send as protobuf: of a custom resource only the metadata, and over a WebSocket nothing."""


@dataclass(frozen=True, slots=True)
class Clause:
    media: str
    params: tuple[tuple[str, str], ...]

    def param(self, name: str) -> str:
        return next((v for k, v in self.params if k == name), '')


@dataclass(frozen=True, slots=True)
class Form:
    """The negotiated form of a response.

    `transform` is empty, Table, PartialObjectMetadata or PartialObjectMetadataList.
    """

    media: str = JSON
    transform: str = ''
    version: str = 'v1'

    @property
    def content_type(self) -> str:
        return self.media

    @property
    def meta_version(self) -> str:
        """The apiVersion of a response that is a Table or PartialObjectMetadata."""
        return f'meta.k8s.io/{self.version}'


PLAIN = Form()


@sized_cache(256)
def clauses(accept: str) -> tuple[Clause, ...]:
    """The Accept header's alternatives: by weight, then those without a wildcard first. A weight of 0 counts too."""
    found: list[tuple[tuple[float, int], Clause]] = []
    for part in accept[:ACCEPT_CHARS_MAX].split(','):
        media, *rest = (p.strip() for p in part.split(';'))
        if not media:
            continue
        params = tuple((k.strip(), v.strip()) for k, _, v in (p.partition('=') for p in rest))
        q = dict(params).get('q', '1')
        try:
            weight = float(q)
        except ValueError:
            weight = 1.0
        found.append(((-weight, media.count('*')), Clause(media.lower(), params)))
    found.sort(key=lambda pair: pair[0])
    return tuple(clause for _, clause in found)


@sized_cache(256)
def negotiate(accept: str, *, watch: bool = False, protobuf: Protobuf = 'anything', tables: bool = True) -> Form:
    """The first form in the Accept header that this server can send. Raises NotAcceptable."""
    if not accept or accept == '*/*':
        return PLAIN
    if not any(clause.media in {JSON, YAML, PROTOBUF, '*/*'} for clause in clauses(accept)):
        raise NotAcceptable(f'406: Not Acceptable\n\nAvailable representations: {ACCEPTED}')
    for form in filter(None, map(_form, clauses(accept))):
        if form.transform == 'Table' and not tables:
            continue
        if form.media == PROTOBUF and protobuf not in {'anything', form.transform and 'metadata'}:
            continue
        if watch and form.media == YAML:
            raise NotAcceptable(f'only the following media types are accepted: {STREAMED}')
        return form
    raise NotAcceptable(f'only the following media types are accepted: {ACCEPTED}')


@sized_cache(256)
def error_form(accept: str) -> Form:
    """The form of an error response: the first accepted one without a transformation, which a Status cannot have."""
    return next((form for form in map(_form, clauses(accept)) if form and not form.transform), PLAIN)


def _form(clause: Clause) -> Form | None:
    if clause.media in {JSON, 'application/*', '*/*'}:
        media = JSON
    elif clause.media in {YAML, PROTOBUF}:
        media = clause.media
    else:
        return None
    transform = clause.param('as')
    group = clause.param('g')
    version = clause.param('v')
    if clause.param('stream') not in {'', 'watch'} or clause.param('sv') not in {'', 'v1'}:
        return None
    if not transform:
        return None if group or version else Form(media)
    if group != 'meta.k8s.io' or version not in {'v1', 'v1beta1'}:
        return None
    if transform not in {'Table', PARTIAL, PARTIAL_LIST} or (transform, media) == ('Table', PROTOBUF):
        return None
    return Form(media, transform, version)


def body_media(content_type: str) -> str:
    """The media type of a request body; none given means JSON. Raises UnsupportedMediaType."""
    media = content_type.partition(';')[0].strip().lower()
    if not media:
        return JSON
    if media in {JSON, YAML, PROTOBUF}:
        return media
    raise UnsupportedMediaType(
        f'the body of the request was in an unknown format - accepted media types include: {ACCEPTED}'
    )
