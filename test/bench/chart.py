"""Draws measurements as SVG. A mark is a median, and its whisker reaches from the smallest to the largest value."""
import math
import statistics
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from html import escape

# Each system has one label, and one colour each for light and dark pages, in all plots.
LOOKS = {"qlog": ("qlog", "#0969da", "#58a6ff"), "table": ("SKIP LOCKED table", "#bc4c00", "#ffa657"), "pgmq": ("pgmq", "#8250df", "#d2a8ff"),
         "redis": ("Redis Streams", "#1a7f37", "#56d364"), "SELECT 1": ("SELECT 1", "#6e7781", "#adb5bd")}
STYLE = """
svg { font: 13px system-ui, sans-serif; color: #424a53 } text, circle, .bar { fill: currentColor } .paper { fill: #fff }
line { stroke: #888; opacity: .3 } .band { fill: #888; opacity: .14 } .bar { opacity: .55 }
polyline, path { fill: none; stroke: currentColor } polyline { stroke-width: 2.2; stroke-linejoin: round }
%s
@media (prefers-color-scheme: dark) { svg { color: #c9d1d9 } .paper { fill: #161b22 } %s }
""" % tuple(" ".join(f".s{i} {{ color: {look[theme]} }}" for i, look in enumerate(LOOKS.values())) for theme in (1, 2))
WIDTH, TOP, BOTTOM = 800, 84, 310


@dataclass
class Panel:
    """One pair of axes. A series maps places on the horizontal axis, which begins at 0, to the values measured there."""
    title: str
    series: dict[str, dict[float, list[float]]]
    end: float
    labels: dict[float, str]
    logarithmic: bool = False
    band: tuple[float, float, str] | None = None


def text(x: float, y: float, content: str, anchor: str = "start", more: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" {more}>{escape(content)}</text>'


def group(system: str, *parts: str) -> str:
    return f'<g class="s{list(LOOKS).index(system)}">{"".join(parts)}</g>'


def linear_ticks(highest: float, most: int = 6) -> list[float]:
    step = next(m * 10.0 ** e for e in range(-3, 12) for m in (1, 2, 5) if m * 10.0 ** e * most >= highest)
    return [step * i for i in range(math.ceil(highest / step) + 1)]


def logarithmic_ticks(lowest: float, highest: float) -> list[float]:
    ticks = [m * 10.0 ** e for e in range(-3, 12) for m in (1, 2, 5)]
    return ticks[sum(tick <= lowest for tick in ticks) - 1:sum(tick < highest for tick in ticks) + 1]


def draw_panel(panel: Panel, left: float, right: float) -> Iterator[str]:
    values = [value for series in panel.series.values() for repeats in series.values() for value in repeats]
    ticks = logarithmic_ticks(min(values), max(values)) if panel.logarithmic else linear_ticks(max(values))

    def scale(value: float) -> float:
        return math.log10(value) if panel.logarithmic else value

    def x(place: float) -> float:
        return round(left + (right - left) * place / panel.end, 1)

    def y(value: float) -> float:
        return round(BOTTOM - (BOTTOM - TOP) * (scale(value) - scale(ticks[0])) / (scale(ticks[-1]) - scale(ticks[0])), 1)

    yield text(left, TOP - 12, panel.title + (" (log scale)" if panel.logarithmic else ""))
    if panel.band:
        begin, end, label = panel.band
        yield f'<rect class="band" x="{x(begin)}" y="{TOP - 28}" width="{x(end) - x(begin):.1f}" height="{BOTTOM - TOP + 28}"/>'
        yield text(x((begin + end) / 2), TOP - 10, label, "middle")
    for place, label in panel.labels.items():
        yield text(x(place), BOTTOM + 20, label, "middle")
    for tick in ticks:
        yield f'<line x1="{left}" x2="{right}" y1="{y(tick)}" y2="{y(tick)}"/>' + text(left - 8, y(tick) + 4, f"{tick:,.10g}", "end")
    for system, series in panel.series.items():
        points = " ".join(f"{x(place)},{y(statistics.median(repeats))}" for place, repeats in series.items())
        marks = (f'<circle cx="{x(place)}" cy="{y(statistics.median(repeats))}" r="3"/>'
                 f'<path d="M{x(place)},{y(min(repeats))}h-5h10h-5V{y(max(repeats))}h-5h10"/>'
                 for place, repeats in series.items() if len(repeats) > 1)
        yield group(system, f'<polyline points="{points}"/>', *marks)


def picture(title: str, systems: Sequence[str], parts: Sequence[str], height: int) -> str:
    """Add the title and the legend. The picture has its own background, in case the page's theme is not the system's."""
    legend, at = [], 22
    for system in systems:
        label = LOOKS[system][0]
        legend.append(group(system, f'<circle cx="{at}" cy="{height - 22}" r="5"/>', text(at + 11, height - 17, label, more='font-weight="600"')))
        at += 44 + 8 * len(label)
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}">',
                      f"<style>{STYLE}</style>", f'<rect class="paper" width="{WIDTH}" height="{height}" rx="8"/>',
                      text(16, 32, title, more='font-size="17" font-weight="600"'), *legend, *parts, "</svg>\n"])


def lines(title: str, *panels: Panel) -> str:
    width = WIDTH // len(panels)
    parts = [part for i, panel in enumerate(panels) for part in draw_panel(panel, i * width + 76, (i + 1) * width - 28)]
    return picture(title, list(panels[0].series), parts, BOTTOM + 66)


def bars(title: str, rows: dict[str, dict[str, list[float]]]) -> str:
    """Draw a bar for each system in each row, with a rule at 1."""
    left, right, top = 310, WIDTH - 48, 54
    ticks = linear_ticks(max(max(values) for row in rows.values() for values in row.values()), 12)

    def x(value: float) -> float:
        return round(left + (right - left) * value / ticks[-1], 1)

    parts, y = [], top + 4
    for label, row in rows.items():
        parts.append(text(left - 10, y + 6.5 * len(row) + 4, label, "end"))
        for system, values in row.items():
            median = statistics.median(values)
            parts.append(group(system, f'<rect class="bar" x="{left}" y="{y}" width="{x(median) - left:.1f}" height="11"/>',
                               f'<path d="M{x(min(values))},{y + 2}v7v-3.5H{x(max(values))}v-3.5v7"/>',
                               text(x(max(*values, 1)) + 6, y + 10, f"{median:.1f}", more='font-size="11"')))
            y += 13
        y += 10
    grid = [f'<line x1="{x(tick)}" x2="{x(tick)}" y1="{top}" y2="{y}"/>' + text(x(tick), y + 16, f"{tick:g}", "middle") for tick in ticks]
    systems = list(dict.fromkeys(system for row in rows.values() for system in row))
    return picture(title, systems, [*grid, *parts, f'<path d="M{x(1)},{top}V{y}"/>'], y + 56)
