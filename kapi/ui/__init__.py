"""The dashboard and Swagger UI: static files that use the ordinary API from a browser.

The browser runs the modules in `kapi/ui/static/` as they are. Restart the API server to see a change.

- `api/`: requests, watches, writes, rights, sign-in.
- `lib/`: state, routing, and functions over objects.
- `parts/`: shared components.
- `pages/`, `detail/`: the pages, and the tabs of an object.
- `vendor/`: libraries built from npm packages, with their licences.

In scripts/ui, `npm run format` formats and lints them, and `npm run vendor` follows a change of package.json.

The browser has no YAML parser: `api/yaml.js` asks `texts.py`. It reads JSON with `fromJson` of `lib/objects.js`, which
keeps the digits of 64-bit integers.

`api/live.js` keeps lists current, and `lib/health.js` gives an object one colour for all views. A token is kept in the
tab's session storage. A new tab gets it from an open one, and signing out applies to all of them.

The views have limits beyond those in docs/run/dashboard.md. A graph keeps 720 samples, and a page of Helm has 100
releases or revisions. An unpacked release may have 16 MiB, and 500 of its objects are shown. A log line is cut at
16,384 characters.
"""
