"""The types of the variables that policies and match conditions have.

Source: apiserver pkg/admission/plugin/cel/{compile,composition}.go.
"""

from collections.abc import Mapping

from kcore.cel.library.authorizer import Authorizer, ResourceCheck
from kcore.cel.types import BOOL, DYN, INT, STRING, Type, list_of, map_of, struct

_TIME = Type('timestamp')
_TEXTS = list_of(STRING)
_LABELS = map_of(STRING, STRING)
_PLAIN = frozenset({'bool', 'bytes', 'double', 'duration', 'int', 'null_type', 'string', 'timestamp', 'uint'})
_KIND = struct('kubernetes.GroupVersionKind', group=STRING, version=STRING, kind=STRING)
_RESOURCE = struct('kubernetes.GroupVersionResource', group=STRING, version=STRING, resource=STRING)
_REQUEST = struct(
    'kubernetes.AdmissionRequest',
    kind=_KIND,
    resource=_RESOURCE,
    subResource=STRING,
    requestKind=_KIND,
    requestResource=_RESOURCE,
    requestSubResource=STRING,
    name=STRING,
    namespace=STRING,
    operation=STRING,
    dryRun=BOOL,
    options=DYN,
    userInfo=struct('kubernetes.UserInfo', username=STRING, uid=STRING, groups=_TEXTS, extra=map_of(STRING, _TEXTS)),
)
_CONDITION = struct(
    'kubernetes.NamespaceCondition', status=STRING, type=STRING, lastTransitionTime=_TIME, message=STRING, reason=STRING
)
_NAMESPACE = struct(
    'kubernetes.Namespace',
    metadata=struct(
        'kubernetes.NamespaceMetadata',
        name=STRING,
        generateName=STRING,
        namespace=STRING,
        labels=_LABELS,
        annotations=_LABELS,
        UID=STRING,
        creationTimestamp=_TIME,
        deletionGracePeriodSeconds=INT,
        deletionTimestamp=_TIME,
        generation=INT,
        resourceVersion=STRING,
        finalizers=_TEXTS,
    ),
    spec=struct('kubernetes.NamespaceSpec', finalizers=_TEXTS),
    status=struct('kubernetes.NamespaceStatus', conditions=list_of(_CONDITION), phase=STRING),
)
COMMON_VARIABLES: Mapping[str, Type] = {
    'object': DYN,
    'oldObject': DYN,
    'request': _REQUEST,
    'namespaceObject': _NAMESPACE,
}
AUTHORIZER_VARIABLES: Mapping[str, Type] = {
    'authorizer': Type(Authorizer.cel_type),
    'authorizer.requestResource': Type(ResourceCheck.cel_type),
}


def variables_type(declared: Mapping[str, Type]) -> Type:
    """The type of the name `variables`. It follows later changes of `declared`."""
    return Type('kubernetes.variables', fields=lambda name: _simplified(declared[name]) if name in declared else None)


def _simplified(t: Type) -> Type:
    if t.name in {'list', 'map'}:
        return Type(t.name, tuple(map(_simplified, t.of)))
    return t if t.name in _PLAIN else DYN
