"""`kctl explain TYPE.FIELD`: the description and the fields of a type, from the server's OpenAPI v3.

The layout is that of kubectl's format `plaintext`. Source: kubectl pkg/explain.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

import click

from kclient.blocking.errors import CommandError, UnsupportedUsage
from kclient.errors import ApiError
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj
from kctl import printers
from kctl.verbs.lib import completing
from kctl.verbs.lib.session import Session, Verb, say, with_session

WIDTH = 80
ENUM_SHOWN = 4
"""How many of a field's allowed values the list of fields shows."""
GVK = 'x-kubernetes-group-version-kind'


@click.command('explain', cls=Verb)
@with_session
@click.argument('args', nargs=-1, shell_complete=completing.kinds)
@click.option('--recursive', is_flag=True, help='List the fields at every depth, without descriptions.')
@click.option('--api-version', default='', help='GROUP/VERSION, in place of the preferred one.')
@click.option('-o', '--output', default='plaintext', help='plaintext, the only format.')
def command(session: Session, args: tuple[str, ...], api_version: str, output: str, recursive: bool) -> None:
    """Describe the fields of a type: `explain pod.spec.containers`, `explain deploy --recursive`."""
    if output == 'plaintext-openapiv2':
        raise UnsupportedUsage(f'the output format {output} is for kubectl')
    if len(args) != 1:
        raise CommandError('name one type, as in `kctl explain pod.spec`; `kctl api-resources` lists the types')
    resource, fields = _subject(session, args[0], api_version)
    document = _document(session, resource)
    if output != 'plaintext':
        raise CommandError(f'unrecognized format: {output}')
    gvk, schema = document.kind_of(resource)
    group = f'GROUP:      {gvk["group"]}\n' if gvk['group'] else ''
    say(f'{group}KIND:       {gvk["kind"]}\nVERSION:    {gvk["version"]}\n')
    for name in fields:
        found = document.field(schema, name)
        if found is None:
            raise CommandError(f'field "{fields[-1]}" does not exist')
        schema = found
    if fields:
        allowed = ''.join(f'\n    {value}' for value in _enum(schema))
        say(f'FIELD: {fields[-1]} <{document.type_name(schema)}>\n{"ENUM:" if allowed else ""}{allowed}\n')
    descriptions = ''.join(f'{part["description"]}\n' for part in document.parts(schema) if part.get('description'))
    say(f'DESCRIPTION:\n{_paragraph(descriptions or "<empty>")}')
    lines = document.outline(schema) if recursive else document.described_fields(schema)
    listed = ''.join(f'{line}\n' for line in lines)
    say(f'FIELDS:\n{listed}' if listed else '')


def _subject(session: Session, text: str, api_version: str) -> tuple[Resource, list[str]]:
    """The resource and the path of fields in `deploy.spec` or `deployments.apps.spec`. Raises CommandError."""
    kind, *fields = (part.replace('\\.', '.') for part in re.split(r'(?<!\\)\.', text.removesuffix('.')))
    resource = session.catalog.find(kind).resource
    if api_version:
        if api_version.count('/') > 1:
            raise CommandError(f'unexpected GroupVersion string: {api_version}')
        group, _, version = api_version.rpartition('/')
        return replace(resource, group=group, version=version), fields
    resources = (known.resource for known in session.catalog.preferred())
    spelled_out = [one for one in resources if one.group and f'{text}.'.startswith(f'{one.qualified}.')]
    if not spelled_out:
        return resource, fields
    resource = max(spelled_out, key=lambda one: len(one.group))
    return resource, fields[resource.qualified.count('.') :]


def _named(resource: Resource) -> str:
    return f'{resource.group}/{resource.version}, Resource={resource.plural}'


@dataclass(frozen=True, slots=True)
class Document:
    """The OpenAPI v3 document of one version of an API group."""

    paths: Obj
    schemas: Obj

    def kind_of(self, resource: Resource) -> tuple[Obj, Obj]:
        """The group, version and kind of a resource, and its schema. Raises CommandError."""
        root, _, plural = resource.path().rpartition('/')
        paths = (
            f'{root}{scope}/{plural}{name}' for scope in ('', '/namespaces/{namespace}') for name in ('', '/{name}')
        )
        operations = (one for path in paths for one in self.paths.get(path, {}).values() if isinstance(one, dict))
        gvk = next((operation[GVK] for operation in operations if GVK in operation), None)
        schema = next((schema for schema in self.schemas.values() if gvk in schema.get(GVK, ())), None)
        if gvk is None or schema is None:
            raise CommandError(f'GVR ({_named(resource)}) not found in OpenAPI schema')
        return gvk, schema

    def _resolved(self, schema: Obj) -> Obj:
        resolved: Obj = self.schemas.get(schema.get('$ref', '').rpartition('/')[2], schema)
        return resolved

    def _parts(self, schema: Obj, above: frozenset[str]) -> Iterator[tuple[Obj, frozenset[str]]]:
        """Each part with the references that lead to it. A reference in `above` is a cycle, and ends the descent."""
        if '$ref' in schema:
            if schema['$ref'] in above:
                return
            above |= {schema['$ref']}
        schema = self._resolved(schema)
        yield schema, above
        for inner in (*schema.get('allOf', ()), schema.get('items'), schema.get('additionalProperties')):
            if isinstance(inner, dict):
                yield from self._parts(inner, above)

    def parts(self, schema: Obj) -> list[Obj]:
        """A schema, and those that it consists of: what it refers to, the items of a list, the values of a map."""
        return [part for part, _ in self._parts(schema, frozenset())]

    def field(self, schema: Obj, name: str) -> Obj | None:
        return next((part['properties'][name] for part in self.parts(schema) if name in _fields(part)), None)

    def type_name(self, schema: Obj) -> str:
        """`string`, `[]Container`, `map[string]Quantity`; `Object` for a structure without a name."""
        if schema.get('items'):
            return f'[]{self.type_name(schema["items"])}'
        if isinstance(values := schema.get('additionalProperties'), dict) and values:
            return f'map[string]{self.type_name(values)}'
        if len(schema.get('allOf', ())) == 1 and not _fields(schema):
            return self.type_name(schema['allOf'][0])
        declared: str = self._resolved(schema).get('type', 'object')
        if declared != 'object':
            return declared
        return re.split('[./]', schema.get('$ref', 'Object'))[-1]

    def described_fields(self, schema: Obj) -> Iterator[str]:
        for part in self.parts(schema):
            for name, field in sorted(_fields(part).items()):
                yield self._heading(part, name, '  ')
                yield _paragraph(field.get('description') or '<no description>') + '\n'

    def outline(self, schema: Obj, indent: str = '  ', above: frozenset[str] = frozenset()) -> Iterator[str]:
        """The names and types of the fields at every depth."""
        for part, references in self._parts(schema, above):
            for name, field in sorted(_fields(part).items()):
                yield self._heading(part, name, indent)
                yield from self.outline(field, f'{indent}  ', references)

    def _heading(self, parent: Obj, name: str, indent: str) -> str:
        field = parent['properties'][name]
        required = ' -required-' if name in parent.get('required', ()) else ''
        allowed = _enum(field)
        shown = [*allowed[:ENUM_SHOWN], '....'] if len(allowed) > ENUM_SHOWN else allowed
        enum = f'\n{indent}enum: {", ".join(shown)}' if shown else ''
        return f'{indent}{name}\t<{self.type_name(field)}>{required}{enum}'


def _document(session: Session, resource: Resource) -> Document:
    try:
        body = session.http.get(f'/openapi/v3{resource.path().rpartition("/")[0]}')
    except ApiError as e:
        if e.code == 404:
            raise CommandError(f'couldn\'t find resource for "{_named(resource)}"') from None
        raise
    return Document(body.get('paths') or {}, (body.get('components') or {}).get('schemas') or {})


def _fields(schema: Obj) -> Obj:
    return schema.get('properties') or {}


def _enum(schema: Obj) -> Sequence[str]:
    return [printers.as_go_prints(value) or '""' for value in schema.get('enum') or ()]


def _paragraph(text: str) -> str:
    """A text, wrapped and indented by four blanks."""
    return '\n'.join(f'    {piece}' for line in text.split('\n') for piece in _wrapped(line, WIDTH - 4))


def _wrapped(line: str, width: int) -> Iterator[str]:
    """Break a line at its blanks. `textwrap` treats long words and the last blanks otherwise than kubectl."""
    piece = ''
    for blanks, word in re.findall(r'([^\S\xa0]*)([\S\xa0]*)', line):
        start = len(piece) + len(blanks)
        if start + len(word) <= width or (word and start <= 1):  # a break would not help a word that begins its line
            piece += blanks + word
        elif word:
            yield piece
            piece = word
    yield piece
