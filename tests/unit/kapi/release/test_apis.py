"""`--runtime-config`, and the kinds that are served ahead of Kubernetes."""

import pytest

from kapi.release.apis import served_kinds
from kcore.bad_setting import BadSetting
from kcore.features.choice import INHERITED_RELEASE, ReleaseChoice, RequestedChoice

POLICIES = 'admissionregistration.k8s.io/v1/mutatingadmissionpolicies'
BINDINGS = 'admissionregistration.k8s.io/v1/mutatingadmissionpolicybindings'
REVIEWS = 'authentication.k8s.io/v1beta1/selfsubjectreviews'


def listed(choice: ReleaseChoice) -> set[str]:
    return {f'{k.resource.api_version}/{k.resource.plural}' for k in served_kinds(choice)}


@pytest.mark.parametrize(
    ('settings', 'differences'),
    [
        ('batch/v1=false', {'batch/v1/jobs', 'batch/v1/cronjobs'}),
        ('batch/v1/jobs=true,batch/v1=false', {'batch/v1/cronjobs'}),
        ('api/all=true', {POLICIES, BINDINGS}),
        ('api/all=true,api/beta=false', {POLICIES, BINDINGS}),
        (f'{POLICIES},authentication.k8s.io/v1beta1,{REVIEWS},api/beta', {POLICIES}),
        ('api/v1=true,v1,/v1/pods=1,api/legacy=true,api/ga=true,admissionregistration.k8s.io/v1=true', set()),
        ('api/alpha=false,api/beta=false,batch/v2alpha1=false', set()),
    ],
)
def test_the_most_specific_setting_decides_whether_a_resource_is_served(settings, differences):
    assert listed(ReleaseChoice('1.33', (), tuple(settings.split(',')))) ^ listed(ReleaseChoice('1.33')) == differences


@pytest.mark.parametrize(
    ('setting', 'why'),
    [
        ('resource.k8s.io/v1=true', r'does not serve resource\.k8s\.io/v1 at Kubernetes 1\.33'),
        ('api/alpha=true', 'does not serve api/alpha'),
        ('batch/v1/tasks=true', 'does not serve batch/v1/tasks'),
        ('btach/v1=false', 'does not serve btach/v1'),
        ('api/all=false', 'would turn off v1/namespaces'),
        ('apps/v1/replicasets=false', 'would turn off apps/v1/replicasets'),
        ('batch=false', 'write api/all'),
        ('batch/v1=off', 'write api/all'),
    ],
)
def test_a_setting_that_cannot_work_is_refused_by_name(setting, why):
    with pytest.raises(BadSetting, match=why):
        served_kinds(ReleaseChoice('1.33', (), (setting,)))


@pytest.mark.parametrize(
    ('release', 'extra'), [('1.33', {POLICIES, BINDINGS}), ('1.35', {POLICIES, BINDINGS}), ('1.36', set())]
)
def test_an_inherited_cluster_keeps_its_mutating_policies(release, extra):
    choice = INHERITED_RELEASE.after(RequestedChoice(release))
    assert listed(choice) ^ listed(ReleaseChoice(release)) == extra
    [policy] = (kind for kind in served_kinds(choice) if kind.resource.kind == 'MutatingAdmissionPolicy')
    assert (f'is not served by Kubernetes {release}' in policy.deprecation) is bool(extra)
