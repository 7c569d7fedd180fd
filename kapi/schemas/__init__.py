"""Structural schemas as data: what decodes a body, names its unknown fields, merges patches and feeds OpenAPI.

The files in `releases/` have these sources.

- 1.33, 1.34. Source of its files: the tree of OpenShift's fork. Also compared with: the OpenAPI, Go types and default
  objects of the real kube-apiserver.
- 1.35, 1.36. Source of its files: the tree of OpenShift's fork.
- 1.37. Source of its files: the released OpenAPI definitions in `kubernetes-validate` 1.37.0, and the modules of
  k8s.io of July 2026. Also compared with: the Go types in kubectl 1.37.1, and the operations of the Python client.

The modules of July lack `runningInUserNamespace`, `compatibilityGroups` and `derivedAttributes`, whose Go types were
taken from kubectl. APIService and the metrics API come from 1.36. No discovery documents of 1.37 were at hand, and
its default roles were read from upstream's `bootstrappolicy`, without a recorded copy.
"""

from kapi.schemas.builtin import component_names, schema_for
from kapi.schemas.decode import DecodeError, StrictError, conform_to_schema, parse_json
from kapi.schemas.openapi import components
from kapi.schemas.schema import Schema

__all__ = [
    'DecodeError',
    'Schema',
    'StrictError',
    'component_names',
    'components',
    'conform_to_schema',
    'parse_json',
    'schema_for',
]
