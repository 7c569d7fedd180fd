"""A plain aiohttp server that returns a fixed pod, with the API server's flags, event loop and TLS settings."""

import asyncio
import sys

import structlog
from aiohttp import web

from bench.api.harness import pod
from kapi.app import tls_context
from kapi.config import ApiConfig
from kcore import process
from kcore.env import Env
from kcore.ip import split_address


async def run(config: ApiConfig, env: Env, ready: process.Ready) -> None:
    body = pod('floor')

    async def answer(_: web.BaseRequest) -> web.Response:
        return web.Response(body=body, content_type='application/json')

    handler = web.Server(answer, access_log=None)
    server = await env.net.listen(handler, *split_address(config.listen), tls=tls_context(config, env))
    structlog.get_logger().info('serving', address='{}:{}'.format(*server.address))
    ready()
    await asyncio.Event().wait()


if __name__ == '__main__':
    sys.exit(process.main('floor', run, ApiConfig.load(prog='floor')))
