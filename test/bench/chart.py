"""Draws panels of measurements as SVG: a line through the medians, and a whisker from the smallest to the largest value."""
import math
import statistics
from html import escape

# A system has the same colour and mark in every plot: (colour on white, colour on black, path of the mark).
CIRCLE = "m-3.5,0a3.5,3.5 0 1,0 7,0a3.5,3.5 0 1,0 -7,0"
LOOKS = {"qlog": ("#0969da", "#58a6ff", CIRCLE),
         "replicated": ("#0a9396", "#56d4dd", "m0,-4.5l4.5,4.5l-4.5,4.5l-4.5,-4.5z"),
         "pgmq": ("#8250df", "#d2a8ff", "m-3,-3h6v6h-6z"),
         "pgq": ("#57606a", "#adb5bd", "m-4,-4l8,4l-8,4z"),
         "leasing": ("#bc4c00", "#ffa657", "m0,-4l4,8h-8z"),
         "deleting": ("#bf3989", "#ff9bce", "m0,4l4,-8h-8z")}
STYLE = """
svg { font: 12px system-ui, sans-serif; color: #424a53 } text, .mark { fill: currentColor } .paper { fill: #fff }
line { stroke: #888; opacity: .3 } polyline, .spread { fill: none; stroke: currentColor } polyline { stroke-width: 2 }
%s
@media (prefers-color-scheme: dark) { svg { color: #c9d1d9 } .paper { fill: #161b22 } %s }
""" % tuple(" ".join(f".{name} {{ color: {look[theme]} }}" for name, look in LOOKS.items()) for theme in (0, 1))
WIDTH, HEIGHT, TOP, BOTTOM = 800, 410, 102, 320


class Panel:
    """One pair of axes. `values` maps a system and then a step of the horizontal axis to the repeated measurements."""

    def __init__(self, title, axis, logarithmic=False):
        self.title, self.axis, self.logarithmic, self.values = title, axis, logarithmic, {}

    def add(self, system, step, value):
        self.values.setdefault(system, {}).setdefault(step, []).append(value)

    def ticks(self):
        """Return evenly spaced marks for the vertical axis. A linear axis begins at zero."""
        values = [value for steps in self.values.values() for repeats in steps.values() for value in repeats]
        if self.logarithmic:
            return [10 ** e for e in range(math.floor(math.log10(min(values))), math.floor(math.log10(max(values))) + 2)]
        step = next(m * 10 ** e for e in range(-3, 9) for m in (1, 2, 5) if m * 10 ** e * 6 >= max(values))
        return [step * i for i in range(math.ceil(max(values) / step) + 1)]


def number(value):
    return value if isinstance(value, str) else f"{value:,.10g}"


def text(x, y, content, more=""):
    return f'<text x="{x:.0f}" y="{y:.0f}" {more}>{escape(content)}</text>'


def draw_panel(panel, left, right):
    """Yield the elements of a panel. The systems are shifted a little, so that their whiskers stay apart."""
    steps = list(dict.fromkeys(step for steps in panel.values.values() for step in steps))
    ticks = panel.ticks()
    scale = math.log10 if panel.logarithmic else float

    def x(step):
        return left + (right - left) * (steps.index(step) + 0.5) / len(steps)

    def y(value):
        return round(BOTTOM - (BOTTOM - TOP) * (scale(value) - scale(ticks[0])) / (scale(ticks[-1]) - scale(ticks[0])), 1)

    title = panel.title + (" (log scale)" if panel.logarithmic else "")
    yield text((left + right) / 2, TOP - 14, title, 'text-anchor="middle" font-weight="600"')
    yield text((left + right) / 2, BOTTOM + 36, panel.axis, 'text-anchor="middle"')
    for step in steps:
        yield text(x(step), BOTTOM + 18, number(step), 'text-anchor="middle"')
    for tick in ticks:
        yield f'<line x1="{left}" x2="{right}" y1="{y(tick)}" y2="{y(tick)}"/>'
        yield text(left - 6, y(tick) + 4, number(tick), 'text-anchor="end"')
    for i, (system, measured) in enumerate(panel.values.items()):
        points = [(round(x(step) + 5 * (i - (len(panel.values) - 1) / 2)), y(statistics.median(repeats)), repeats)
                  for step, repeats in measured.items()]
        yield f'<g class="{system.name}"><polyline points="{" ".join(f"{at},{median}" for at, median, _ in points)}"/>'
        for at, median, repeats in points:
            yield (f'<path class="spread" d="M{at - 3},{y(min(repeats))}h6h-3V{y(max(repeats))}h-3h6"/>'
                   f'<path class="mark" d="M{at},{median}{LOOKS[system.name][2]}"/>')
        yield "</g>"


def draw(title, panels, captions):
    """Return the SVG text of the panels side by side, above two lines of captions."""
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{HEIGHT}" viewBox="0 0 {WIDTH} {HEIGHT}">',
             f"<style>{STYLE}</style>", f'<rect class="paper" width="{WIDTH}" height="{HEIGHT}" rx="8"/>',
             text(16, 30, title, 'font-size="17" font-weight="600"')]
    at = 22
    for system in dict.fromkeys(system for panel in panels for system in panel.values):
        parts.append(f'<g class="{system.name}"><path class="mark" d="M{at},52{LOOKS[system.name][2]}"/>'
                     f'{text(at + 10, 56, system.label)}</g>')
        at += 40 + 7 * len(system.label)
    width = WIDTH // len(panels)
    for i, panel in enumerate(panels):
        parts += draw_panel(panel, i * width + 84, (i + 1) * width - 16)
    parts += [text(16, HEIGHT - 28 + 16 * i, caption) for i, caption in enumerate(captions)]
    return "\n".join(parts + ["</svg>\n"])
