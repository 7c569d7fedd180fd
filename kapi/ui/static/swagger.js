// Swagger UI over the server's OpenAPI v3 documents, with the dashboard's sign-in.

import { authorization, request, url } from './api/client.js';
import { resume, user } from './api/session.js';
import { mayHaveLargeNumber } from './lib/objects.js';

const select = document.querySelector('#group');
const main = document.querySelector('#swagger');

function withCredentials(call) {
  if (new URL(call.url, location).origin === location.origin) Object.assign(call.headers, authorization());
  return call;
}

/** Swagger UI indents JSON by way of JavaScript's numbers. So it gets an answer with larger ones as plain text. */
function exactly(Body, { React }) {
  return (props) => {
    const large = /json/.test(props.contentType) && mayHaveLargeNumber(props.content);
    return React.createElement(Body, large ? { ...props, contentType: 'text/plain' } : props);
  };
}

async function show() {
  history.replaceState(null, '', `?group=${select.value}`);
  const spec = await request(`/openapi/v3/${select.value}`);
  globalThis.SwaggerUIBundle({
    domNode: main,
    spec: { ...spec, servers: [{ url: url('/').href.slice(0, -1) }] },
    validatorUrl: null,
    defaultModelsExpandDepth: 0,
    defaultModelRendering: 'model',
    requestInterceptor: withCredentials,
    plugins: [() => ({ wrapComponents: { responseBody: exactly } })],
  });
}

async function start() {
  await resume();
  if (!user.value) return location.replace('../ui/#/?next=swagger');
  const wanted = new URLSearchParams(location.search).get('group') ?? 'api/v1';
  const groups = Object.keys((await request('/openapi/v3')).paths).sort();
  select.append(...groups.map((name) => new Option(name, name, false, name === wanted)));
  await show();
}

const report = (error) => main.replaceChildren(error.message);
select.addEventListener('change', () => show().catch(report));
start().catch(report);
