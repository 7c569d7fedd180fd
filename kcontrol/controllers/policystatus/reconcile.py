"""Marks each generation of a policy as type-checked. Source: pkg/controller/validatingadmissionpolicystatus.

The API server, which has CEL and the schemas, adds the warnings to this write.
"""

from kcontrol.controller import Ctx, controller
from kcore.meta.gvk import Resource
from kcore.meta.objects import status_of

POLICIES = Resource(
    'admissionregistration.k8s.io', 'v1', 'validatingadmissionpolicies', 'ValidatingAdmissionPolicy', namespaced=False
)


@controller('validatingadmissionpolicy-status', primary=POLICIES)
async def reconcile(c: Ctx, key: str) -> None:
    policy = c.get(POLICIES, key)
    if policy is not None and status_of(policy).get('observedGeneration') != policy['metadata']['generation']:
        await c.patch_status(
            POLICIES, policy, {'observedGeneration': policy['metadata']['generation'], 'typeChecking': {}}
        )
