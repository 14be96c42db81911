"""Uses a node through a client that openapi-python-client generated, and validates YAML files against the schema.

Run by generated_client.rs: generated_client.py URL TOKEN_FILE SCHEMA KINDS YAML_FILE...
KINDS is a JSON object with an example body of each record kind.
"""

import json
import pkgutil
import sys
from pathlib import Path

from fed_client import AuthenticatedClient, models
from fed_client.api import records
from fed_client.api.records import get_queue_record, put_queue_record
from fed_client.api.sql import query
from jsonschema import Draft202012Validator
from ruamel.yaml import YAML


def check_models(examples):
    operations = {module.name.replace("_", "") for module in pkgutil.iter_modules(records.__path__)}
    for kind, example in examples.items():
        body = getattr(models, kind.title().replace("-", "") + "Body").from_dict(example)
        assert not body.additional_keys, f"{kind} has untyped fields: {body.additional_keys}"
        assert body.to_dict() == example, kind
        for verb in ("get", "put", "delete"):
            assert f"{verb}{kind.replace('-', '')}record" in operations, (verb, kind)


def check_queue(client):
    body = models.QueueBody(number=["600"], member=["alice"], max_wait=90)
    reply = put_queue_record.sync_detailed("support", client=client, body=body)
    assert reply.status_code == 200, reply
    queue = get_queue_record.sync("support", client=client).body
    assert isinstance(queue, models.QueueBody), queue
    assert (queue.number, queue.member, queue.max_wait) == (["600"], ["alice"], 90), queue


def check_sql(client):
    sql = "SELECT id, max_wait, fold(?3) FROM queues WHERE id = ?1 AND max_wait > ?2"
    reply = query.sync(client=client, body=models.SqlRequest(sql=sql, parameters=["support", 60, "Müller"]))
    assert reply.rows == [["support", 90, "muller"]], reply


def check_schema(schema, files):
    Draft202012Validator.check_schema(schema)
    validator = Draft202012Validator(schema)
    for file in files:
        validator.validate(YAML(typ="safe").load(Path(file)))
    for invalid in ({"users": {}}, {"queue": {"a": {"number": ["1"], "strategy": "sideways"}}}, {"device": {"a": {}}}):
        assert not validator.is_valid(invalid), invalid


def main(url, token_file, schema, kinds, *files):
    client = AuthenticatedClient(url, token=Path(token_file).read_text().strip(), raise_on_unexpected_status=True)
    check_models(json.loads(kinds))
    check_queue(client)
    check_sql(client)
    check_schema(json.loads(Path(schema).read_text()), files)


if __name__ == "__main__":
    main(*sys.argv[1:])
