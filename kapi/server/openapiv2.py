"""OpenAPI v2, made from the v3 documents: as JSON, and as the gnostic protobuf that Go clients ask for.

kubectl up to 1.28 knows no other schema, later ones come here when v3 fails them, and generators of clients read the
JSON. Only the fields that clients look at go into the protobuf: definitions with merge keys, and operations with their
kind, media types and query parameters. Field numbers: google/gnostic openapiv2/OpenAPIv2.proto. What v2 cannot say of
a custom resource is left out as in apiextensions-apiserver pkg/controller/openapi/v2/conversion.go.
"""

from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import orjson

from kapi.schemas.props import child_schema
from kapi.server.negotiation import JSON, clauses
from kcore.meta.objects import Obj
from kcore.protobuf import varint
from kcore.steps import ROW_BYTES, Steps, at_once

MEDIA_TYPE = 'application/com.github.proto-openapi.spec.v2@v1.0+protobuf'
SENT_TYPE = 'application/com.github.proto-openapi.spec.v2.v1.0+protobuf'
"""The Content-Type of protobuf answers.

It lacks the `@` of the requested type, which Go's media type parser refuses.
"""
PATH_ROWS = 800
"""The cost of building and encoding a path, in the unit of `kcore.steps`."""
SCHEMA_ROWS = 12
"""The cost of converting or encoding one level of a schema, in the same unit."""
_METHODS = {'get': 2, 'put': 3, 'post': 4, 'delete': 5, 'patch': 8}
_REF = '#/components/schemas/'
_KINDS = 'x-kubernetes-group-version-kind'
_BYTES = 2
_ONLY_V3 = frozenset(('allOf', 'anyOf', 'oneOf', 'not', 'nullable', 'default'))
SECURITY = {'BearerToken': {'type': 'apiKey', 'name': 'authorization', 'in': 'header'}}
_PRESERVE = 'x-kubernetes-preserve-unknown-fields'
_SHAPE = frozenset(('type', 'properties', 'items', 'additionalProperties', 'required'))


def content_type_for(accept: str) -> str | None:
    """The Content-Type of the document for an Accept header; None if the client accepts neither form."""
    sent = {JSON: JSON, 'application/*': JSON, '*/*': JSON, MEDIA_TYPE: SENT_TYPE, SENT_TYPE: SENT_TYPE}
    return next((sent[clause.media] for clause in clauses(accept or JSON) if clause.media in sent), None)


def _message(number: int, body: bytes) -> bytes:
    return varint(number << 3 | _BYTES) + varint(len(body)) + body


def _text(number: int, value: str) -> bytes:
    return _message(number, value.encode())


def _named(name: str, value: bytes) -> bytes:
    """One entry of gnostic's ordered maps."""
    return _text(1, name) + _message(2, value)


def _extensions(number: int, obj: Mapping[str, Any]) -> bytes:
    """Encode an object's `x-…` members. Their values must be YAML, of which JSON is a subset."""
    found = ((k, v) for k, v in obj.items() if k.startswith('x-'))
    return b''.join(_message(number, _named(k, _text(2, orjson.dumps(v).decode() + '\n'))) for k, v in found)


def _schema(schema: Mapping[str, Any]) -> Steps[bytes]:
    out = _text(1, schema['$ref']) if isinstance(schema.get('$ref'), str) else b''
    if 'format' in schema:
        out += _text(2, schema['format'])
    if 'description' in schema:
        out += _text(4, schema['description'])
    out += b''.join(_text(19, name) for name in schema.get('required', ()))
    if isinstance(schema.get('additionalProperties'), dict):
        out += _message(21, _message(1, (yield from _schema(schema['additionalProperties']))))
    if 'type' in schema:
        out += _message(22, _text(1, schema['type']))
    if 'items' in schema:
        out += _message(23, _message(1, (yield from _schema(schema['items']))))
    if schema.get('properties'):
        entries = []
        for name, below in schema['properties'].items():
            encoded = yield from _schema(below)
            entries.append(_message(1, _named(name, encoded)))
        out += _message(25, b''.join(entries))
        yield SCHEMA_ROWS * len(entries) + len(out) // ROW_BYTES
    return out + _extensions(31, schema)


def _parameter(parameter: Mapping[str, Any]) -> bytes:
    if parameter['in'] == 'body':
        return b''
    number, kind = (3, 6) if parameter['in'] == 'query' else (4, 5)
    body = _text(2, parameter['in']) + _text(4, parameter['name']) + _text(kind, parameter['type'])
    return _message(1, _message(2, _message(number, body)))


def _parameters(number: int, parameters: Iterable[Mapping[str, Any]]) -> bytes:
    return b''.join(_message(number, found) for p in parameters if (found := _parameter(p)))


def _operation(operation: Mapping[str, Any]) -> bytes:
    out = b''.join(_text(1, tag) for tag in operation['tags']) + _text(5, operation['operationId'])
    out += b''.join(_text(7, media) for media in operation.get('consumes', ()))
    out += _parameters(8, operation.get('parameters', ()))
    out += _message(9, _message(1, _named('200', _message(1, _text(1, 'OK')))))
    return out + _extensions(13, operation)


def _path(item: Mapping[str, Any]) -> bytes:
    out = b''.join(_message(number, _operation(item[m])) for m, number in _METHODS.items() if m in item)
    return out + _parameters(9, item.get('parameters', ()))


# — whole documents —


@dataclass(slots=True)
class Part:
    """Some paths and definitions of the document by their names, each encoded as a member of its map."""

    paths: dict[str, bytes] = field(default_factory=dict)
    definitions: dict[str, bytes] = field(default_factory=dict)


def part(documents: Iterable[Obj], *, protobuf: bool, without: Container[str] = ()) -> Steps[Part]:
    """Convert and encode v3 documents. `without` names the definitions that another part has."""
    found = Part()
    definitions: dict[str, Obj] = {}
    for document in documents:
        for path, item in document['paths'].items():
            v2 = _v2_path(item)
            found.paths[path] = _message(2, _named(path, _path(v2))) if protobuf else _json_member(path, v2)
            yield PATH_ROWS
        for name, schema in document['components']['schemas'].items():
            # A definition names its kind only in its own group's document, and may serve several versions.
            known = definitions.get(name, {}).get(_KINDS, [])
            kinds = known + [kind for kind in schema.get(_KINDS, ()) if kind not in known]
            definitions[name] = {**schema, _KINDS: kinds} if kinds else schema
    for name, schema in definitions.items():
        if name not in without:
            v2 = yield from _converting(schema)
            member = _message(1, _named(name, (yield from _schema(v2)))) if protobuf else _json_member(name, v2)
            found.definitions[name] = member
            yield SCHEMA_ROWS + len(member) // ROW_BYTES
    return found


def _json_member(name: str, value: Obj) -> bytes:
    return orjson.dumps({name: value})[1:-1]


def pieces(info: Obj, parts: Sequence[Part], *, protobuf: bool) -> list[bytes]:
    """The pieces whose concatenation is the document."""
    paths = _by_name(one.paths for one in parts)
    definitions = _by_name(one.definitions for one in parts)
    if protobuf:
        head = _text(1, '2.0') + _message(2, _text(1, info['title']) + _text(2, info['version']))
        return [head, *_long_message(8, paths), *_long_message(9, definitions)]
    security = [dict.fromkeys(SECURITY, ())]
    head = orjson.dumps({'swagger': '2.0', 'info': info, 'securityDefinitions': SECURITY, 'security': security})
    return [head[:-1], b',"paths":{', *_with_commas(paths), b'},"definitions":{', *_with_commas(definitions), b'}}']


def _by_name(maps: Iterable[Mapping[str, bytes]]) -> list[bytes]:
    members = {name: member for one in maps for name, member in one.items()}
    return [members[name] for name in sorted(members)]


def _long_message(number: int, body: list[bytes]) -> list[bytes]:
    return [varint(number << 3 | _BYTES), varint(sum(map(len, body))), *body]


def _with_commas(members: list[bytes]) -> list[bytes]:
    return [piece for member in members for piece in (b',', member)][1:]


# — from v3 —


def v2_schema(schema: Mapping[str, Any]) -> Obj:
    """Convert an OpenAPI v3 schema to v2, dropping the keywords that v2 cannot express."""
    return at_once(_converting(schema))


def _converting(schema: Mapping[str, Any]) -> Steps[Obj]:
    """Compute `v2_schema` in steps. The schema of a custom resource can have ten thousand fields."""
    ref = next((s['$ref'] for s in (schema, *schema.get('allOf', ())) if isinstance(s.get('$ref'), str)), None)
    found = {k: v for k, v in schema.items() if k not in _ONLY_V3}
    if ref is not None:
        return {**found, '$ref': ref.replace(_REF, '#/definitions/')}
    if schema.get(_PRESERVE) and _KINDS in schema:
        return {'type': 'object', _KINDS: schema[_KINDS]}
    if schema.get(_PRESERVE) or schema.get('nullable'):
        kept = set() if schema.get('nullable') or schema.get('type') in {'array', 'object'} else {'type'}
        found = {k: v for k, v in found.items() if k not in _SHAPE - kept}
    elif 'oneOf' in schema and 'type' not in schema and not schema.get('x-kubernetes-int-or-string'):
        found = {**found, 'type': 'string'}
    required = [key for key in found.pop('required', ()) if not (child_schema(found, key) or {}).get('nullable')]
    if required:
        found['required'] = required  # kubectl takes null for missing
    if 'properties' in found:
        found['properties'] = properties = dict(found['properties'])
        for name, below in properties.items():
            properties[name] = yield from _converting(below)
        yield SCHEMA_ROWS * len(properties)
    for word in ('items', 'additionalProperties'):
        if isinstance(found.get(word), dict):
            found[word] = yield from _converting(found[word])
    return found


def _v2_path(item: Obj) -> Obj:
    return {k: [_v2_parameter(p) for p in v] if k == 'parameters' else _v2_operation(v) for k, v in item.items()}


def _v2_parameter(parameter: Obj) -> Obj:
    return {**{k: v for k, v in parameter.items() if k != 'schema'}, **parameter['schema']}


def _v2_operation(operation: Obj) -> Obj:
    found = {k: v for k, v in operation.items() if k not in {'requestBody', 'responses', 'parameters'}}
    parameters = [_v2_parameter(p) for p in operation.get('parameters', ())]
    request = operation.get('requestBody', {})
    answers = operation['responses']['200']['content']
    if request:
        schema = v2_schema(next(iter(request['content'].values()))['schema'])
        required = {'required': True} if request.get('required') else {}
        parameters.insert(0, {'name': 'body', 'in': 'body', 'schema': schema, **required})
    # The operation of a built-in kind reads any type, and answers in more than two.
    takes_any = 'x-kubernetes-action' in operation and len(answers) != 2
    found['consumes'] = list(request.get('content') or (['*/*'] if takes_any else answers))
    success = {'description': 'OK', 'schema': v2_schema(next(iter(answers.values()))['schema'])}
    responses = {code: success if 'content' in answer else answer for code, answer in operation['responses'].items()}
    found |= {'produces': list(answers), 'schemes': ['https'], 'responses': responses}
    return found | {'parameters': parameters} if parameters else found
