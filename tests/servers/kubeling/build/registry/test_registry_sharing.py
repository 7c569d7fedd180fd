"""The routes by which the nodes of other machines read the registry's files."""

from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer
from yarl import URL

from kcore.env import Env
from knode.images.registry import sharing
from knode.images.registry.hosted import Files

DIGEST = 'sha256:' + 'a' * 64


async def test_only_what_a_repository_has_is_served(tmp_path):
    files = Files(Env.real().disk, tmp_path)
    for path in (files.blob(DIGEST), files.link('a/b', DIGEST), files.entry('a/b', DIGEST), files.tag('a/b', '1')):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(DIGEST)
    expected = {
        'a/b/manifests/1': 200,
        f'a/b/manifests/{DIGEST}': 200,
        f'a/b/blobs/{DIGEST}': 200,
        'a/b/manifests/2': 404,
        f'other/blobs/{DIGEST}': 404,
        'a+b/manifests/1': 404,
        'a/b/manifests/..%2Ftags%2F1': 404,
        f'a/b/blobs/..%2Fblobs%2F{"a" * 64}': 404,
    }
    app = web.Application()
    app.add_routes(sharing.routes(files))
    async with TestClient(TestServer(app)) as client:
        found = {path: (await client.head(URL(f'/v2/{path}', encoded=True))).status for path in expected}
    assert found == expected
