"""The server's view of the kinds' schemas: checking bodies, merging patches, feeding OpenAPI.

One object per server, so that schemas of custom resources can come and go without touching the built-in ones.
"""

from kapi import schemas as builtin
from kapi.crd.openapi import component_name, component_schemas
from kapi.errors import BadRequest, UndecodableObject
from kapi.registry.kind import Kind
from kapi.registry.options import FieldValidation
from kapi.schemas.builtin import builtin_definitions
from kapi.schemas.decode import KindMismatch
from kapi.schemas.protobuf import decode
from kapi.schemas.structural import StructuralSchema
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj
from kcore.meta.schema import ANY, Node
from kcore.protobuf import ProtobufError
from kcore.steps import Steps


class Schemas:
    def __init__(self, gates: Gates = DEFAULT) -> None:
        self.gates = gates
        self._custom: dict[tuple[str, str, str], StructuralSchema] = {}

    def add_custom(self, resource: Resource, schema: StructuralSchema) -> None:
        self._custom[resource.group, resource.version, resource.kind] = schema

    def remove_custom(self, resource: Resource) -> None:
        self._custom.pop((resource.group, resource.version, resource.kind), None)

    def custom(self, resource: Resource) -> StructuralSchema | None:
        """The schema of a custom resource."""
        return self._custom.get((resource.group, resource.version, resource.kind))

    def find(self, resource: Resource) -> builtin.Schema | None:
        return builtin_definitions(self.gates).find(resource.group, resource.version, resource.kind)

    def node(self, resource: Resource) -> Node:
        """The structural schema, `ANY` where none is known."""
        custom = self.custom(resource)
        if custom is not None:
            return custom.node
        schema = self.find(resource)
        return schema.root if schema is not None else ANY

    def conform(
        self, resource: Resource, obj: Obj, validation: FieldValidation, *, strict_error: str = ''
    ) -> tuple[Obj, list[str]]:
        """The object in its normal form, without unknown fields, and warnings.

        Raises BadRequest: wrong type, or unknown fields under Strict.
        """
        schema = self.find(resource)
        custom = self.custom(resource)
        if schema is None and custom is None:
            return obj, []
        try:
            if custom is not None:
                return custom.conform(obj, validation, strict_error)
            assert schema is not None
            return builtin.conform_to_schema(obj, schema, validation, strict_error)
        except KindMismatch as e:
            raise UndecodableObject(e.kind, e.version, e.why) from e

    def decode_protobuf(self, data: bytes) -> Obj:
        """Decode a protobuf body, which names its own type. Raises BadRequest."""
        try:
            return decode(data, gates=self.gates)
        except ProtobufError as e:
            raise BadRequest(str(e)) from e

    def known(self, resource: Resource) -> bool:
        return self.custom(resource) is not None or self.find(resource) is not None

    def name(self, resource: Resource) -> str:
        """Component name of a kind's schema."""
        schema = self.find(resource)
        if schema is None or self.custom(resource) is not None:
            return component_name(resource)
        return schema.root.name

    def builtin(self, resource: Resource) -> bool:
        """Whether the resource is built in. Only those accept strategic merge patches."""
        return self.custom(resource) is None

    def components(self, kind: Kind) -> Steps[Obj]:
        """The component schemas of a kind and of its list."""
        r = kind.resource
        own = self.custom(r)
        if own is None:
            return builtin.components(r.group, r.version, [r.kind], self.gates)
        return (yield from component_schemas(kind, own.props))
