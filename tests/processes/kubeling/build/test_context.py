"""A build reads only its context, and warns of a cluster's keys in it."""

import gzip
import os
import shutil

import pytest

from kcore.env import Env
from kstore import wire
from kstore.state.fsm import SNAPSHOT_MAGIC
from kubeling.cluster.archives.backup.file import writing
from kubeling.cluster.archives.saved.file import HEAD
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf, kubeconfig
from kubeling.cluster.settings.layout import Layout
from tests.support.builds import BOTH_FORMS
from tests.support.registry.content import Entry, tar

SECRET = 'apiVersion: v1\ndata:\n  a: Yg==\nkind: Secret\nmetadata:\n  name: s\n  resourceVersion: "7"\n'


def test_no_pattern_brings_back_a_data_directory_and_an_ignored_directory_may_be_unreadable(project):
    project.write({'.kubeling/pki/ca.key': '', 'sub/.kubeling/kubeconfig': '', 'own.key': '', 'db/x': ''})
    project.write({'.dockerignore': '*\n!**/*.key\n!.*\n!sub\n'})
    (project.context / 'db').chmod(0)
    try:
        image = project.build('FROM scratch\nCOPY . /')
    finally:
        (project.context / 'db').chmod(0o700)
    assert sorted(image.files) == ['/.dockerignore', '/own.key', '/sub']


def test_each_file_with_keys_or_secrets_is_named_also_by_a_quiet_build_from_the_cache(project):
    env = Env.real()
    data = project.context / 'state'
    authority = Authority(data / 'pki', env)
    Layout(data).save(env)
    certificate, key = authority.issue(Leaf('admin', 'admin'))
    with writing(project.context / 'nightly', {}, 'passphrase', env):
        pass
    project.write(
        {
            'kc': kubeconfig(['https://127.0.0.1:6443'], authority.certificate_pem, certificate, key, 'admin'),
            'key': key,
            'saved': HEAD,
            'snapshot': wire.frame(wire.pack([SNAPSHOT_MAGIC, 1, 1])),
            'encryption': authority.secret_keys('encryption.keys').read_bytes(),
            'dump.yaml': SECRET,
            'harmless/ca.crt': authority.certificate_pem,
            'harmless/template.yaml': SECRET.replace('resourceVersion', 'namespace'),
            'ignored': key,
            '.dockerignore': 'ignored',
        }
    )
    for flags in ((), ('-q',)):
        project.build('FROM scratch\nCOPY . /', *flags)
        assert [warning.partition(', and the build reads it')[0] for warning in project.warnings()] == [
            "state is a cluster's data directory",
            'dump.yaml is a copy of Secrets from a cluster',
            "encryption is the keys that encrypt a cluster's Secrets",
            'kc is a kubeconfig with a key or a token',
            "key is a private key, such as those in a cluster's pki",
            'nightly is a backup of a cluster',
            'saved is a saved cluster',
            "snapshot is a snapshot of a cluster's store",
        ]
    shutil.rmtree(project.context)  # no test may leave a key behind
    (project.folder / 'image.tar').unlink()


@pytest.mark.repetition('ids')
@pytest.mark.parametrize('ids', BOTH_FORMS)
def test_standard_input_is_an_archive_of_the_context_or_a_dockerfile_without_one(project, tmp_path):
    def built(data, *flags):
        (tmp_path / 'input').write_bytes(data)
        out = tmp_path / f'out-{len(data)}'
        with (tmp_path / 'input').open('rb') as stdin:
            project.run('build', '-o', str(out), *flags, '-', stdin=stdin)
        return sorted(os.listdir(out))

    project.write({'here': ''})
    text = b'FROM scratch\nCOPY . /\nWORKDIR /w'
    archive = tar([Entry('sub/File', text), Entry('.dockerignore', b'sub\n.*'), Entry('../sent', uid=7)])
    assert built(gzip.compress(archive), '-f', 'sub/File') == ['sent', 'w']
    assert built(text) == ['w']


@pytest.mark.parametrize(
    ('files', 'source', 'error'),
    [
        ({}, 'out/*.jar', 'out does not exist in the context'),
        ({'out/x': ''}, 'out/libs/*/a.jar', 'out/libs does not exist in the context'),
        ({'out/a.jar': '', '.dockerignore': 'out'}, 'out/*.jar', 'out is excluded from the context by .dockerignore'),
        ({'out/a.jar': ''}, '--from=empty out/*.jar', 'out does not exist in the stage'),
    ],
)
def test_the_folder_before_a_wildcard_must_exist(project, files, source, error):
    project.write({'settings.json': '', **files})
    dockerfile = f'FROM scratch AS empty\nCOPY settings.json /\nFROM scratch\nCOPY {source} /app.jar'
    project.run(*project.words(dockerfile, '-o', str(project.folder / 'image.tar')), code=1)
    assert error in project.log


def test_a_wildcard_may_match_nothing_in_a_folder_that_exists(project):
    project.write({'settings.json': '', 'src/a.c': ''})
    image = project.build('FROM scratch\nCOPY settings.json lock* src/*.jar */missing/*.jar /a/')
    assert sorted(image.files) == ['/a', '/a/settings.json']
