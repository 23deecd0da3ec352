"""Draws the SVG bar chart of `docs/benchmarks.md`, with a dark mode and a text alternative."""

from html import escape

STYLE = """
    svg { font: 13px system-ui, sans-serif; }
    .paper { fill: #ffffff } text { fill: #1f2328 } .spread { stroke: #1f2328 }
    .alone { fill: #8c959f } .service { fill: #2da44e }
    @media (prefers-color-scheme: dark) {
        .paper { fill: #0d1117 } text { fill: #e6edf3 } .spread { stroke: #e6edf3 }
        .alone { fill: #6e7681 } .service { fill: #3fb950 }
    }"""
WIDTH, LABELS, BAR, GAP = 860, 330, 20, 14


def bars(title, groups):
    """A bar for each line of each group: its name, the median, the least and the most."""
    most = max(top for lines in groups.values() for *_, top in lines)
    scale = (WIDTH - LABELS - 80) / most
    shapes, y = [], 40
    for group, lines in groups.items():
        shapes.append(f'<text x="16" y="{y + 14}" font-weight="600">{escape(group)}</text>')
        y += BAR + 2
        for name, middle, least, top in lines:
            length, line = middle * scale, y + BAR / 2 - 1
            kind = "service" if name.startswith("the service") else "alone"
            shapes += [
                f'<text x="{LABELS - 8}" y="{y + 14}" text-anchor="end">{escape(name)}</text>',
                f'<rect class="{kind}" x="{LABELS}" y="{y}" width="{length:.1f}" height="{BAR - 3}"/>',
                f'<path class="spread" d="M{LABELS + least * scale:.1f} {line}H{LABELS + top * scale:.1f}"/>',
                f'<text x="{LABELS + top * scale + 8:.1f}" y="{y + 14}">{middle:,.0f}</text>',
            ]
            y += BAR
        y += GAP
    told = "; ".join(
        f"{group}: " + ", ".join(f"{name} {middle:,.0f}" for name, middle, *_ in lines)
        for group, lines in groups.items()
    )
    return f"""<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {y}" role="img" aria-labelledby="title told">
<title id="title">{escape(title)}</title>
<desc id="told">{escape(told)}</desc>
<style>{STYLE}
</style>
<rect class="paper" width="{WIDTH}" height="{y}" rx="6"/>
<text x="16" y="24" font-weight="600">{escape(title)}</text>
{chr(10).join(shapes)}
</svg>
"""
