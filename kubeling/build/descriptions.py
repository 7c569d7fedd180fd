"""Local images as `docker image inspect` and `docker images` show them. Source: the Docker Engine API, ImageInspect."""

from collections.abc import Sequence
from datetime import UTC, datetime
from fnmatch import fnmatchcase

from kcore.meta.objects import Obj
from kcore.meta.times import human_duration
from knode.images.registry.manifests import object_at
from kubeling.build.errors import BuildError
from kubeling.build.images import Entry, Image
from kubeling.build.local import short_image_name
from kubeling.text.govalues import GoMap

HEADINGS = {'Repository': 'REPOSITORY', 'Tag': 'TAG', 'ID': 'IMAGE ID', 'CreatedSince': 'CREATED', 'Size': 'SIZE'}
NONE = '<none>'


def inspection(entries: Sequence[Entry]) -> Obj:
    """Describe one image, which is given under each of its names."""
    image = entries[0].image
    document = image.document
    config: Obj = {'User': '', 'Env': [], 'Cmd': [], 'Entrypoint': [], 'WorkingDir': ''}
    config |= {key: value for key, value in object_at(document, 'config').items() if value is not None}
    config |= {key: GoMap(object_at(config, key)) for key in ('ExposedPorts', 'Labels', 'Volumes')}
    return {
        'Id': image.id,
        'RepoTags': sorted(short_image_name(str(name)) for name, _ in entries if name and not name.digest),
        'RepoDigests': sorted({short_image_name(entry.pinned) for entry in entries if entry.pinned}),
        **{key.title(): document.get(key, '') for key in ('created', 'author', 'architecture', 'variant', 'os')},
        'Config': config,
        'Size': sum(layer.size for layer in image.layers),
        'RootFS': {'Type': 'layers', 'Layers': [layer.diff_id for layer in image.layers]},
    }


def rows(entries: Sequence[Entry], now: datetime, *, full_ids: bool) -> list[Obj]:
    """The rows of `docker images`, the newest first."""
    return [
        {
            'Repository': short_image_name(name.name) if name else NONE,
            'Tag': name.tag if name and name.tag else NONE,
            'Digest': image.pulled_as or NONE,
            'ID': image.id if full_ids else image.id.removeprefix('sha256:')[:12],
            'CreatedAt': f'{_created(image):%Y-%m-%d %H:%M:%S %z %Z}',
            'CreatedSince': f'{human_duration((now - _created(image)).total_seconds())} ago',
            'Size': size_text(sum(layer.size for layer in image.layers)),
        }
        for name, image in sorted(entries, key=lambda entry: _created(entry.image), reverse=True)
    ]


def selected(entries: Sequence[Entry], filters: Sequence[str]) -> list[Entry]:
    """The images that pass each `--filter`. Of several references, one must match. Raises BuildError."""
    patterns = []
    for text in filters:
        match text.split('=', 2):
            case ['reference', pattern]:
                patterns.append(short_image_name(pattern))
            case ['dangling', 'true' | 'false' as wanted]:
                entries = [entry for entry in entries if (entry.name is None) == (wanted == 'true')]
            case ['label', key]:
                entries = [entry for entry in entries if key in _labels(entry.image)]
            case ['label', key, value]:
                entries = [entry for entry in entries if _labels(entry.image).get(key) == value]
            case _:
                raise BuildError(f'the filter {text} is not supported; use reference, label or dangling')
    return [entry for entry in entries if not patterns or any(_matches(entry, pattern) for pattern in patterns)]


def _matches(entry: Entry, pattern: str) -> bool:
    """Whether a name matches with or without its tag. A wildcard does not match a slash."""
    texts = map(short_image_name, (entry.name.name, entry.name.key) if entry.name else ())
    return any(text.count('/') == pattern.count('/') and fnmatchcase(text, pattern) for text in texts)


def _labels(image: Image) -> Obj:
    return object_at(object_at(image.document, 'config'), 'Labels')


def _created(image: Image) -> datetime:
    try:
        return datetime.fromisoformat(str(image.document.get('created'))).astimezone(UTC)
    except ValueError, OverflowError:  # the field is optional
        return datetime.fromtimestamp(0, UTC)


def size_text(size: float) -> str:
    for unit in ('B', 'kB', 'MB'):
        if round(size) < 1000:
            return f'{size:.3g}{unit}'
        size /= 1000
    return f'{size:.3g}GB'
