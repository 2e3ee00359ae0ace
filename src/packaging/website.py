#!/usr/bin/python3
"""Builds the documentation into build/site with MkDocs. "make site" calls it at the top of the tree.

The site has README.md, the manual and every file that their links lead to, at the same paths as in the tree.
doc/README.md gives the menu.
"""
import os
import re
import shutil
import textwrap
from pathlib import Path

import yaml
from mkdocs.__main__ import cli

PAGES = Path("build/site-pages")
STYLE = """
.md-grid { max-width: 68rem }
.md-typeset td code { word-break: normal }
.md-typeset table:not([class]) th { min-width: 0 }
"""


def anchor(heading, separator):
    """Make an anchor as GitHub does, so that the same links work in both places."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", separator)


def convert(text):
    """Translate the parts of GitHub's Markdown that MkDocs reads differently."""
    text = re.sub(r"^   ```.*?^   ```", lambda code_in_list: textwrap.indent(code_in_list[0], " "), text, flags=re.M | re.S)
    text = re.sub(r"^```hex (.*)", r'```text title="\1"', text, flags=re.M)
    return re.sub(r"^```output$", "```text", text, flags=re.M)


def gather(path):
    """Copy a file into PAGES, and then the files that it links to."""
    copy = PAGES / path
    if copy.exists():
        return
    copy.parent.mkdir(parents=True, exist_ok=True)
    if path.suffix != ".md":
        shutil.copyfile(path, copy)
        return
    text = path.read_text()
    copy.write_text(convert(text))
    # Code such as Queue[Mail](...) only looks like a link.
    prose = re.sub(r"^ *```.*?^ *```$|`[^`\n]*`", "", text, flags=re.M | re.S)
    for link in re.findall(r"\]\((?!https?:|mailto:)([^)#]+)", prose):
        gather(Path(os.path.normpath(path.parent / link)))


def menu():
    """Return the headings and the listed pages of doc/README.md as a tree."""
    levels = [[{"Home": [{"Overview": "README.md"}, {"All pages": "doc/README.md"}]}]]
    for line in Path("doc/README.md").read_text().splitlines():
        if heading := re.match(r"#(#+) (.*)", line):
            levels[len(heading[1]):] = [[]]
            levels[-2].append({heading[2]: levels[-1]})
        elif page := re.match(r"- \[(.*?)\]\((.*?)\)", line):
            levels[-1].append({page[1]: os.path.normpath("doc/" + page[2])})
    return levels[0]


def palette(system, scheme):
    return {"media": f"(prefers-color-scheme: {system})", "scheme": scheme, "primary": "indigo",
            "toggle": {"icon": "material/theme-light-dark", "name": "Switch between light and dark"}}


def main():
    shutil.rmtree(PAGES, ignore_errors=True)
    for page in [Path("README.md"), *Path("doc").glob("*.md"), *Path("doc").glob("*/*.md")]:
        gather(page)
    (PAGES / "site.css").write_text(STYLE)
    Path("build/mkdocs.yml").write_text(yaml.dump({
        "site_name": "qlog for PostgreSQL", "docs_dir": PAGES.name, "site_dir": "site", "use_directory_urls": False,
        "nav": menu(), "extra_css": ["site.css"],
        "theme": {"name": "material", "font": False, "features": ["navigation.tabs", "navigation.sections", "toc.integrate"],
                  "palette": [palette("light", "default"), palette("dark", "slate")]},
        "markdown_extensions": ["pymdownx.highlight", "pymdownx.superfences", {"toc": {"permalink": True, "slugify": anchor}}]}))
    cli(["build", "--strict", "--config-file", "build/mkdocs.yml"], standalone_mode=False)
    print("Open build/site/index.html. To search it too, serve it: python3 -m http.server -b 127.0.0.1 -d build/site")


main()
