"""Logins with one-time passwords, OpenLDAP in the LAN, and an OpenID provider in the management network."""

import base64
import hmac
import itertools
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import certificates
import lab
from browser import (
    add,
    commit,
    fill,
    log_in,
    open_page,
    press,
    run_steps,
    section,
    visit,
)
from playwright.sync_api import expect

ACCESS, BASE = "authority access-management", "dc=example,dc=org"
ISSUER = f"https://{lab.HERE}:9443"
PASSWORD = "battery staple"
PEOPLE = {"ann": "admins", "bob": "readers", "eve": "others"}
SLAPD = f"""
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
modulepath /usr/lib/ldap
moduleload back_mdb
TLSCertificateFile ldap.crt
TLSCertificateKeyFile ldap.key
security tls=1
database mdb
suffix {BASE}
directory ldap
access to attrs=userPassword by anonymous auth
access to * by users read
"""
cleanup, sources, servers = ExitStack(), itertools.cycle(range(64, 128)), {}


def login(node, user, password=PASSWORD, source=None, **more):
    """Each login has its own address, because of the rate limit."""
    return lab.Rest(node, None, source or f"198.18.0.{next(sources)}")("POST", "/login", {"user": user, "password": password, **more})


def account(node, token):
    return lab.Rest(node, token)("GET", "/account")


def code(secret, step):
    digest = hmac.digest(base64.b32decode(secret), step.to_bytes(8), "sha1")
    return f"{(int.from_bytes(digest[digest[-1] & 15 :][:4]) & 0x7FFFFFFF) % 10**6:06}"


def serve(name, command, **options):
    servers[name] = subprocess.Popen(command, stdout=subprocess.DEVNULL, **options)
    cleanup.callback(servers[name].kill)


def base64_of(certificate):
    return "".join(certificate.read_text().splitlines()[1:-1])


def start_openldap():
    certificate, _ = certificates.create("ldap", "DNS:ldap.example.org")
    entries = [f"dn: {BASE}\nobjectClass: domain\ndc: example"]
    for name, group in {**PEOPLE, "router": "services"}.items():
        entries.append(f"dn: uid={name},{BASE}\nobjectClass: account\nobjectClass: simpleSecurityObject\nuid: {name}\nuserPassword: {PASSWORD}")
        entries.append(f"dn: cn={group},{BASE}\nobjectClass: groupOfNames\ncn: {group}\nmember: uid={name},{BASE}")
    Path("ldap").mkdir()
    Path("slapd.conf").write_text(SLAPD)
    subprocess.run(["/usr/sbin/slapadd", "-f", "slapd.conf"], input="\n\n".join(entries) + "\n", text=True, check=True)
    serve("ldap", lab.inside("client a", "/usr/sbin/slapd", "-d", "0", "-f", "slapd.conf", "-h", "ldap:/// ldaps:///"))
    return base64_of(certificate)


def ldap_groups_get_roles_on_both_nodes(page):
    lab.edit("authority router pair dns record ldap.example.org address 192.0.2.100")
    visit(page, "System", "Users")
    settings = {"server": "ldap.example.org", "ca-certificate": start_openldap(), "bind-dn": f"uid=router,{BASE}", "bind-password": PASSWORD, "user-base": BASE}
    press(page, "Add LDAP directory…")
    for control, value in zip(page.get_by_role("dialog").get_by_label("name", exact=True).all(), [f"cn=admins,{BASE}", "everything"], strict=True):
        control.fill(value)
    fill(page, settings)
    press(page, "Save to candidate")
    commit(page)
    lab.edit(f"{ACCESS} ldap group cn=readers,{BASE} role reading")
    lab.until("the server", lambda: login("a", "ann").status == 200)
    for node, tls in [("a", "ldaps"), ("b", "ldaps"), ("b", "starttls")]:
        lab.edit(f"{ACCESS} ldap tls {tls}")
        ann, bob = (account(lab.other(node), login(node, it).json["token"]).json for it in ["Ann", "bob"])
        assert (ann["user"], ann["is_administrator"], bob["capabilities"]) == ("ldap:ann", True, ["config-read"])
    assert "groups" in login("a", "eve").json["detail"]
    refusals = [login("a", *it) for it in [("ann", "wrong"), ("ann", ""), ("an*", PASSWORD), ("ann)(uid=*", PASSWORD), ("nobody", PASSWORD), ("admin", PASSWORD)]]
    assert {(it.status, it.text) for it in refusals} == {(401, refusals[0].text)}
    token = login("a", "bob").json["token"]
    lab.edit(f"delete {ACCESS} ldap group cn=readers,{BASE}")
    assert account("a", token).status == 401
    assert PASSWORD not in lab.Rest("a")("GET", "/config").text + lab.Rest("a")("GET", "/events").text


def local_users_log_in_while_the_directory_fails(_page):
    servers["ldap"].send_signal(signal.SIGSTOP)
    assert [login("a", "ann").status, login("b", "admin", "correct horse").status] == [503, 200]
    servers["ldap"].send_signal(signal.SIGCONT)
    trusted, other = base64_of(Path("ldap.crt")), base64_of(certificates.create("other", "DNS:ldap.example.org")[0])
    lab.edit(f"delete {ACCESS} ldap ca-certificate", f"{ACCESS} ldap ca-certificate {other}")
    assert login("a", "ann").status == 503 and lab.get("a", "/events?topic=audit&search=certificate")["matched"]
    lab.edit(f"{ACCESS} ldap ca-certificate {trusted}")
    assert login("a", "ann").status == 200


def through_provider(browser, node, name):
    page = browser.new_context(ignore_https_errors=True).new_page()
    # The provider's pages name a font on the Internet.
    page.route(re.compile(r"^https://(?!198\.18\.0\.)"), lambda it: it.abort())
    page.goto(f"https://{lab.ADDRESS[node]}:{lab.PORT}/")
    press(page, "Log in with single sign-on")
    page.locator("[name=login]").fill(name)
    page.locator("[name=password]").fill("any")
    for button in ["Sign-in", "Continue"]:
        press(page, button)
    return page


def openid_groups_get_roles(page):
    certificate, key = certificates.create("openid")
    origins = [f"https://{it}:{lab.PORT}/" for it in lab.ADDRESS.values()]
    modules = {"NODE_PATH": str(Path(sys.prefix).with_name("npm") / "node_modules")}
    serve("openid", [shutil.which("node"), Path(__file__).with_name("openid_provider.js"), ISSUER, certificate, key, *origins], env=os.environ | modules)
    settings = [f"issuer {ISSUER}", "client-id tandem", "client-secret lab-secret", f"ca-certificate {base64_of(certificate)}", "scope groups", "group net role reading"]
    lab.edit(*(f"{ACCESS} openid {it}" for it in settings))
    lab.until("the provider", lambda: lab.Rest("a", None, f"198.18.0.{next(sources)}")("POST", "/login/openid/start", {"redirect_uri": origins[0]}).status == 200)
    tab = through_provider(page.context.browser, lab.other(lab.whole()), "carol-net")
    expect(tab.locator("#summary")).to_contain_text("openid:carol-net")
    assert [account(it, tab.evaluate("sessionStorage.getItem('key')")).json["capabilities"] for it in "ab"] == [["config-read"]] * 2
    tab.close()
    tab = through_provider(page.context.browser, "a", "dave-sales")
    expect(tab.get_by_role("alert").last).to_contain_text("groups")
    tab.goto(f"{origins[0]}?code=forged&state=forged")
    expect(tab.get_by_role("alert").last).to_contain_text("has not begun")
    tab.close()
    forged = {"code": "forged", "verifier": "v" * 43, "redirect_uri": origins[0]}
    assert lab.Rest("a", None, f"198.18.0.{next(sources)}")("POST", "/login/openid", forged).status == 401


def a_viewer_changes_the_password_and_adds_a_second_factor(page):
    add(page, "user", {"Name": "vera", "Password": "first password"})
    add(page, "API key", {"Name": "poller", "User": "vera"})
    key = page.get_by_role("dialog").locator("pre").inner_text()
    press(page, "Close")
    commit(page)
    assert account("b", key).json["method"] == "key" and lab.Rest("a", key)("POST", "/account", {"new_password": PASSWORD}).status == 409
    tab = open_page(page.context.browser, "b", "vera", "first password")
    visit(tab, "System", "Users")
    expect(section(tab, "Users")).to_contain_text("vera")
    old = tab.evaluate("sessionStorage.getItem('key')")
    assert lab.Rest("a", old)("POST", "/account", {"password": "wrong", "new_password": PASSWORD}).status == 403
    for button in ["vera", "Change password…"]:
        press(tab, button)
    fill(tab, {"Current password": "first password", "New password": PASSWORD, "New password again": PASSWORD})
    with tab.expect_navigation():
        press(tab, "Save")
    assert account("b", old).status == 401
    for button in ["vera", "Set up authenticator app…"]:
        press(tab, button)
    secret, step = tab.get_by_role("dialog").locator("code").inner_text(), int(time.time() / 30)
    fill(tab, {"Current password": PASSWORD, "Code": code(secret, step)})
    with tab.expect_navigation():
        press(tab, "Save")
    press(tab, "Log out")
    log_in(tab, "vera", PASSWORD)
    expect(tab.get_by_label("Code")).to_be_focused()
    tab.keyboard.type(code(secret, step + 1) + "\n")
    expect(tab.locator("#summary")).to_contain_text("vera")
    tab.close()
    assert login("a", "vera").json["type"].endswith("code-required")
    assert all("has been used" in login(node, "vera", code=code(secret, step + 1)).json["detail"] for node in "ab")
    assert "code" not in login("a", "vera", "wrong password", code=code(secret, step + 2)).json["detail"]


def logins_and_logouts_need_no_quorum(page):
    page.close()
    secret, active = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ", lab.whole()
    lab.edit(f"{ACCESS} user admin totp-secret {secret}")
    step = int(time.time() / 30)
    assert login(active, "admin", "correct horse", code=code(secret, step)).status == 200
    for order in ["kill witness", f"power-off {active}"]:
        lab.order(order)
    survivor = lab.other(active)
    assert login(survivor, "admin", "correct horse", code=code(secret, step)).status == 401
    tokens = [login(survivor, "admin", "correct horse", code=code(secret, step + 1)).json["token"], lab.until("LDAP", lambda: login(survivor, "ann").json.get("token"))]
    for token in tokens:
        assert [lab.Rest(survivor, token)("POST", "/logout", {}).status, account(survivor, token).status] == [200, 401]


def each_login_works():
    with cleanup:
        run_steps(
            ldap_groups_get_roles_on_both_nodes,
            local_users_log_in_while_the_directory_fails,
            openid_groups_get_roles,
            a_viewer_changes_the_password_and_adds_a_second_factor,
            logins_and_logouts_need_no_quorum,
        )


lab.run(each_login_works)
