"""The snippets of the manual."""

import re
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
NAMES = ("integrations", "install", "python-frameworks", "locks")
PAGES = "".join((REPOSITORY / f"docs/{page}.md").read_text() for page in NAMES)


def section(heading: str) -> str:
    """Returns the text under a second- or third-level heading, up to the next such heading."""
    [_, rest] = re.split(rf"\n###? {re.escape(heading)}\n", PAGES)
    return re.split(r"\n###? ", rest)[0]


def snippets(heading: str, language: str) -> list[str]:
    """Returns a section's code blocks in this language."""
    return re.findall(rf"^```{language}\n(.*?)^```", section(heading), re.DOTALL | re.MULTILINE)


def snippet(heading: str, language: str, changes: dict[str, str] | None = None) -> str:
    """Returns a section's only code block in this language. Each key of `changes` must occur once, and is replaced."""
    [code] = snippets(heading, language)
    for old, new in (changes or {}).items():
        assert code.count(old) == 1, f"expected {old!r} once in:\n{code}"
        code = code.replace(old, new)
    return code
