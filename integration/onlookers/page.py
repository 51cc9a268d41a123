"""The web page in headless Chromium: each view, with a screenshot in TANDEM_SCREENSHOTS, and the death of its node."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import lab
from lab import order
from playwright.sync_api import expect, sync_playwright
from talk import MARKS, emit

SHOTS = Path(os.environ["TANDEM_SCREENSHOTS"])
QUIET = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update"]
TRAFFIC = """
import socket, time
ends = [socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in range(60)]
for end in ends:
    end.sendto(b"x", ("203.0.113.10", 7))
# Too few for a drill to judge by: this sender is not as even as a site.
while True:
    for end in ends:
        end.sendto(b"x", ("203.0.113.10", 7))
        time.sleep(0.05)
"""
# A client of its own, whose first socket drops once it has a snapshot, and whose token is spoilt on the way, or never asked for.
# Gives what it is told, and at how many nodes it has been.
FALLBACK = """async ([key, hasToken]) => {
  const { TandemClient } = await import("/tandem-client.js");
  const [told, nodes, send] = [[], new Set(), WebSocket.prototype.send];
  let socket;
  WebSocket.prototype.send = function (text) {
    const message = JSON.parse(text);
    if (message.api_key === key) socket = this;
    if (!hasToken && this === socket && message.type === "enable_session_recovery") return;
    send.call(this, message.recovery_token && this === socket ? JSON.stringify({ ...message, recovery_token: crypto.randomUUID() }) : text);
  };
  await new Promise((done) => {
    const client = new TandemClient({
      url: `wss://${location.host}/api/v1/ws`, key, subscriptions: [{ channel: "system" }],
      onState: ({ state, node }) => (node && nodes.add(node), told.at(-1) === state || told.push(state)),
      onEvent: ({ snapshot }) => snapshot && (told.push("snapshot") > 2 ? done(client.close()) : socket.close(4000)),
    });
    setTimeout(done, 30000);
  });
  WebSocket.prototype.send = send;
  return [told, nodes.size];
}"""
# A client that keeps its session in the tab. Gives its first state, a second after an event with that text.
STORED = """async ([subscription, text]) => {
  const { TandemClient } = await import("/tandem-client.js");
  let first;
  return new Promise((done) => {
    new TandemClient({
      url: `wss://${location.host}/api/v1/ws`, key: "key-of-admin", subscriptions: [subscription, { channel: "system" }], storage: sessionStorage,
      onState: (state) => state.state === "recovering" || (first ??= state),
      onEvent: (event) => JSON.stringify(event).includes(text) && setTimeout(() => done(first), 1000),
    });
    setTimeout(done, 30000);
  });
}"""
expect.set_options(timeout=30_000)


def shoot(page, name):
    page.screenshot(path=SHOTS / f"{name}.png", full_page=True)
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth"), f"{name} is wider than its window"


def go(page, key, view):
    page.locator("main").focus()
    page.keyboard.type("g" + key)
    expect(page.locator("main")).to_have_attribute("data-view", view)


def press(page, name):
    page.get_by_role("button", name=name, exact=True).first.click()


def commit(page, change):
    expect(page.get_by_role("dialog")).to_contain_text(change)
    press(page, "Commit")
    expect(page.get_by_role("dialog")).to_have_count(0)


def login(page, node):
    # Nothing is cached, so each load is a first one. On a busy machine the best of some counts.
    for _ in range(1 if lab.IS_QUIET else 10):
        page.goto(f"https://{lab.ADDRESS[node]}:{lab.PORT}/")
        page.get_by_label("User", exact=True).fill("admin")
        paint = lab.until("the first paint", lambda: page.evaluate("performance.getEntriesByName('first-contentful-paint')[0]?.startTime"))
        if paint < 1000:
            break
    size = page.evaluate("performance.getEntries().reduce((sum, it) => sum + (it.transferSize ?? 0), 0)")
    print(f"  first paint after {paint:.0f} ms, {size / 1024:.0f} KiB")
    assert size < 400 << 10 and paint < 1000
    shoot(page, "login")
    page.get_by_label("Password").fill("correct horse")
    page.keyboard.press("Enter")


def overview(page, active):
    expect(page.locator(".verdict h1")).to_have_text("protected")
    expect(page.locator("#what-if")).to_contain_text(f"If node {active} failed now: node {lab.other(active)} takes over")
    expect(page.get_by_role("heading", name=f"Node {lab.other(active)}")).to_contain_text("standby")
    expect(page.locator("svg.topology")).to_contain_text("the witness is reachable")
    expect(page.locator(".chart", has_text="Session").locator("canvas")).to_have_count(2)
    shoot(page, "overview")


def sessions(page):
    page.keyboard.press("/")
    for address, count in [("192.0.2.99", 0), ("192.0.2.96/29", 60)]:
        page.get_by_label("Address").fill(address)
        page.keyboard.press("Enter")
        expect(page.get_by_role("heading", name=re.compile(f"^{count} of "))).to_be_visible()
    press(page, "Next")
    expect(page.locator("tbody tr")).to_have_count(10)
    press(page, "Explain")
    expect(page.get_by_role("dialog")).to_contain_text("by wan, translated to 203.0.113.1:")
    expect(page.get_by_role("dialog")).to_contain_text(re.compile(r"in 1[5-8]\d s, unless a packet.*counted on node [ab].*Ownernode [ab]"))
    shoot(page, "sessions")
    page.keyboard.press("Escape")


def reports(page):
    go(page, "r", "reports")
    page.get_by_label("Name").fill("Head end")
    press(page, "Create…")
    commit(page, "authority report Head_end")
    page.get_by_label("Title").fill("CPU")
    page.get_by_label("Metric").select_option("/stats/process/thread/cpu/usage")
    page.get_by_label("Process, thread").fill("SessionProc-*")
    press(page, "Add…")
    commit(page, "graph CPU series")
    expect(page.locator(".u-legend")).to_contain_text("b SessionProc-00")
    for kind, beginning in [("CSV", b"time,node,series,unit,min,avg,max\r\n2"), ("PNG", b"\x89PNG")]:
        with page.expect_download() as download:
            press(page, kind)
        assert Path(download.value.path()).read_bytes().startswith(beginning)
    shoot(page, "report")
    lab.until("the other node", lambda: lab.get("b", "/catalog")["reports"][0]["graphs"][0]["series"] == "SessionProc-*")


def retention(page):
    go(page, "m", "retention")
    page.get_by_label("Profile (new or existing)").fill("threads")
    page.get_by_label("Filter").fill("thread/queue")
    for metric in ["queue/depth", "queue/delay"]:
        page.get_by_label(metric).first.check()
    press(page, "Add…")
    commit(page, "system metrics profile threads retention long")
    expect(page.get_by_role("cell", name="threads", exact=True)).to_have_count(2)
    page.get_by_label("long duration").fill("90d")
    press(page, "Save…")
    commit(page, "retention long duration 90d")
    lab.until("it to be in force", lambda: lab.get("a", "/stats/retention")["tiers"][-1]["duration_ms"] == 90 * 86_400_000)
    shoot(page, "retention")


def configuration(page):
    go(page, "c", "config")
    editor = page.get_by_label("Configuration")
    editor.fill(editor.input_value() + "config authority tenant guests\n")
    press(page, "Check and commit…")
    page.get_by_label("Reason").fill("<b>for visitors</b>")
    shoot(page, "commit")
    commit(page, "authority tenant guests")
    go(page, "h", "history")
    expect(page.get_by_role("cell", name="<b>for visitors</b>")).to_be_visible()
    shoot(page, "configuration")


def others(page):
    go(page, "n", "network")
    expect(page.locator("main")).to_contain_text("203.0.113.0/24")
    shoot(page, "network")
    go(page, "f", "failovers")
    # A drill is refused until each node has heard that the other one runs the last commit, which they ask each second.
    lab.until("one revision", lambda: len({lab.get(it, "/ha")["config_revision"] for it in "ab"}) == 1)
    page.wait_for_timeout(2000)
    lab.until("a protected pair", lambda: all(lab.get(it, "/ha")["verdict"] == "protected" for it in "ab"))
    press(page, "Drill…")
    press(page, "Begin")
    expect(page.get_by_role("dialog")).to_contain_text("Drill complete")
    press(page, "Close")
    expect(page.locator("main")).to_contain_text("passed")
    expect(page.locator(".film").first).to_contain_text("Programmed")
    shoot(page, "failovers")
    go(page, "p", "processing")
    expect(page.locator(".chart canvas")).to_have_count(6)
    shoot(page, "processing")


def fallback(page):
    for has_token in [True, False]:
        told, nodes = page.evaluate(FALLBACK, ["key-of-viewer", has_token])
        assert (told, nodes) == (["live", "snapshot", "recovering", "resynced", "snapshot"], 2), (has_token, told, nodes)


def reload(page):
    tab = page.context.new_page()
    tab.goto(page.url)
    assert tab.evaluate(STORED, [MARKS, "system.snapshot"])["state"] == "live"
    tab.reload()
    lab.Rest("a")("POST", "/alarms/acknowledge", {"ids": ["while-away"]})
    state = tab.evaluate(STORED, [MARKS, "while-away"])
    assert state["state"] == "live" and "replayed" in state, state
    tab.close()


def switchover(page):
    lab.whole()
    serving = re.search(r"from node (\w)", page.locator("#link").inner_text())[1]
    lab.until("the copy", lambda: lab.stat(serving, "websocket/sessions/unreplicated") == 0)
    for node in [serving] if lab.whole() == serving else [lab.other(serving), serving]:
        lab.until("a switchover", lambda: lab.Rest(node)("POST", f"/ha/switchover?node={node}", {"force": True}).status == 200)
    expect(page.locator("#link")).to_contain_text(f"from node {lab.other(serving)}; recovered")


def o25_death(page):
    lab.whole()
    active = re.search(r"from node (\w)", page.locator("#link").inner_text())[1]
    go(page, "e", "events")
    page.get_by_label("Filter Events").fill("mark-")
    page.evaluate("window.isTheSamePage = true")
    marks = emit(active)
    expect(page.locator("tbody tr")).to_have_count(1)
    lab.until("the copy", lambda: lab.stat(active, "websocket/sessions/unreplicated") == 0)
    order(f"power-off {active}")
    marks += emit(lab.other(active), 3)
    expect(page.locator("#link")).to_contain_text(f"from node {lab.other(active)}; recovered")
    expect(page.locator("tbody tr")).to_have_count(len(marks))
    shoot(page, "events")
    go(page, "o", "overview")
    expect(page.locator(".verdict h1")).to_have_text("unprotected")
    expect(page.get_by_role("heading", name=f"Node {active}")).to_contain_text("silent")
    expect(page.locator("#what-if")).to_contain_text(f"If node {lab.other(active)} failed now: forwarding stops")
    expect(page.locator(".chart", has_text="Session").locator("canvas")).to_have_count(2)
    shoot(page, "overview-after-failover")
    go(page, "a", "alarms")
    press(page, "Acknowledge…")
    press(page, "Acknowledge")
    expect(page.locator("dt", has_text="Acknowledged")).to_be_visible()
    shoot(page, "alarms")
    assert page.evaluate("window.isTheSamePage")


def narrow(page):
    page.set_viewport_size({"width": 380, "height": 800})
    page.emulate_media(color_scheme="dark")
    for key, view in zip("afpsntermico", "alarms failovers processing sessions network troubleshoot events reports retention settings config overview".split()):
        go(page, key, view)
        expect(page.locator("main .card").first).to_be_visible()
        expect(page.locator("main")).not_to_contain_text("Loading…")
        shoot(page, f"narrow-{view}")
        assert page.evaluate("[...document.querySelectorAll('.scroll')].every((it) => it.scrollWidth <= it.clientWidth)"), f"{view} hides columns"


def each_view_works_and_the_page_outlives_its_node():
    active, errors = lab.whole(), []
    traffic = subprocess.Popen(lab.inside("client a", sys.executable, "-c", TRAFFIC))
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=QUIET)
        page = browser.new_context(ignore_https_errors=True, viewport={"width": 1280, "height": 800}).new_page()
        page.on("console", lambda it: it.type == "error" and errors.append(it.text))
        page.on("pageerror", lambda it: errors.append(f"thrown: {it.stack}"))
        try:
            login(page, active)
            overview(page, lab.whole())
            for view in [sessions, reports, retention, configuration, others, fallback, reload, switchover]:
                view(page)
            assert errors == []
            o25_death(page)
            narrow(page)
            # The browser itself tells of connections to the dead node.
            assert [it for it in errors if not it.startswith(("Failed to load resource: net::ERR", "WebSocket connection to"))] == []
        except Exception:
            print(errors)
            page.screenshot(path=SHOTS / "failure.png", full_page=True)
            raise
        finally:
            traffic.kill()


lab.run(each_view_works_and_the_page_outlives_its_node)
