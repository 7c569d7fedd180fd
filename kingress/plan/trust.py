"""The references of Gateway API objects to certificates and to certificate authorities."""

from collections.abc import Iterable

from kcore.contracts.ingress import ConditionVerdict
from kcore.meta.objects import Obj, get_path
from kingress.plan.model import RoutingPlan, Unusable
from kingress.routing import certificates

INSECURE = 'AllowInsecureFallback'


def certificate(
    plan: RoutingPlan, owner: Obj, ref: Obj, reason: str, *, http: bool = True
) -> certificates.ServerContext:
    """The certificate in a Secret. Raises Unusable, with `reason` unless a ReferenceGrant is missing."""
    if ref.get('group') or ref.get('kind', 'Secret') != 'Secret':
        raise Unusable(reason, f'the certificate {ref["name"]} must be a Secret')
    key = plan.referenced(owner, ref, 'Secret')
    try:
        return plan.certificate(key, http=http)
    except ValueError as e:
        raise Unusable(reason, str(e)) from None


def authorities(plan: RoutingPlan, owner: Obj, refs: Iterable[Obj], wrong_kind: str) -> tuple[bytes, ConditionVerdict]:
    """The valid ones of these caCertificateRefs as PEM, and the condition ResolvedRefs.

    wrong_kind: the reason for a reference to another kind than ConfigMap and Secret.
    """
    found = b''
    resolved = ConditionVerdict()
    for ref in refs:
        try:
            if ref['group'] or ref['kind'] not in {'ConfigMap', 'Secret'}:
                raise Unusable(wrong_kind, f'{ref["kind"]} {ref["name"]} is neither a ConfigMap nor a Secret')
            found += plan.authorities(ref['kind'], plan.referenced(owner, ref, ref['kind']))
        except Unusable as e:
            resolved = e.verdict
        except ValueError as e:
            resolved = ConditionVerdict(False, 'InvalidCACertificateRef', str(e))
    return found, resolved


def client_validations(gateway: Obj) -> dict[int | None, Obj]:
    """A Gateway's validation of client certificates by port. None stands for all other ports."""
    frontend = get_path(gateway, 'spec.tls.frontend') or {}
    settings = {None: frontend.get('default') or {}} | {one['port']: one['tls'] for one in frontend.get('perPort', ())}
    return {port: tls.get('validation') or {} for port, tls in settings.items()}
