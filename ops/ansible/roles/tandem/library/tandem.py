"""Commits a whole configuration or one object through Tandem's REST API. See docs/operate/automation.md."""

import json
from typing import Any
from urllib.error import HTTPError

from ansible.module_utils.basic import AnsibleModule  # type: ignore[import-untyped]
from ansible.module_utils.urls import open_url  # type: ignore[import-untyped]

ARGUMENTS = {
    "url": {"required": True},
    "api_key": {"required": True, "no_log": True},
    "ca_file": {"type": "path"},
    "comment": {"default": "Ansible"},
    "config": {"no_log": True},
    "kind": {},
    "name": {},
    "fields": {"type": "dict", "default": {}},
    "secret_fields": {"type": "dict", "default": {}, "no_log": True},
    "state": {"choices": ["present", "absent"], "default": "present"},
}
TIMEOUT_S = 40


def call(module: Any, method: str, path: str, body: dict[str, Any] | None = None) -> Any:
    url = f"{module.params['url'].rstrip('/')}/api/v1{path}"
    try:
        response = open_url(
            url,
            method=method,
            data=body and json.dumps(body),
            headers={"Authorization": f"Bearer {module.params['api_key']}", "Content-Type": "application/json"},
            ca_path=module.params["ca_file"] or None,
            follow_redirects="none",
            use_netrc=False,
            timeout=TIMEOUT_S,
        )
        return json.load(response)
    except HTTPError as error:
        is_problem = error.headers.get_content_type() == "application/problem+json"
        module.fail_json(msg=json.load(error)["detail"] if is_problem else f"{url}: {error}", status=error.code)
    except (OSError, ValueError) as error:
        module.fail_json(msg=f"{url}: {error}")


def as_text(value: object) -> str:
    """The API's form of a YAML value."""
    if isinstance(value, list):
        return ", ".join(map(as_text, value))
    if isinstance(value, bool):
        return str(value).lower()
    return str(value)


def field_texts(module: Any) -> dict[str, str]:
    """An empty field can mean anyone, so only an empty string clears one."""
    fields = {**module.params["fields"], **module.params["secret_fields"]}
    for name, value in fields.items():
        if value is None or (isinstance(value, list) and not any(it not in (None, "") for it in value)):
            module.fail_json(msg=f'the field {name} has no value; "" clears it')
    return {name: as_text(value) for name, value in fields.items()}


def main() -> None:
    module = AnsibleModule(
        ARGUMENTS,
        supports_check_mode=True,
        mutually_exclusive=[("config", "kind")],
        required_one_of=[("config", "kind")],
        required_together=[("kind", "name")],
    )
    given = module.params
    request = {"comment": given["comment"], "dry_run": module.check_mode}
    if given["kind"]:
        fields = field_texts(module)
        method, path = ("PUT", "/objects") if given["state"] == "present" else ("POST", "/objects/delete")
        reply = call(module, method, path, {**request, "kind": given["kind"], "name": given["name"], "fields": fields})
        commit = reply["commit"] or {}
    else:
        base = call(module, "GET", "/config/history")["commits"][0]["revision"]
        reply = commit = call(module, "PUT", "/config", {**request, "text": given["config"], "base": base})
    result = {"changed": reply["changed"], "revision": reply["revision"], "notes": reply.get("notes", [])}
    if reply.get("secret"):
        result["secret"] = reply["secret"]["text"]
    if reply["changed"]:
        lines = [it["line"] for it in commit["changes"]] or ["# only comments or the order change"]
        result["diff"] = {"prepared": "\n".join(lines + [f"# {it}" for it in commit["access"]])}
        for warning in commit["warnings"]:
            module.warn(warning)
    module.exit_json(**result)


if __name__ == "__main__":
    main()
