"""Collects the sources of the documentation site: `collect.py DIRECTORY MERMAID_SCRIPT`.

The pages are the repository's own Markdown files, which docs/SUMMARY.md lists. They lie in several
directories and link to source code, while mdBook wants one directory that has only pages. So this
script copies each page and its images to the same path below DIRECTORY/src.

A link to any other file of the repository leads to REPOSITORY_URL, such as
https://github.com/OWNER/NAME/blob/main, or to this checkout if that variable is not set.
"""

import os
import re
import shutil
import sys
from pathlib import Path

SITE = Path(__file__).resolve().parent
ROOT = SITE.parent.parent
SUMMARY = ROOT / "docs/SUMMARY.md"
REPOSITORY_URL = os.environ.get("REPOSITORY_URL", ROOT.as_uri())

# Excluding ":" skips absolute URLs, and a leading "#" stays on its page.
RELATIVE_LINK = re.compile(r"\]\(([^():\s#]+)(#[^()\s]*)?\)")
LISTED_PAGE = re.compile(r"\[([^]]+)\]\(([^()]+)\)")
IMAGES = {".png", ".svg"}


def path_on_site(file):
    """Where a listed file is on the site. For example, .env.example becomes env.example.md."""
    path = file.relative_to(ROOT)
    if path.suffix == ".md":
        return path

    return path.with_name(path.name.lstrip(".") + ".md")


def link_on_site(page, link, pages, destination):
    """What a link of a page becomes on the site. An image is copied there."""
    target = (page.parent / link).resolve()
    if target / "README.md" in pages:
        target = target / "README.md"

    if target in pages:
        return os.path.relpath(ROOT / path_on_site(target), page.parent)

    if target.suffix in IMAGES and target.exists():
        copy = destination / target.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(target, copy)
        return link

    return f"{REPOSITORY_URL}/{target.relative_to(ROOT)}"


def text_on_site(page, pages, destination):
    """A page's Markdown with the site's links. A file that is not Markdown becomes a code block."""
    text = page.read_text()
    if page.suffix != ".md":
        return f"# {pages[page]}\n\nThis is the file `{page.relative_to(ROOT)}`.\n\n```sh\n{text}```\n"

    def replace(found):
        return f"]({link_on_site(page, found[1], pages, destination)}{found[2] or ''})"

    return RELATIVE_LINK.sub(replace, text)


def main(directory, mermaid):
    summary = SUMMARY.read_text()
    pages = {(SUMMARY.parent / link).resolve(): title for title, link in LISTED_PAGE.findall(summary)}

    unlisted = sorted(set(SUMMARY.parent.rglob("*.md")) - set(pages) - {SUMMARY})
    if unlisted:
        sys.exit(f"Add these pages to docs/SUMMARY.md: {', '.join(str(page.relative_to(ROOT)) for page in unlisted)}")

    shutil.rmtree(directory, ignore_errors=True)
    destination = directory / "src"
    for page in pages:
        copy = destination / path_on_site(page)
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_text(text_on_site(page, pages, destination))

    def from_root(found):
        return f"[{found[1]}]({path_on_site((SUMMARY.parent / found[2]).resolve())})"

    (destination / "SUMMARY.md").write_text(LISTED_PAGE.sub(from_root, summary))
    shutil.copy(mermaid, destination)
    for name in ["book.toml", "site.css", "site.js"]:
        shutil.copy(SITE / name, directory)


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
