"""The dashboard and Swagger UI: static files that use the ordinary API from a browser.

The browser runs the modules in `kapi/ui/static/` as they are. Restart the API server to see a change.

- `api/`: requests, watches, rights, sign-in.
- `lib/`: state, routing, and functions over objects.
- `parts/`: shared components.
- `pages/`, `detail/`: the pages, and the tabs of an object.
- `vendor/`: libraries built from npm packages, with their licences.

In scripts/ui, `npm run format` formats and lints them, and `npm run vendor` follows a change of package.json.
"""
