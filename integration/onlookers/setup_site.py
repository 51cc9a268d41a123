"""Opens the page of a pair from onlookers/sites.rs at its LAN address, in a Chromium that checks certificates."""

import json
import os
import shutil
import ssl
import subprocess
import sys
import time
import urllib.error
import urllib.request
from contextlib import ExitStack, contextmanager
from pathlib import Path

import lab
from browser import FLAGS, SHOTS, press
from playwright.sync_api import expect, sync_playwright

VIEWPORTS = {"desktop": {"width": 1366, "height": 850}, "phone": {"width": 380, "height": 800}}
# Keeps Chromium from sending its own DNS queries through the pair.
NO_LOOKUPS = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 192.0.2.1"
LAN_NAME = "staff" if "office" in sys.argv else "lan"
cleanup = ExitStack()
screenshot_widths = []


def run(host, command, typed=None):
    done = subprocess.run([*host, *command.split()], input=typed, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done
    return done.stdout


def tandem(command, node="a"):
    return json.loads(run([os.environ["TANDEM_PROGRAM"]], f"{command} --json --socket {node}/tandem.sock"))


def start(host, script, *arguments):
    """Runs Python in a host's namespace until the test ends."""
    process = subprocess.Popen([*host, sys.executable, "-c", script, *map(str, arguments)])
    cleanup.callback(process.kill)
    return process


def rest(page, method, path, body=None):
    """Calls the API with the page's login, but not through the page."""
    headers = {"authorization": "Bearer " + page.evaluate("sessionStorage.getItem('key')")}
    request = urllib.request.Request(f"{page.url.split('#')[0]}api/v1{path}", body and json.dumps(body).encode(), headers, method=method)
    tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile="tandem.crt"))
    try:
        return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(request, timeout=35))
    except urllib.error.HTTPError as error:
        raise AssertionError(error.read()) from error


def shoot(page, name):
    for width in screenshot_widths:
        page.set_viewport_size(VIEWPORTS[width])
        lab.until(f"{name} to fit its window", lambda: page.evaluate("scrollTo(0, 0), document.documentElement.scrollWidth <= innerWidth"))
        page.screenshot(path=SHOTS / f"{width}-{name}.png", full_page=page.get_by_role("dialog").count() == 0)
        assert page.evaluate("[...document.querySelectorAll('.scroll, dialog')].every((it) => it.scrollWidth <= it.clientWidth)"), f"{name} hides columns"
    assert page.locator("img, b").count() == 0, f"{name} has read text as markup"


def trusting_home():
    """A home directory whose certificate store has only the certificate that node a names."""
    store = Path("home/.pki/nssdb").absolute()
    store.mkdir(parents=True)
    Path("tandem.crt").write_text(lab.until("the certificate", lambda: tandem("show certificate")["trust_pem"]))
    run([], f"certutil -d sql:{store} -N --empty-password")
    run([], f"certutil -d sql:{store} -A -t C,, -n tandem -i tandem.crt")
    return str(store.parent.parent)


@contextmanager
def logged_in_page():
    admin = tandem(f"create-admin --interface {LAN_NAME}")
    [url, *_], home, errors = admin["urls"], trusting_home(), []
    lab.until("the page", lambda: run([], f"curl --silent --show-error --noproxy * --max-time 5 --cacert tandem.crt {url}"))
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=[*FLAGS, NO_LOOKUPS], env={"HOME": home, "PATH": os.environ["PATH"]})
        page = browser.new_context(viewport=VIEWPORTS["desktop"]).new_page()
        page.on("pageerror", lambda it: errors.append(it.stack))
        try:
            page.goto(url)
            page.get_by_label("User", exact=True).fill("admin")
            page.get_by_label("Password").fill(admin["password"])
            press(page, "Log in")
            expect(page.locator("main")).to_have_attribute("data-view", "overview")
            yield page
            assert errors == []
        except Exception:
            print(errors)
            page.screenshot(path=SHOTS / "site-failure.png")
            raise


def run_steps(*steps, widths=()):
    screenshot_widths.extend(widths)
    with cleanup, logged_in_page() as page:
        for step in steps:
            begun = time.monotonic()
            step(page)
            print(f"  {step.__name__} ... ok ({time.monotonic() - begun:.0f} s)")
