"""The admission plugins agree with the tables that list them, and their defaults with Kubernetes'."""

import importlib
import pkgutil

from kapi.admission import plugins
from kapi.admission.chain import Plugin
from kapi.admission.switches import OFF, OWN
from kubeling.cluster.compat.apiserver import ABSENT_PLUGINS

ON_UPSTREAM = {
    'CertificateApproval', 'CertificateSigning', 'CertificateSubjectRestriction', 'ClusterTrustBundleAttest',
    'DefaultIngressClass', 'DefaultStorageClass', 'DefaultTolerationSeconds', 'LimitRanger', 'MutatingAdmissionPolicy',
    'MutatingAdmissionWebhook', 'NamespaceLifecycle', 'NodeDeclaredFeatureValidator', 'PersistentVolumeClaimResize',
    'PodResizeValidator', 'PodSecurity', 'PodTopologyLabels', 'Priority', 'ResourceQuota', 'RuntimeClass',
    'ServiceAccount', 'StorageObjectInUseProtection', 'TaintNodesByCondition', 'ValidatingAdmissionPolicy',
    'ValidatingAdmissionWebhook',
}  # fmt: skip
"""Source: `defaultOnPlugins` in pkg/kubeapiserver/options/plugins.go. `kube-apiserver --help` prints them."""
ON_IN_KUBEADM = {'NodeRestriction'}


def plugin_classes() -> dict[str, type[Plugin]]:
    """Each plugin that the folder of plugins defines, by its name in the flags."""
    found = {}
    for module in pkgutil.walk_packages(plugins.__path__, f'{plugins.__name__}.'):
        for member in vars(importlib.import_module(module.name)).values():
            if isinstance(member, type) and issubclass(member, Plugin) and hasattr(member, 'name'):
                found[member.name] = member
    return found


def test_the_plugins_that_run_by_default_are_those_of_kubernetes() -> None:
    assert plugin_classes().keys() - OFF - OWN == ON_UPSTREAM | ON_IN_KUBEADM, (
        'a plugin that Kubernetes disables by default belongs in OFF of kapi/admission/switches.py, and one that it '
        'lacks in OWN; one that it enables belongs in ON_UPSTREAM of this file'
    )


def test_no_plugin_that_exists_is_ignored_as_absent() -> None:
    assert plugin_classes().keys() & ABSENT_PLUGINS == set(), (
        'remove it from ABSENT_PLUGINS in kubeling/cluster/compat/apiserver.py'
    )


def test_each_plugin_has_a_place_in_the_chain() -> None:
    placed = plugins.chain.__code__.co_names
    unplaced = [name for name, plugin in plugin_classes().items() if plugin.__name__ not in placed]
    assert unplaced == [], 'list it in `chain` of kapi/admission/plugins/__init__.py'
