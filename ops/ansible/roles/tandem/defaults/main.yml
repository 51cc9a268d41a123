# The router's address, such as https://192.0.2.1, and an API key with the scope config-write.
tandem_url: ""
tandem_api_key: ""
# The output of `tandem show certificate --pem`. Empty for the authorities that the system trusts.
tandem_ca_file: ""
tandem_comment: Ansible
# Either the text of the whole configuration,
tandem_config: ""
# or objects, each with kind, name, fields and state (present or absent).
tandem_objects: []
