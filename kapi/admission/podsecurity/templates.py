"""The built-in resources that hold a template of pods."""

from kcore.meta.objects import Obj, spec_of

RESOURCES_WITH_TEMPLATES = frozenset(
    {
        ('apps', 'deployments'),
        ('apps', 'replicasets'),
        ('apps', 'statefulsets'),
        ('apps', 'daemonsets'),
        ('batch', 'jobs'),
        ('batch', 'cronjobs'),
        ('', 'replicationcontrollers'),
        ('', 'podtemplates'),
    }
)


def template_of(obj: Obj) -> Obj:
    if 'template' in obj:
        return obj.get('template') or {}
    spec = spec_of(obj)
    if 'jobTemplate' in spec:
        spec = spec_of(spec.get('jobTemplate') or {})
    return spec.get('template') or {}
