"""The cluster's registry in the test's process, with a clock that the test moves, and a plain client."""

import json
from dataclasses import dataclass, replace
from datetime import timedelta

import aiohttp
import pytest

from kcore.env import Env, RealClock
from kubeling.build.registry.api import Api
from kubeling.build.registry.server import serving
from kubeling.build.registry.storage import Storage
from kubeling.build.registry.uploads import Uploads
from tests.support.ports import free_port
from tests.support.registry.content import Content, Entry, digest_of


class Clock(RealClock):
    ahead_s = 0.0

    def monotonic(self):
        return super().monotonic() + self.ahead_s

    def wall(self):
        return super().wall() + timedelta(seconds=self.ahead_s)


@dataclass
class Answer:
    status: int
    headers: object
    body: bytes

    @property
    def refusal(self):
        [error] = json.loads(self.body)['errors']
        assert error['message']
        return self.status, error['code']


class Served:
    def __init__(self, images, http):
        self.env = replace(Env.real(), clock=Clock())
        self.port = free_port()
        self.http = http
        self.storage = Storage(self.env, images / 'registry')
        self.uploads = Uploads(self.env, images / 'registry' / 'uploads')
        self.content = Content()

    async def __call__(self, method, path, data=None, **headers):
        url = f'http://127.0.0.1:{self.port}{path if path.startswith("/") else "/v2/" + path}'
        headers = {name.replace('_', '-'): value for name, value in headers.items()}
        async with self.http.request(method, url, data=data, headers=headers) as answer:
            return Answer(answer.status, answer.headers, await answer.read())

    async def begin(self, name='app'):
        return (await self('POST', f'{name}/blobs/uploads/')).headers['Location']

    async def blob(self, name, data):
        assert (await self('POST', f'{name}/blobs/uploads/?digest={digest_of(data)}', data)).status == 201
        return digest_of(data)

    async def put(self, name, tag, document):
        """Push a manifest, by its digest if the tag is empty. Returns its descriptor."""
        described = self.content.document(name, '', document)
        answer = await self('PUT', f'{name}/manifests/{tag or described["digest"]}', json.dumps(document).encode())
        assert (answer.status, answer.headers.get('Docker-Content-Digest')) == (201, described['digest']), answer.body
        return described

    async def manifest(self, name, word):
        """Push the blobs of an image with one file, and return its manifest."""
        digest = self.content.image(name, '', [[Entry('word', word.encode())]])['digest']
        document = json.loads(self.content.manifests[name, digest][1])
        for blob in (document['config'], *document['layers']):
            await self.blob(name, self.content.blobs[blob['digest']])
        return document

    async def image(self, name, tag, word, **more):
        return await self.put(name, tag, await self.manifest(name, word) | more)

    async def has(self, name, described, kind='manifests'):
        return (await self('HEAD', f'{name}/{kind}/{described["digest"]}')).status == 200


@pytest.fixture
async def served(tmp_path):
    async with aiohttp.ClientSession(skip_auto_headers=['Content-Type']) as http:
        registry = Served(tmp_path / 'images', http)
        async with serving(registry.env, Api(registry.storage, registry.uploads), registry.port):
            yield registry
