#!/usr/bin/python3
"""Builds the documentation into build/site with MkDocs. "make site" calls it at the top of the tree.

The site has README.md and the pages, pictures and programs that its links lead to, but not the pages for developers.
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
FOR_DEVELOPERS = ("doc/internals/", "test/")
PICTURES = (".png", ".svg")
# Code such as Queue[Mail](...) only looks like a link, so the first two alternatives pass over it.
LINK = re.compile(r"^ *```.*?^ *```$|`[^`\n]*`|\[(?P<text>[^]\n]*)\]\((?!https?:|mailto:)(?P<path>[^)#]+)(?P<anchor>[^)]*)\)", re.M | re.S)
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
    return re.sub(r"^```output$", "```text", text, flags=re.M)


def follow(link, page):
    """Gather the target of a link, and return the link as the site has it."""
    if not link["path"]:
        return link[0]
    target = Path(os.path.normpath(page.parent / link["path"]))
    if str(target).startswith(FOR_DEVELOPERS):
        return f"{link['text']} (`{target}`)"
    return f"[{link['text']}]({Path(link['path']).with_name(gather(target).name)}{link['anchor']})"


def gather(path):
    """Copy a file into PAGES, with the files that it links to, and return the copy. A program becomes a page of its own."""
    copy = PAGES / (path if path.suffix in (".md", *PICTURES) else f"{path}.md")
    if copy.exists():
        return copy
    copy.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(path, copy)
    if path.suffix == ".md":
        copy.write_text(convert(LINK.sub(lambda link: follow(link, path), path.read_text())))
    elif path.suffix not in PICTURES:
        copy.write_text(f"# {path.name}\n\n````{path.suffix[1:].replace('mjs', 'js').replace('mts', 'ts')}\n{path.read_text()}````\n")
    return copy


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
    gather(Path("README.md"))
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
