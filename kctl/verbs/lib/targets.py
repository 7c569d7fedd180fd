"""Which objects a command is about: `pods a b`, `pod/a svc/b`, `nodes,pods`, -l, --all, -f.

Source of the rules and texts: cli-runtime, pkg/resource/builder.go.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

from kclient.blocking.errors import CommandError
from kclient.errors import ApiError
from kcore.meta.discovery import ServedResource
from kcore.meta.gvk import NAMESPACES, Resource, checked_segment
from kcore.meta.objects import Obj

if TYPE_CHECKING:
    from kclient.blocking.manifests import Manifest
    from kctl.verbs.lib.session import Session

Options = Mapping[str, Any]
"""A verb's `args`, and those of the shared flags that it has."""
PAGE = 500
NO_NAME = 'resource(s) were provided, but no name was specified'


@dataclass(frozen=True, slots=True)
class Target:
    """One named object that a command acts on. Its name is never empty, so its path never is that of a collection."""

    known: ServedResource
    name: str
    namespace: str | None = None
    """The object's namespace; None for a cluster-scoped object."""
    manifest: Manifest | None = field(default=None, compare=False)

    def __post_init__(self) -> None:
        checked_segment(self.name)  # a bad name ends the command before it has acted on the good ones

    @property
    def label(self) -> str:
        """The object's kind and name as kubectl prints them: `deployment.apps/hello`."""
        return f'{self.known.label}/{self.name}'

    @property
    def path(self) -> str:
        return self.known.resource.object_path(self.namespace, self.name)

    def doing(self, what: str) -> str:
        return self.manifest.doing(what) if self.manifest else ''


class Selection(NamedTuple):
    """The objects of one resource that match label and field selectors.

    It can only be read: a verb changes its objects one by one.
    """

    known: ServedResource
    namespace: str | None
    """The namespace; None for all namespaces."""
    labels: str = ''
    fields: str = ''

    def pages(self, session: Session, params: Options | None = None, **how: str) -> Iterator[Obj]:
        """List the selected objects, and yield each page of the list. Raises ApiError."""
        asked = {'labelSelector': self.labels, 'fieldSelector': self.fields, 'limit': PAGE, **(params or {})}
        while True:
            page = session.http.get(self.known.resource.path(self.namespace), asked, **how)
            yield page
            token = (page.get('metadata') or {}).get('continue')
            if not token:
                return
            asked['continue'] = token

    def items(self, page: Obj) -> list[Obj]:
        """The objects of a page, each with apiVersion and kind."""
        r = self.known.resource
        return [{'apiVersion': r.api_version, 'kind': r.kind, **item} for item in page.get('items') or ()]


def choose(session: Session, options: Options, *, bare: bool = False) -> Sequence[Target | Selection]:
    """Resolve a command's arguments and flags to named objects and selections.

    The objects of `-f` are not yet filtered by `-l`: `objects` does that.

    bare: a type without a name or a selector means all its objects. Raises CommandError.
    """
    args = options.get('args')
    labels = options.get('selector', '')
    fields = options.get('field_selector', '')
    selects = labels or fields or options.get('all_')
    if options.get('all_') and (labels or fields):
        raise CommandError(f'cannot set --all and --{"" if labels else "field-"}selector at the same time')
    if options.get('local') and not options.get('files'):
        raise CommandError('you must specify resources by --filename when --local is set')
    if options.get('files'):
        return _in_files(session, options)
    if not args:
        raise CommandError(
            'at least one resource must be specified to use a selector'
            if selects
            else 'name objects as TYPE NAME, as TYPE/NAME or with -f FILE; `kctl api-resources` lists the types'
        )
    slashed = any('/' in arg for arg in args)
    kinds = [] if slashed else _kinds(session, args[0])
    if not slashed and len(args) == 1:
        if not (selects or bare):
            raise CommandError(NO_NAME)
        everywhere = options.get('all_namespaces')
        return [Selection(k, None if everywhere else session.namespace_for(k), labels, fields) for k in kinds]
    if labels or fields:
        refuse_names(args)
    pairs = [_slashed(session, arg) for arg in args] if slashed else [(k, n) for k in kinds for n in args[1:]]
    if options.get('all_namespaces') and any(known.resource.namespaced for known, _ in pairs):
        raise CommandError('a resource cannot be retrieved by name across all namespaces')
    return [Target(known, name, session.namespace_for(known)) for known, name in pairs]


def refuse_names(args: Sequence[str]) -> None:
    """Raise CommandError if the arguments name objects, and not only their types."""
    if any('/' in arg for arg in args):
        raise CommandError('selectors and the all flag cannot be used when passing resource/name arguments')
    if len(args) > 1:
        raise CommandError('name cannot be provided when a selector is specified')


def objects(session: Session, options: Options, *, bare: bool = False, read: bool = True) -> list[tuple[Target, Obj]]:
    """The chosen objects, each with its content. One that cannot be read is a failure, and the others go on.

    read: without it, a named object is not fetched. Its content is its manifest, or empty.
    """
    found: list[tuple[Target, Obj]] = []
    for chosen in choose(session, options, bare=bare):
        with session.going_on():
            if isinstance(chosen, Selection):
                items = [item for page in chosen.pages(session) for item in chosen.items(page)]
                found += [
                    (Target(chosen.known, o['metadata']['name'], o['metadata'].get('namespace')), o) for o in items
                ]
                continue
            if read and not options.get('local'):
                obj = fetch(session, chosen)
            elif chosen.manifest:
                obj = chosen.manifest.obj
            else:
                obj = {}
            if selected(options, obj):
                found.append((chosen, obj))
    return found


def fetch(session: Session, target: Target, below: str = '', params: Options | None = None, **how: str) -> Obj:
    """One object, or a subresource of it. Raises ApiError, which names the namespace if it is that which is missing."""
    try:
        return session.http.get(target.path + (f'/{below}' if below else ''), params, **how)
    except ApiError as missing:
        if missing.code != 404 or not target.namespace:
            raise
        try:
            session.http.get(NAMESPACES.object_path(None, target.namespace))
        except ApiError as e:
            if e.code == 404:
                raise
        raise


def selected(options: Options, obj: Obj) -> bool:
    """Whether `-l` matches an object that a file named. Raises CommandError."""
    text = options.get('selector')
    if not text:
        return True
    from kcore.meta.selectors import SelectorError, parse_label_selector  # noqa: PLC0415 — few commands have -f and -l

    try:
        return parse_label_selector(text).matches(obj['metadata'].get('labels'))
    except SelectorError as e:
        raise CommandError(f'the provided selector "{text}" is not valid: {e}') from e


def named(session: Session, args: Sequence[str], *, default_kind: str = '') -> list[Target]:
    """The objects that arguments name; a single word is a name of `default_kind`. Raises CommandError."""
    if default_kind and len(args) == 1 and '/' not in args[0]:
        args = [default_kind, args[0]]
    return [target for target in choose(session, {'args': args}) if isinstance(target, Target)]


def _in_files(session: Session, options: Options) -> list[Target]:
    from kclient.blocking import manifests  # noqa: PLC0415 — most commands have no -f

    if options.get('args'):
        raise CommandError(
            'when paths, URLs, or stdin is provided as input, you may not specify resource arguments as well'
        )
    if options.get('field_selector'):
        raise CommandError('--field-selector cannot be used with -f')
    selected(options, {'metadata': {}})  # a wrong selector is reported once
    found = []
    for manifest in manifests.read(options['files'], recursive=options['recursive']):
        with session.going_on():
            known = _guessed(manifest) if options.get('local') else resolve(session, manifest)
            if not manifest.name:
                raise CommandError(f'{manifest.source}: metadata.name may not be empty')
            found.append(Target(known, manifest.name, manifest.obj['metadata'].get('namespace'), manifest))
    return found


def _guessed(manifest: Manifest) -> ServedResource:
    """A manifest's resource without a server. Its plural is a guess, which serves only in messages."""
    group, _, version = manifest.obj['apiVersion'].rpartition('/')
    kind = manifest.obj['kind']
    return ServedResource(Resource(group, version, f'{kind.lower()}s', kind), kind.lower())


def resolve(session: Session, manifest: Manifest) -> ServedResource:
    """The resource that a manifest belongs to. Sets the object's namespace. Raises CommandError."""
    version = manifest.obj['apiVersion']
    kind = manifest.obj['kind']
    meta = manifest.obj['metadata']
    known = session.catalog.find_kind(version, kind)
    given = meta.pop('namespace', '')
    asked = session.flags.namespace
    if known is None:
        raise CommandError(
            f'resource mapping not found for name: "{manifest.name}" namespace: "{given or ""}" from '
            f'"{manifest.source}": no matches for kind "{kind}" in version "{version}"\nensure CRDs are installed first'
        )
    if known.resource.namespaced:
        if given and asked and given != asked:
            raise CommandError(
                f'the namespace from the provided object "{given}" does not match the namespace "{asked}". '
                f"You must pass '--namespace={given}' to perform this operation."
            )
        meta['namespace'] = given or session.namespace
    return known


def _slashed(session: Session, arg: str) -> tuple[ServedResource, str]:
    kind, slash, name = arg.partition('/')
    if not slash:
        raise CommandError(
            'there is no need to specify a resource type as a separate argument when passing arguments in '
            "resource/name form (e.g. 'kctl get resource/<resource_name>' instead of "
            "'kctl get resource resource/<resource_name>'"
        )
    if '/' in name:
        raise CommandError('arguments in resource/name form may not have more than one slash')
    if not kind or not name or ',' in kind:
        raise CommandError('arguments in resource/name form must have a single resource and name')
    return session.catalog.find(kind), name


def _kinds(session: Session, text: str) -> list[ServedResource]:
    each = (session.catalog.category(name) or [session.catalog.find(name)] for name in text.split(','))
    return list(dict.fromkeys(known for kinds in each for known in kinds))
