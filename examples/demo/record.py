#!/usr/bin/env python3
"""Runs the demo in a pseudo-terminal and records its output as an animated SVG for the README (docs/images/demo.svg).

  examples/demo/record.py [FILE]

The text and timing come from the real run, except that idle periods are capped at one second, and that the animation
starts when the limits are full. The terminal emulator supports only the escape sequences that the demo uses (see
progress.rs). Viewers without animation show the last frame.
"""

import codecs
import fcntl
import html
import os
import pathlib
import pty
import re
import struct
import subprocess
import sys
import termios
import time

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
COMMAND = ["cargo", "run", "--quiet", "--example", "demo"]
PROMPT = "$ cargo run --example demo"
COLUMNS, ROWS = 110, 30
PAUSE_MAX = 1.0
# How long the last frame is displayed before the animation repeats, in seconds.
END = 6.0
CHARACTER, LINE, MARGIN = 8.4, 20, 16
COLOURS = {"": "#c9d1d9", "2": "#6e7681", "31": "#f85149", "32": "#3fb950", "33": "#d29922"}
# The characters of a running and a waiting pod.
RUNNING, WAITING = "█", "░"
ESCAPE = re.compile(r"\x1b\[(\d*)([A-Za-z])|(\r)|(\n)|([^\x1b\r\n]+)")

# A version of a line: its row, the times from and until which it is displayed, and its (colour, text) runs.
Line = tuple[int, float, float, list[tuple[str, str]]]


class Screen:
    """A minimal terminal emulator: lines of (colour, text) runs, and the time at which each line last changed."""

    def __init__(self):
        self.lines, self.row, self.colour = [], 0, ""
        self.changed_at, self.shown = {}, []

    def write(self, text):
        for number, command, _, newline, run in ESCAPE.findall(text):
            while len(self.lines) <= self.row:
                self.lines.append([])
            if command == "A":
                self.row = max(0, self.row - int(number or 1))
            elif command == "K":
                self.lines[self.row] = []
            elif command == "m":
                self.colour = "" if number in ("", "0") else number
            elif newline:
                self.row += 1
            elif run:
                self.lines[self.row].append((self.colour, run))

    def take(self, before, now):
        """Records the lines that have changed since `before`."""
        for row in range(max(len(before), len(self.lines))):
            old = before[row] if row < len(before) else []
            new = self.lines[row] if row < len(self.lines) else []
            if old != new:
                if old:
                    self.shown.append((row, self.changed_at[row], now, old))
                self.changed_at[row] = now


def record():
    """Runs the demo and returns the displayed lines, as (row, from, until, runs), and the total duration."""
    master, slave = pty.openpty()
    fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", ROWS, COLUMNS, 0, 0))
    child = subprocess.Popen(COMMAND, cwd=ROOT, stdout=slave, stderr=subprocess.DEVNULL, stdin=slave)
    os.close(slave)
    screen, decoder = Screen(), codecs.getincrementaldecoder("utf-8")()
    screen.write(PROMPT + "\n")
    screen.take([], 0.0)
    now, last = 0.0, time.monotonic()
    while True:
        try:
            read = os.read(master, 65536)
        except OSError:  # Linux reports EIO after the last writer closes the terminal.
            break
        if not read:
            break
        moment = time.monotonic()
        now += min(moment - last, PAUSE_MAX)
        last = moment
        before = [list(line) for line in screen.lines]
        screen.write(decoder.decode(read))
        screen.take(before, now)
    if child.wait() != 0:
        sys.exit("record.py: the demo failed; run `cargo run --example demo` to see the error")
    end = now + END
    left = [(row, screen.changed_at[row], end, line) for row, line in enumerate(screen.lines) if line]
    return screen.shown + left, end


def from_full_queue(shown: list[Line], end: float) -> tuple[list[Line], float]:
    """Cuts the beginning of a recording, up to the frame with the most running pods, and then the most waiting ones."""

    def pods_at(moment: float) -> tuple[int, int]:
        frame = "".join(run for _, start, until, runs in shown if start <= moment < until for _, run in runs)
        return frame.count(RUNNING), frame.count(WAITING)

    cut = max(sorted({start for _, start, _, _ in shown}), key=pods_at)
    remaining = [(row, max(start - cut, 0), until - cut, runs) for row, start, until, runs in shown if until > cut]
    return remaining, end - cut


def text(row, runs):
    """Returns the SVG text elements of a line, split at repeated spaces because XML would collapse them."""
    column, elements = 0, []
    for colour, run in runs:
        for piece in re.finditer(r"\S+(?: \S+)*", run):
            x = MARGIN + (column + piece.start()) * CHARACTER
            width = len(piece[0]) * CHARACTER
            elements.append(
                f'<text x="{x:.1f}" y="{MARGIN + (row + 1) * LINE}" fill="{COLOURS[colour]}" textLength="{width:.1f}">'
                f"{html.escape(piece[0])}</text>"
            )
        column += len(run)
    return "".join(elements)


def draw(shown, end):
    """Returns the SVG, with one group per version of a line, visible while that version was displayed."""
    rows = max(row for row, *_ in shown) + 1
    width, height = 2 * MARGIN + COLUMNS * CHARACTER, 2 * MARGIN + rows * LINE + 6
    groups = []
    for row, start, until, runs in sorted(shown, key=lambda line: line[:2]):
        if until - start < 0.01:
            continue
        last = until >= end
        moments = [(0, "none"), (start / end, "inline"), (until / end, "none")]
        if start == 0:
            moments = moments[1:]
        if last:
            moments = moments[:-1]
        values = ";".join(value for _, value in moments)
        times = ";".join(f"{moment:.4f}".rstrip("0").rstrip(".") for moment, _ in moments)
        animation = (
            f'<animate attributeName="display" values="{values}" keyTimes="{times}" dur="{end:.2f}s" '
            'calcMode="discrete" repeatCount="indefinite"/>'
        )
        hidden = "" if last else ' display="none"'
        groups.append(f"<g{hidden}>{animation if len(moments) > 1 else ''}{text(row, runs)}</g>")
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width:.0f} {height}" font-size="14"'
            ' font-family="ui-monospace, SFMono-Regular, Menlo, Consolas, monospace">',
            "<title>Demo recording: pods queue for limits and a lock</title>",
            f'<rect width="{width:.0f}" height="{height}" rx="8" fill="#0d1117"/>',
            *groups,
            "</svg>\n",
        ]
    )


def main():
    target = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else ROOT / "docs/images/demo.svg")
    subprocess.run(["cargo", "build", "--example", "demo"], cwd=ROOT, check=True)
    shown, end = from_full_queue(*record())
    target.write_text(draw(shown, end))
    print(f"{target}: {end:.0f} s, {target.stat().st_size // 1000} kB")


if __name__ == "__main__":
    main()
