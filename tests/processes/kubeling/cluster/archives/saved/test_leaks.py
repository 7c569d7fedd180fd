"""A save changes nothing of the cluster, and its file gets no key and no deleted image."""

import base64
import gzip
import hashlib
import json
import subprocess

import pytest

from kcore.env import Env
from kubeling.build.registry import documents
from kubeling.build.registry.storage import Storage
from kubeling.cluster.archives.saved import save
from kubeling.cluster.archives.saved.file import SavedFile
from kubeling.cluster.archives.store import builtin
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from tests.support import loops
from tests.support.ports import port_base

ENV = Env.real()


@pytest.fixture
def layout(tmp_path):
    """A stopped cluster."""
    with port_base() as base:
        made = Layout(tmp_path / 'data', ClusterSettings(stores=1, nodes=1, port_base=base))
        plan = ClusterPlan(made, ENV)
        plan.prepare()
        plan.store_credentials()
        made.save(ENV)
        put(made, {})
        yield made


def put(layout, fields):
    """Give a stopped cluster the ConfigMap default/x."""

    async def write():
        obj = {'kind': 'ConfigMap', 'apiVersion': 'v1', 'metadata': {'name': 'x', 'namespace': 'default'}} | fields
        obj['metadata']['uid'] = ENV.new_uid()
        async with builtin.opened(layout, ENV, running=False) as storage:
            await storage.client.put(b'/registry/configmaps/default/x', json.dumps(obj).encode())

    loops.run(write())


def saved(layout):
    return '\n'.join(save.save(layout, layout.data.with_name('saved'), ENV, print))


def encoded(data):
    return base64.b64encode(data).decode()


def in_an_annotation(content):
    applied = json.dumps({'kind': 'Secret', 'data': {'tls.key': encoded(content)}})
    return {'metadata': {'name': 'x', 'namespace': 'default', 'annotations': {'last-applied-configuration': applied}}}


def in_a_helm_release(content):
    release = json.dumps({'manifest': f'kind: Secret\ndata:\n  key: {encoded(content)}\n'}).encode()
    return {'binaryData': {'release': encoded(base64.b64encode(gzip.compress(release)))}}


def in_a_script(content):
    return {'data': {'run.sh': f'base64 -d <<END\n{base64.encodebytes(content).decode()}END\n'}}


@pytest.mark.parametrize(
    ('hide', 'key'),
    [
        (in_an_annotation, 'ca.key'),
        (in_a_helm_release, 'sa.key'),
        (in_a_helm_release, 'encryption.keys'),
        (in_a_script, 'kube-apiserver-store-client.key'),
        (in_an_annotation, 'front-proxy-client.key'),
        (in_a_script, 'admin.key'),
    ],
)
def test_a_key_of_the_cluster_is_found_however_it_is_encoded(layout, hide, key):
    put(layout, hide((layout.pki / key).read_bytes()))
    with pytest.raises(ClusterError, match=f'ConfigMap default/x has the key of pki/{key}'):
        saved(layout)


@pytest.mark.parametrize(
    ('name', 'opens'),
    [('admin', 'this cluster,'), ('front-proxy-client', 'front proxy'), ('kube-apiserver-store-client', 'store')],
)
def test_a_certificate_of_each_authority_is_named(layout, name, opens):
    put(layout, in_a_helm_release((layout.pki / f'{name}.crt').read_bytes()))
    assert opens in saved(layout).partition('ConfigMap default/x has a client certificate')[2]


def test_the_search_of_an_object_has_a_limit_which_is_reported(layout):
    put(layout, {'binaryData': {'zeros': encoded(gzip.compress(bytes(65 << 20), 1))}})
    assert 'default/x has more encoded data than were searched' in saved(layout)


def test_a_save_changes_no_file_of_a_stopped_cluster_of_an_earlier_release(layout):
    def files():
        return {path: path.read_bytes() for path in layout.data.glob('[sp]*/**/*') if path.is_file()}

    put(layout, {'data': {'ca.crt': (layout.pki / 'ca.crt').read_text()}})
    (layout.store_data(1) / 'member').write_text('1\n')
    before = files()
    assert 'default/x' not in saved(layout)
    assert [path for path, content in files().items() if before.get(path) != content] == []
    assert not (layout.data / 'run/saving').exists()


def test_the_layers_of_a_deleted_image_are_not_saved(layout, tmp_path):
    storage = Storage(ENV, layout.data / 'images/registry')

    def blob(content):
        (tmp_path / 'upload').write_bytes(content)
        digest = f'sha256:{hashlib.sha256(content).hexdigest()}'
        storage.put_blob('app', digest, tmp_path / 'upload')
        return {'mediaType': 'application/octet-stream', 'digest': digest, 'size': len(content)}

    def push(tag, layer):
        kind = 'application/vnd.oci.image.manifest.v1+json'
        manifest = {'schemaVersion': 2, 'mediaType': kind, 'config': blob(b'{}'), 'layers': [blob(layer)]}
        document = documents.parse(json.dumps(manifest).encode(), kind)
        storage.put_manifest('app', document, [tag])
        return document.digest

    push('kept', b'a public layer')
    storage.delete_manifest('app', push('deleted', b'a secret layer'))
    saved(layout)
    with (tmp_path / 'saved').open('rb') as stream:
        file = SavedFile.of(tmp_path / 'saved', stream.fileno())
        with file.reading(file.index.registry) as part:
            content = part.read()
    assert b'a public layer' in content
    assert b'tags/kept' in content
    assert b'a secret layer' not in content


@pytest.mark.needs('git')
def test_a_saved_file_that_git_would_take_is_named(layout, tmp_path):
    subprocess.run(['git', 'init', '-q', tmp_path], check=True)
    assert f'{tmp_path}/saved has Secrets, and Git does not ignore it' in saved(layout)
    (tmp_path / '.gitignore').write_text('saved')
    assert 'Git' not in saved(layout)
