# Sourced by the entry points: sets $root and defines `bootstrap`, which runs our Python with the first interpreter
# of the release in .python-version ($PYTHON, if given, decides).
root=$(cd "$(dirname "$0")/.." && pwd)
bootstrap() {
    read -r release <"$root/.python-version"
    for candidate in ${PYTHON:-python$release python3 python}; do
        if "$candidate" -c "import sys; sys.exit('%d.%d' % sys.version_info[:2] != '$release')" 2>/dev/null; then
            exec "$candidate" "$root/scripts/bootstrap.py" "$@"
        fi
    done
    found="${PYTHON:-python3} is not on the PATH"
    for candidate in ${PYTHON:-python python3}; do
        if version=$("$candidate" --version 2>&1); then
            found="$candidate is $version"
        fi
    done
    echo "kubeling: needs Python $release, and $found. To get it: uv python install $release" >&2
    exit 1
}
