"""SelfSubjectReview: asks who the caller is; it is answered, never stored."""

from kapi.registry.kind import Kind
from kcore.meta.gvk import Resource

KIND = Kind(
    resource=Resource('authentication.k8s.io', 'v1', 'selfsubjectreviews', 'SelfSubjectReview', namespaced=False),
    verbs=('create',),
)
