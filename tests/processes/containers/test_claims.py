"""A claim of the default storage class in real containers. `tests/processes/storage` has the long form."""

from __future__ import annotations

from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS


async def test_what_a_pod_wrote_is_read_from_its_claim_and_from_a_clone(pods):
    async def run(name, claim, script):
        return await pods.script(
            script,
            name,
            securityContext={'runAsUser': 1000, 'fsGroup': 2000},
            volumes=[{'name': 'v', 'persistentVolumeClaim': {'claimName': claim}}],
            container={'volumeMounts': [{'name': 'v', 'mountPath': '/data'}]},
        )

    spec = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}
    await pods.make(PERSISTENTVOLUMECLAIMS, 'first', spec=spec)
    assert await run('writer', 'first', 'echo kept > /data/file') == []
    source = {'kind': 'PersistentVolumeClaim', 'name': 'first'}
    await pods.make(PERSISTENTVOLUMECLAIMS, 'clone', spec=spec | {'dataSource': source})
    assert await run('changer', 'clone', 'cat /data/file; echo changed > /data/file') == ['kept']
    assert await run('reader', 'first', 'cat /data/file') == ['kept']
