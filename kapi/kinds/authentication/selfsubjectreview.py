"""SelfSubjectReview: asks who the caller is; it is answered, never stored."""

from __future__ import annotations

from dataclasses import replace

from kapi.registry.kind import Kind
from kcore.features import ungated
from kcore.meta.gvk import Resource

KIND = Kind(
    resource=Resource('authentication.k8s.io', 'v1', 'selfsubjectreviews', 'SelfSubjectReview', namespaced=False),
    verbs=('create',),
)
BETA_SELF_SUBJECT_REVIEW = replace(
    KIND, resource=replace(KIND.resource, version='v1beta1'), gate=ungated.BETA_SELF_REVIEW_SERVED
)
"""The v1beta1 version, which kubectl 1.27 requests without a look at discovery. So every cluster answers it."""
