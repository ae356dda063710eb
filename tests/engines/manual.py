"""The snippets of the manual, and the example files that it links to."""

import re
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
NAMES = ("integrations", "install", "python")
PAGES = "".join((REPOSITORY / f"docs/{page}.md").read_text() for page in NAMES)


def section(heading: str) -> str:
    """Returns the text under a second- or third-level heading, up to the next such heading."""
    [_, rest] = re.split(rf"\n###? {re.escape(heading)}\n", PAGES)
    return re.split(r"\n###? ", rest)[0]


def snippets(heading: str, language: str) -> list[str]:
    """Returns a section's code blocks in this language."""
    return re.findall(rf"^```{language}\n(.*?)^```", section(heading), re.DOTALL | re.MULTILINE)


def changed(code: str, changes: dict[str, str] | None) -> str:
    """Returns the code with each key of `changes` replaced. Each must occur once."""
    for old, new in (changes or {}).items():
        assert code.count(old) == 1, f"expected {old!r} once in:\n{code}"
        code = code.replace(old, new)
    return code


def snippet(heading: str, language: str, changes: dict[str, str] | None = None) -> str:
    """Returns a section's only code block in this language."""
    [code] = snippets(heading, language)
    return changed(code, changes)


def example(name: str, changes: dict[str, str] | None = None) -> str:
    """Returns a file of `examples/integrations`."""
    return changed((REPOSITORY / "examples/integrations" / name).read_text(), changes)
