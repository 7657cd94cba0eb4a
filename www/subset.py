"""Cuts Pretendard into three fonts, each loaded when the page first shows one of its letters.

ottla-sans has the first screen, ottla-more all other texts of the page and its lessons, and
ottla-lessons the syllables that visitors bring. A fourth, ottla-console, has the console's texts.

    python www/subset.py FOLDER   (npm's pretendard, dist/public/variable; needs fonttools and brotli)

Teachers write lessons with other syllables: the 2,350 usual ones (KS X 1001) are there. The system's own face, next in the list of fonts, draws the rest.
"""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

from fontTools.ttLib import TTFont
from fontTools.varLib.instancer import instantiateVariableFont

HERE = Path(__file__).parent / "fonts"
SENTENCES = HERE.parent.parent / "web" / "src"
LESSONS = HERE.parent / "lessons"
ENGINE = HERE.parent.parent / "web" / "playground" / "src"
PARTS = HERE.parent.parent / "web" / "parts" / "src"
LAG = HERE.parent.parent / "core" / "lag" / "src"
CONSOLE = [HERE.parent.parent / "web" / "console" / "src", LAG]
# The syllables of the first screen that stand in other files than those named below.
FIRST = "느단대될떻린벤볼빈섯세속쌓씩엔요칸켜탭"
SOURCE = "PretendardVariable.ttf"
# The lightest, the one that is written out, and the boldest.
WEIGHTS = (400, 400, 600)


def main() -> None:
    own = letters(LESSONS, "*.json").union(*(letters(folder, "*.rs") for folder in (SENTENCES, ENGINE, PARTS)))
    own |= letters(LAG, "cause.rs") | letters(HERE.parent, "class.*") | letters(HERE.parent, "course.js")
    first = {letter for letter in own if not "가" <= letter <= "힣"} | set(map(chr, range(0x20, 0x7F)))
    first |= set(FIRST) | letters(SENTENCES, "shared.rs")
    first |= letters(LESSONS, "index.json") | letters(SENTENCES, "lessons.rs") | letters(SENTENCES, "header.rs")
    first |= letters(SENTENCES, "welcome.rs") | letters(SENTENCES, "broker.rs") | letters(SENTENCES, "clients.rs")
    first |= letters(SENTENCES, "timeline.rs")
    with tempfile.TemporaryDirectory() as folder:
        font = Path(folder) / SOURCE
        instantiateVariableFont(TTFont(Path(sys.argv[1]) / SOURCE), {"wght": WEIGHTS}).save(font)
        cut(font, first, HERE / "ottla-sans.woff2")
        cut(font, own - first, HERE / "ottla-more.woff2")
        cut(font, usual() - own, HERE / "ottla-lessons.woff2")
        console = set(map(chr, range(0x20, 0x7F))).union("↑↓", *(letters(folder, "*.rs") for folder in CONSOLE))
        cut(font, console, HERE.parent / "console" / "ottla-console.woff2")


def letters(folder: Path, pattern: str) -> set[str]:
    text = "".join(path.read_text() for path in sorted(folder.rglob(pattern)))
    return {char for char in text if ord(char) > 0x7E and not char.isspace()}


def usual() -> set[str]:
    codes = (bytes((row, cell)) for row in range(0xB0, 0xC9) for cell in range(0xA1, 0xFF))
    return {code.decode("euc-kr") for code in codes}


def cut(source: Path, glyphs: set[str], target: Path) -> None:
    subprocess.run(
        [
            "pyftsubset",
            str(source),
            f"--text={''.join(sorted(glyphs))}",
            f"--output-file={target}",
            "--flavor=woff2",
            "--layout-features=tnum",
            "--no-hinting",
            "--drop-tables+=HVAR,MVAR,STAT",
        ],
        check=True,
    )
    rename(target)


def rename(path: Path) -> None:
    """The licence reserves the font's name for the whole of it."""
    font = TTFont(path)
    for record in font["name"].names:
        if record.nameID in (1, 3, 4, 6, 16):
            record.string = "OttlaSans" if record.nameID == 6 else "Ottla Sans"
    font.save(path)


main()
