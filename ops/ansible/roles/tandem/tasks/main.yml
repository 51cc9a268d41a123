- name: Check that the configuration and objects do not undo each other
  ansible.builtin.assert:
    that: tandem_config | length == 0 or tandem_objects | length == 0
    fail_msg: set either tandem_config or tandem_objects
    quiet: true

- name: Check that each object has only known keys
  ansible.builtin.assert:
    that: tandem_unknown | length == 0
    fail_msg: "unknown keys {{ tandem_unknown | join(', ') }}: an object has kind, name, state and fields"
    quiet: true
  vars:
    tandem_unknown: "{{ tandem_objects | map('list') | flatten | difference(['kind', 'name', 'state', 'fields']) }}"

- name: Commit the configuration
  tandem:
    url: "{{ tandem_url }}"
    api_key: "{{ tandem_api_key }}"
    ca_file: "{{ tandem_ca_file }}"
    comment: "{{ tandem_comment }}"
    config: "{{ tandem_config }}"
  when: tandem_config | length > 0
  delegate_to: localhost

# The loop is over positions, because Ansible prints each item, and an object may have a password.
- name: Commit the objects
  tandem:
    url: "{{ tandem_url }}"
    api_key: "{{ tandem_api_key }}"
    ca_file: "{{ tandem_ca_file }}"
    comment: "{{ tandem_comment }}"
    kind: "{{ tandem_object.kind }}"
    name: "{{ tandem_object.name | string }}"
    state: "{{ tandem_object.state | default('present') }}"
    fields: "{{ tandem_fields | rejectattr('key', 'search', 'password') | items2dict }}"
    secret_fields: "{{ tandem_fields | selectattr('key', 'search', 'password') | items2dict }}"
  vars:
    tandem_object: "{{ tandem_objects[tandem_index] }}"
    tandem_fields: "{{ tandem_object.fields | default({}) | dict2items }}"
  loop: "{{ range(tandem_objects | length) | list }}"
  loop_control:
    loop_var: tandem_index
    label: "{{ tandem_object.kind }} {{ tandem_object.name }}"
  register: tandem_changes
  delegate_to: localhost
