"""The finder installs of a chart what `helm install` leaves."""

import json
import subprocess

import pytest

from kcore.meta.objects import name_of
from kubeling.finder import Options
from kubeling.finder.inputs.manifests import read_project
from kubeling.testing import Cluster
from tests.support.finder import CRD, SITE, deployment, write_tree

pytestmark = pytest.mark.needs('helm')


def secret(name, *, hook='', policy='', if_served='v1'):
    annotations = {'helm.sh/hook': hook, 'helm.sh/hook-delete-policy': policy} if hook else {}
    obj = {'apiVersion': 'v1', 'kind': 'Secret', 'metadata': {'name': name, 'annotations': annotations}}
    return f'{{{{ if .Capabilities.APIVersions.Has "{if_served}" }}}}\n{json.dumps(obj)}\n{{{{ end }}}}'


def chart(folder, *templates):
    tree = {'Chart.yaml': {'apiVersion': 'v2', 'name': 'op', 'version': '1.0.0'}, 'crds/site.yaml': CRD}
    return write_tree(folder / 'charts/op', tree | {f'templates/{n}.yaml': one for n, one in enumerate(templates)})


def test_a_chart_below_a_folder_gives_the_objects_of_helm_install(tmp_path):
    path = chart(
        tmp_path,
        deployment('sites'),
        SITE | {'metadata': {'name': 'settings'}},
        secret('of-a-test', hook='test'),
        secret('passing', hook='pre-install', policy='hook-succeeded'),
        secret('lasting', hook='post-install', policy='before-hook-creation'),
        secret('for-a-kind', if_served='policy/v1/PodDisruptionBudget'),
        secret('for-a-removed-version', if_served='policy/v1beta1'),
    )
    with Cluster(nodes=0, controllers=[]) as cluster:
        subprocess.run(['helm', 'install', 'test', path, '--kubeconfig', cluster.kubeconfig], check=True)
        left = [obj for kind in ('deployments', 'sites', 'secrets') for obj in cluster.list(kind, selector='!owner')]
    project = read_project(Options(command=['true'], manifests=[write_tree(tmp_path, {'site.yaml': SITE})]))
    assert sorted(map(name_of, project.installation.objects)) == sorted(map(name_of, [CRD, *left]))
    assert project.samples == (SITE,)


def test_a_chart_may_need_cert_manager_and_may_have_the_only_sample(tmp_path):
    issuer = {'apiVersion': 'cert-manager.io/v1', 'kind': 'Issuer', 'metadata': {'name': 'own'}}
    path = chart(tmp_path, issuer, SITE, secret('for-a-kind', if_served='policy/v1/PodDisruptionBudget'))
    project = read_project(Options(command=['true'], manifests=[path]))
    assert sorted(map(name_of, project.installation.objects)) == ['for-a-kind', 'own', name_of(CRD)]
    assert project.samples == (SITE,)
    assert 'no matches for kind "Issuer"' in project.remarks[0]


def installed_names(*sources):
    return sorted(map(name_of, read_project(Options(command=['true'], manifests=sources)).installation.objects))


def test_a_chart_sees_the_kinds_of_its_neighbours_and_a_library_is_left_out(tmp_path):
    chart(tmp_path)
    about = {'apiVersion': 'v2', 'name': 'other', 'version': '1.0.0'}
    tree = {
        'early/Chart.yaml': about,
        'early/templates/a.yaml': secret('for-sites', if_served=SITE['apiVersion']),
        'early/crds/a.yaml': {'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': {'name': 'no-crd'}},
        'library/Chart.yaml': about | {'type': 'library'},
    }
    assert installed_names(write_tree(tmp_path / 'charts', tree)) == ['for-sites', 'no-crd', name_of(CRD)]


def test_a_template_may_need_what_it_looks_up(tmp_path):
    template = secret('NAME').replace('NAME', '{{ (lookup "v1" "Namespace" "" "kube-system").metadata.name }}')
    path = write_tree(chart(tmp_path, template, SITE), {'crds/more.yaml': secret('more').splitlines()[1]})
    assert installed_names(path) == ['kube-system', 'more', name_of(CRD)]


def test_the_output_of_helm_template_gives_the_same_objects_as_its_chart(tmp_path):
    path = chart(tmp_path, secret('plain'), secret('for-the-deletion', hook='pre-delete'))
    (tmp_path / 'all.yaml').write_bytes(subprocess.check_output(['helm', 'template', '--include-crds', path]))
    assert installed_names(tmp_path / 'all.yaml') == ['plain', name_of(CRD)]


def test_a_repeated_variable_stops_the_search_only_if_it_stops_the_users_helm(tmp_path):
    operator = deployment('sites')
    operator['spec']['template']['spec']['containers'][0]['env'] = [{'name': 'A'}, {'name': 'A'}]
    path = chart(tmp_path, operator)
    with Cluster(nodes=0, controllers=[]) as cluster:
        helm = subprocess.run(['helm', 'install', 'test', path, '--kubeconfig', cluster.kubeconfig], check=False)
    installation = read_project(Options(command=['true'], manifests=[path])).installation
    assert installation.of_helm_3 == (() if helm.returncode else installation.objects)


def test_each_of_several_charts_is_a_release_of_its_own(tmp_path):
    template = secret('NAME').replace('NAME', '{{ .Release.Name }}-config')
    about = {'apiVersion': 'v2', 'name': 'any', 'version': '1.0.0'}
    for folder in ('a/My_Chart', 'b/My_Chart'):
        write_tree(tmp_path / folder, {'Chart.yaml': about, 'templates/a.yaml': template})
    assert installed_names(tmp_path) == ['my-chart-2-config', 'my-chart-config']
    assert installed_names(tmp_path / 'a') == ['test-config']
