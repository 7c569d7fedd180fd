"""Whether a toleration covers a taint, both as the API has them. Source: component-helpers/scheduling/corev1."""

from collections.abc import Iterable

from kcore.meta.objects import Obj, spec_of


def tolerates(toleration: Obj, taint: Obj) -> bool:
    """Kubernetes' matching of one toleration and one taint."""
    if toleration.get('effect') and toleration['effect'] != taint.get('effect'):
        return False
    if toleration.get('key') and toleration['key'] != taint.get('key'):
        return False
    if toleration.get('operator') == 'Exists':
        return True
    if not toleration.get('key'):
        return False  # an empty key needs Exists
    return (toleration.get('value') or '') == (taint.get('value') or '')


def tolerated(pod: Obj, taint: Obj) -> bool:
    """Whether one of the pod's tolerations covers the taint, for however long."""
    tolerations: Iterable[Obj] = spec_of(pod).get('tolerations') or ()
    return any(tolerates(t, taint) for t in tolerations)
