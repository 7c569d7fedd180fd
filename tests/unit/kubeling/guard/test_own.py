"""Which kubeconfigs and environments lead to the user's own cluster."""

import pytest

from kubeling.guard.discovery import find_own_cluster
from tests.support.testing.own_cluster import write_kubeconfig

WORK = 'https://work.invalid'


@pytest.mark.parametrize(
    ('content', 'is_own'),
    [(f'clusters: [{{cluster: {{server: "{WORK}"}}}}]', True), ('clusters: []', False), ('', False), (None, False)],
)
def test_only_a_kubeconfig_with_a_server_belongs_to_the_cluster(tmp_path, content, is_own):
    file = tmp_path.resolve() / 'config'
    if content is not None:
        file.write_text(content)
    environment = {'HOME': str(tmp_path), 'KUBECONFIG': str(file)}
    own = find_own_cluster(environment)
    assert own.files == ({str(file)} if is_own else set())
    assert own.is_default_in(environment) == is_own


@pytest.mark.parametrize(
    ('servers', 'is_copy'),
    [
        ([WORK], True),
        (['https://WORK.invalid:443/prefix'], True),
        (['https://other.invalid', WORK], True),
        (['https://other.invalid'], False),
        ([f'{WORK}:8443'], False),
        ([], False),
    ],
)
def test_another_kubeconfig_leads_to_the_cluster_only_if_it_has_one_of_its_servers(tmp_path, servers, is_copy):
    write_kubeconfig(tmp_path / '.kube/config', WORK)
    home = {'HOME': str(tmp_path)}
    own = find_own_cluster(home)
    other = str(write_kubeconfig(tmp_path / 'other', *servers))
    assert own.is_default_in(home | {'KUBECONFIG': other}) == is_copy
    assert own.named_by(['kubectl', '--kubeconfig', other], home) == (f'the kubeconfig {other}' if is_copy else '')
