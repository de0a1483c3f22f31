"""A server with OpenTelemetry's aiohttp instrumentation. Usage: app.py PORT"""

import asyncio
import logging
import sys

from aiohttp import web
from opentelemetry import metrics
from opentelemetry.exporter.prometheus import PrometheusMetricReader
from opentelemetry.instrumentation.aiohttp_server import AioHttpServerInstrumentor
from opentelemetry.sdk.metrics import MeterProvider
from prometheus_client import generate_latest

# Long enough that a busy machine does not make a release look 1.5 times slower.
LATENCY_SECONDS = 0.2


async def answer(_request):
    await asyncio.sleep(LATENCY_SECONDS)
    return web.Response(text="ok")


async def fail(_request):
    # The client gets a 500, which aiohttp sends after the instrumentation has recorded the request.
    raise RuntimeError("the release has a bug")


async def export(_request):
    return web.Response(body=generate_latest(), content_type="text/plain")


logging.getLogger("aiohttp.server").setLevel(logging.CRITICAL)
metrics.set_meter_provider(MeterProvider(metric_readers=[PrometheusMetricReader()]))
AioHttpServerInstrumentor().instrument()
app = web.Application()
app.add_routes([web.get("/ok", answer), web.get("/fail", fail), web.get("/metrics", export)])
web.run_app(app, host="127.0.0.1", port=int(sys.argv[1]), print=None)
