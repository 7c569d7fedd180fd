"""RoleBinding: grants a role to subjects in one namespace."""

from kapi.kinds.rbac.rules import BINDING_COLUMNS, GROUP, RoleBindingStrategy
from kapi.registry.kind import Kind
from kcore.meta.gvk import Resource

KIND = Kind(
    resource=Resource(GROUP, 'v1', 'rolebindings', 'RoleBinding'),
    strategy=RoleBindingStrategy(),
    columns=BINDING_COLUMNS,
)
