"""Short forms of schemas, definitions and their objects."""

from typing import Any

from kcore.meta.objects import Obj

INT = {'type': 'integer'}
STR = {'type': 'string'}
RULES = 'x-kubernetes-validations'
PRESERVE = 'x-kubernetes-preserve-unknown-fields'
EMBEDDED = 'x-kubernetes-embedded-resource'
INT_OR_STRING = 'x-kubernetes-int-or-string'
LIST_TYPE = 'x-kubernetes-list-type'
KEYS = 'x-kubernetes-list-map-keys'


def fields(**properties: Any) -> Obj:
    return {'type': 'object', 'properties': properties}


def array(items: Any, **more: Any) -> Obj:
    return {'type': 'array', 'items': items, **more}


def ruled(schema: Obj, rule: str, **more: Any) -> Obj:
    return {**schema, RULES: [{'rule': rule, **more}]}


def definition(kind: str, root: Obj, group: str = 'edge.example.com', **version: Any) -> Obj:
    plural = f'{kind.lower()}s'
    first = {'name': 'v1', 'served': True, 'storage': True, 'schema': {'openAPIV3Schema': root}, **version}
    return {
        'apiVersion': 'apiextensions.k8s.io/v1',
        'kind': 'CustomResourceDefinition',
        'metadata': {'name': f'{plural}.{group}'},
        'spec': {'group': group, 'scope': 'Cluster', 'names': {'plural': plural, 'kind': kind}, 'versions': [first]},
    }


def instance(kind: str, name: str = 'a', **content: Any) -> Obj:
    return {'apiVersion': 'edge.example.com/v1', 'kind': kind, 'metadata': {'name': name}, **content}
