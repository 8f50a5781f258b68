"""Takes docs/console.png, the picture of an explained check in the README and the manual.

Start ``make run``, and pass the console's address that it prints. This needs ``chromium`` on the PATH:

    .venv/bin/python tests/console/take_picture.py http://127.0.0.1:3476/console
"""

from __future__ import annotations

import io
import shutil
import sys
from pathlib import Path

from PIL import Image
from playwright.sync_api import sync_playwright

_PICTURE = Path(__file__).parents[2] / "docs" / "console.png"
_VIEW = "#/why?subject=user:intern&permission=edit&entity=document:budget"
_WIDTH = 1160  # the form fits on one line
_FLAGS = ["--disable-background-networking", "--disable-lcd-text"]  # coloured edges would need a larger palette


def take_picture(console_url: str) -> None:
    """Save the view as a PNG with a palette, which keeps the file small."""
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=_FLAGS)
        page = browser.new_page(locale="en-US", viewport={"width": _WIDTH, "height": 600}, device_scale_factor=1.5)
        page.goto(console_url + _VIEW, wait_until="networkidle")
        page.get_by_text("Schema lines").wait_for()
        # End the picture in the gap above the last panel.
        heading = page.get_by_role("heading", name="Evaluation").bounding_box()
        assert heading is not None
        page.set_viewport_size({"width": _WIDTH, "height": int(heading["y"]) - 18})
        screenshot = page.screenshot()
    image = Image.open(io.BytesIO(screenshot)).convert("RGB")
    image.quantize(64, method=Image.Quantize.MAXCOVERAGE, kmeans=1).save(_PICTURE, optimize=True)


if __name__ == "__main__":
    take_picture(sys.argv[1])
