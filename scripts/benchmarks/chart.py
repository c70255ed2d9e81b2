"""Draws the results of `scripts/bench --json FILE` as an SVG bar chart on standard output.

python3 scripts/benchmarks/chart.py "One node=one.json" "Three nodes=three.json" > docs/images/performance.svg
"""

import json
import math
import sys
from html import escape
from pathlib import Path

WIDTH, LABEL_WIDTH, ROW_HEIGHT = 720, 200, 18
# The axis is logarithmic, so that half the speed and twice the speed have bars of the same length.
TICKS = (0.125, 0.25, 0.5, 1, 2, 4, 8)
FASTER, SLOWER, GRID = "#2a7f62", "#c8702a", "#d0d4d9"


def position(ratio: float) -> float:
    clamped = min(max(ratio, TICKS[0]), TICKS[-1])
    share = math.log(clamped / TICKS[0]) / math.log(TICKS[-1] / TICKS[0])
    return LABEL_WIDTH + 40 + share * (WIDTH - LABEL_WIDTH - 80)


def text(x: float, y: int, words: str, anchor: str, weight: str = "normal") -> str:
    return f'<text x="{x:.0f}" y="{y}" text-anchor="{anchor}" font-weight="{weight}">{escape(words)}</text>'


def bar(y: int, name: str, ratio: float) -> list[str]:
    left, right = sorted((position(1), position(ratio)))
    colour, x, anchor = (FASTER, right + 5, "start") if ratio >= 1 else (SLOWER, left - 5, "end")
    return [
        text(LABEL_WIDTH, y, name, "end"),
        f'<rect x="{left:.0f}" y="{y - 11}" width="{max(right - left, 1):.0f}" height="13" fill="{colour}"/>',
        text(x, y, f"{ratio:.2f}" if ratio else "failed", anchor),
    ]


def draw(sections: dict[str, dict[str, float]]) -> str:
    shapes, y = [], 44
    for title, ratios in sections.items():
        y += ROW_HEIGHT + 6
        shapes.append(text(12, y, title, "start", "bold"))
        for name, ratio in ratios.items():
            y += ROW_HEIGHT
            shapes += bar(y, name, ratio)
    height = y + ROW_HEIGHT
    axis = [text(position(1), 20, "Cairn's speed as a multiple of PostgreSQL's", "middle", "bold")]
    for tick in TICKS:
        axis.append(f'<path d="M{position(tick):.0f} 50V{height - 8}" stroke="{GRID}"/>')
        axis.append(text(position(tick), 44, f"{tick:g}", "middle"))
    attributes = f'width="{WIDTH}" height="{height}" font-family="sans-serif" font-size="12"'
    svg = f'<svg xmlns="http://www.w3.org/2000/svg" {attributes}>'
    return "\n".join([svg, '<rect width="100%" height="100%" fill="white"/>', *axis, *shapes, "</svg>"])


if __name__ == "__main__":
    files = dict(argument.split("=", 1) for argument in sys.argv[1:])
    print(draw({title: json.loads(Path(file).read_text()) for title, file in files.items()}))
