#!/usr/bin/python3
"""Draws docs/images/benchmarks.svg from tests/bench/results.json, and prints those results as a Markdown table.

Files from `./dev bench --json FILE` are first merged into results.json. A row of a later file replaces the whole stored
row, so both sides of a ratio always come from one run.
"""

import argparse
import json
import pathlib
import statistics

HERE = pathlib.Path(__file__).resolve().parent
RESULTS = HERE / "results.json"
CHART = HERE.parents[1] / "docs" / "images" / "benchmarks.svg"

SYSTEMS = {"quorald": "Quoral", "etcd": "etcd"}
UNITS = {"rate": "/s", "cpu": "CPU s/100k", "p50": "p50 ms", "p99": "p99 ms"}
# Each section has its own scale. A pair of bars is (label, row, measure).
SECTIONS = {
    "Requests per second, 256 in flight": [
        ("Put, three members, TLS and auth", "secured: put @256", "rate"),
        ("Get, three members, TLS and auth", "secured: get @256", "rate"),
        ("Put, three members, one key", "3 members: put @256", "rate"),
        ("Get, three members, one key", "3 members: get from leader @256", "rate"),
        ("Put, one member", "put 1M random @256", "rate"),
        ("Get, one member", "get 1M random @256", "rate")],
    "Operations per second, one at a time, three members": [
        ("Put, TLS and auth", "secured: put @1", "rate"),
        ("The same through a follower", "secured: put through a follower @1", "rate"),
        ("Put to the leader", "3 members: put @1", "rate"),
        ("Put through a follower", "3 members: put through a follower @1", "rate"),
        ("Lock handoff", "3 members: lock handoff", "rate")],
    "Ranges per second": [("1,000 keys, one member", "range 1000 keys", "rate")],
    "Milliseconds from a put to a watcher on a follower (lower is better)": [
        ("Median, TLS and auth, over ZeroMQ", "secured: put to a subscriber on a follower", "p50"),
        ("Median", "3 members: put to a watcher on a follower", "p50"),
        ("p99", "3 members: put to a watcher on a follower", "p99")],
    "Allocated memory in MiB (lower is better)": [("A million keys", "memory with 1M values", "RssAnon MiB")],
}
HEADLINE = {row for bars in SECTIONS.values() for _, row, _ in bars}
# The sizes that the names of the rows and the chart state.
FULL_SIZE = {"quick": False, "keys": 1000000, "subscribers": 5000, "value_bytes": 256}
WIDTH, MARGIN, BARS_LEFT, LONGEST_BAR, BAR_HEIGHT = 760, 20, 275, 360, 14

# The chart has its own background, so it is readable even where the page's theme differs from the browser's.
STYLE = """<style>
  text { font: 14px sans-serif; fill: #1f2328 }
  .heading { font-weight: bold }
  .background { fill: #ffffff; stroke: #d1d9e0 }
  .quoral { fill: #0969da }
  .etcd { fill: #8c959f }
  @media (prefers-color-scheme: dark) {
    text { fill: #e6edf3 }
    .background { fill: #0d1117; stroke: #3d444d }
    .quoral { fill: #4493f8 }
    .etcd { fill: #6e7681 }
  }
</style>"""


def number(value):
    if value is None:
        return ""
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def merge(stored, run):
    """Adds the rows of a run to the stored results. Raises ValueError if they are not comparable."""
    if "baseline" in run["versions"] or any(run["options"][name] != size for name, size in FULL_SIZE.items()):
        raise ValueError("only runs with the default sizes and without --baseline can be stored")
    for system, version in run["versions"].items():
        if stored["versions"].setdefault(system, version) != version:
            raise ValueError(f"it measured {system} {version}, but the stored results are of "
                             f"{stored['versions'][system]}; delete {RESULTS.name} to start over")
    for row, systems in run["results"].items():
        stored["results"][row] = {
            system: {measure: [float(f"{value:.6g}") for value in values] for measure, values in measures.items()}
            for system, measures in systems.items()}


def serialize(stored):
    """Returns JSON with one line per row."""
    rows = ",\n".join(json.dumps(row) + ":" + json.dumps(systems, separators=(",", ":"))
                      for row, systems in stored["results"].items())
    return '{"versions":%s,"results":{\n%s\n}}\n' % (json.dumps(stored["versions"]), rows)


def rounds(stored, row, measure):
    """Returns Quoral's and etcd's values. A list is empty if that system was not measured."""
    return [stored["results"].get(row, {}).get(system, {}).get(measure, []) for system in SYSTEMS]


def table(stored):
    """Returns the medians and their ratios as Markdown."""
    lines = ["| Row | Measure | Quoral | etcd | Quoral / etcd | Rounds |", "|---|---|--:|--:|--:|--:|"]
    for row, systems in stored["results"].items():
        for measure in dict.fromkeys(measure for measures in systems.values() for measure in measures):
            both = rounds(stored, row, measure)
            quoral, etcd = (statistics.median(values) if values else None for values in both)
            ratio = quoral / etcd if quoral is not None and etcd else None
            cells = (quoral, etcd, ratio, min(len(values) for values in both if values))
            lines.append("| " + " | ".join([row, UNITS.get(measure, measure), *map(number, cells)]) + " |")
    return "\n".join(lines)


def draw(stored):
    """Returns the chart as SVG. It omits rows that were not measured on both systems."""
    title = " and ".join(f"{SYSTEMS[system]} {version}" for system, version in stored["versions"].items())
    title += ": medians, with 256-byte values"
    y = 32
    shapes = [f'<text x="{MARGIN}" y="{y}">{title}</text>']
    for heading, bars in SECTIONS.items():
        medians = {label: list(map(statistics.median, both))
                   for label, row, measure in bars if all(both := rounds(stored, row, measure))}
        if not medians:
            continue
        highest = max(map(max, medians.values()))
        y += 30
        shapes.append(f'<text x="{MARGIN}" y="{y}" class="heading">{heading}</text>')
        for label, pair in medians.items():
            y += 9
            shapes.append(f'<text x="{MARGIN}" y="{y + BAR_HEIGHT + 6}">{label}</text>')
            for name, value in zip(SYSTEMS.values(), pair):
                length = round(LONGEST_BAR * value / highest)
                shapes.append(f'<rect x="{BARS_LEFT}" y="{y}" width="{length}" height="{BAR_HEIGHT}" '
                              f'class="{name.lower()}"/>')
                shapes.append(f'<text x="{BARS_LEFT + length + 6}" y="{y + 12}">{name} {number(value)}</text>')
                y += BAR_HEIGHT + 2
    height = y + MARGIN
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}">',
        "<!-- Generated by tests/bench/chart.py. Do not edit. -->",
        f"<title>{title}</title>",
        STYLE,
        f'<rect x="0.5" y="0.5" width="{WIDTH - 1}" height="{height - 1}" rx="6" class="background"/>',
        *shapes,
        "</svg>\n"])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("runs", nargs="*" if RESULTS.exists() else "+", metavar="FILE", type=pathlib.Path)
    stored = json.loads(RESULTS.read_text("utf-8")) if RESULTS.exists() else {"versions": {}, "results": {}}
    for path in parser.parse_args().runs:
        try:
            merge(stored, json.loads(path.read_text("utf-8")))
        except (OSError, ValueError) as error:
            parser.error(f"{path}: {error}")
    RESULTS.write_text(serialize(stored), "utf-8")
    CHART.write_text(draw(stored), "utf-8")
    print(table(stored))


if __name__ == "__main__":
    main()
