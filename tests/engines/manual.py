"""The snippets of docs/integrations.md."""

import re
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
PAGE = (REPOSITORY / "docs/integrations.md").read_text()


def section(heading: str) -> str:
    """Returns the text under a third-level heading."""
    return PAGE.split(f"\n### {heading}\n")[1].split("\n### ")[0]


def snippet(heading: str, language: str, changes: dict[str, str] | None = None) -> str:
    """Returns a section's only code block in this language. Each key of `changes` must occur once, and is replaced."""
    [code] = re.findall(rf"^```{language}\n(.*?)^```", section(heading), re.DOTALL | re.MULTILINE)
    for old, new in (changes or {}).items():
        assert code.count(old) == 1, f"expected {old!r} once in:\n{code}"
        code = code.replace(old, new)
    return str(code)
