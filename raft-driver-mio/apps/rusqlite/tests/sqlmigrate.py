"""Prints what `sqlmigrate` shows for each built-in migration of Django, as a JSON list in the order of `migrate`."""

import importlib
import io
import json
import sys

try:
    django = importlib.import_module("django")
except ModuleNotFoundError:
    sys.exit(77)

importlib.import_module("django.conf").settings.configure(
    INSTALLED_APPS=[f"django.contrib.{app}" for app in ("contenttypes", "auth", "sessions")],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
)
django.setup()
connection = importlib.import_module("django.db").connection
executor = importlib.import_module("django.db.migrations.executor").MigrationExecutor(connection)
call_command = importlib.import_module("django.core.management").call_command
plan = executor.migration_plan(executor.loader.graph.leaf_nodes())
quiet = {"stdout": io.StringIO(), "stderr": io.StringIO(), "no_color": True}
json.dump([call_command("sqlmigrate", it.app_label, it.name, **quiet) for it, _ in plan], sys.stdout)
