# Builds docs/ as a site: pip install -e '.[docs]', then mkdocs build --strict.
site_name: coord
site_description: A replicated coordination store for AI agents
site_dir: build/site
hooks: [scripts/lib/llms_txt.py]

theme:
  name: readthedocs
  hljs_languages: [yaml]
extra_css: [css/tables.css]

markdown_extensions:
  - toc:
      permalink: true

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

# Former addresses. Each is a three-line page that links to the new place.
not_in_nav: |
  /guides/frameworks/model-clients.md
  /internals/benchmarks.md
  /internals/blobs.md
  /internals/references.md
  /internals/workspace-format.md
  /operations/parked-runs.md
  /operations/stored-data.md
  /reference/bulk.md
  /reference/coding-assistants.md
  /reference/etcd-gateway.md
  /reference/large-values.md

nav:
  - Home: README.md
  - The store:
      - guides/local-cluster.md
      - guides/grpc.md
      - guides/cli.md
      - guides/chaos.md
      - guides/client.md
      - guides/coordination.md
  - Durable agents:
      - guides/tutorial.md
      - guides/concepts.md
      - guides/agents.md
      - guides/steps.md
      - guides/waits.md
      - guides/children.md
      - guides/costs.md
      - guides/testing.md
      - guides/deploying.md
      - guides/production.md
  - Guides:
      - Tasks:
          - guides/workers.md
          - guides/run-and-serve.md
          - guides/large-values.md
          - guides/commands.md
          - guides/cleanup-and-pause.md
          - guides/workspaces.md
          - guides/failed-runs.md
          - guides/streaming.md
          - guides/schedules.md
          - guides/caching.md
          - guides/changing-types.md
          - guides/testing-faults.md
          - guides/choosing.md
      - Chats and agent frameworks:
          - guides/chat.md
          - guides/chat-agents.md
          - guides/chat-front-ends.md
          - guides/frameworks/langgraph.md
          - guides/frameworks/pydantic-ai.md
          - guides/frameworks/openai-agents.md
          - guides/frameworks/others.md
          - guides/frameworks/mcp.md
          - guides/coding-agents.md
          - guides/coding-assistants.md
      - Workflows:
          - guides/workflows.md
          - guides/workflow-failures.md
      - Messages and shared state:
          - guides/mailboxes.md
          - guides/topics.md
          - guides/board.md
      - Routing and limits:
          - guides/scheduling.md
          - guides/rate-limits.md
          - guides/keys.md
      - Inspecting runs:
          - guides/inspecting-runs.md
          - guides/replay.md
          - guides/history.md
          - guides/middleware.md
      - Clients:
          - guides/http.md
          - guides/typescript.md
          - guides/kafka.md
          - guides/notifications.md
          - guides/sql.md
          - guides/webhooks.md
      - Examples and migration:
          - guides/patterns.md
          - guides/examples.md
          - guides/migrating.md
  - Operations:
      - operations/install.md
      - operations/cluster.md
      - operations/deploy.md
      - operations/kubernetes.md
      - operations/security.md
      - operations/certificates.md
      - operations/access-control.md
      - operations/isolation.md
      - operations/quotas.md
      - operations/backup.md
      - operations/backup-forks.md
      - operations/performance.md
      - operations/capacity.md
      - operations/degraded-nodes.md
      - operations/slow-networks.md
      - operations/erasure.md
      - operations/recovery.md
      - operations/undo-deletion.md
      - operations/crash-loop.md
      - operations/upgrading.md
      - operations/doctor.md
      - operations/monitoring.md
      - operations/web.md
      - operations/login.md
      - operations/alerts.md
      - operations/dask.md
      - operations/autoscaling.md
      - operations/troubleshooting.md
  - Reference:
      - Tasks and workers:
          - reference/sdk.md
          - reference/task-options.md
          - reference/option-conflicts.md
          - reference/task-context.md
          - reference/guarantees.md
          - reference/replay-rules.md
          - reference/default-replay.md
          - reference/replay-commands.md
          - reference/task-types.md
          - reference/embedded.md
          - reference/model-calls.md
          - reference/cost-totals.md
          - reference/frameworks.md
          - reference/chat.md
          - reference/testing.md
          - reference/worker.md
          - reference/process-changes.md
          - reference/serialization.md
          - reference/exec-protocol.md
          - reference/scheduling.md
          - reference/schedules.md
          - reference/keys.md
          - reference/topics.md
          - reference/mailboxes.md
          - reference/shared-state.md
          - reference/workspaces.md
          - reference/versions.md
          - reference/releases.md
          - reference/renames.md
          - reference/history.md
          - reference/tracing.md
      - Workflow definitions:
          - reference/workflow-functions.md
          - reference/workflow-files.md
          - reference/workflow-model.md
          - reference/workflow-recovery.md
      - Interfaces:
          - reference/cli.md
          - reference/cli-conventions.md
          - reference/input-files.md
          - reference/client.md
          - reference/client-conventions.md
          - reference/http.md
          - reference/typescript.md
          - reference/worker-contract.md
          - reference/dashboard.md
          - reference/errors.md
          - reference/causes.md
          - reference/metrics.md
          - reference/etcd.md
      - Nodes:
          - reference/configuration.md
          - reference/connections.md
          - reference/log-events.md
          - reference/limits.md
          - reference/request-limits.md
      - Measurements and test tools:
          - reference/how-coord-is-tested.md
          - reference/benchmark-results.md
          - reference/request-times.md
          - reference/chaos.md
          - reference/conformance.md
  - For contributors:
      - Recipes:
          - contributing/code-map.md
          - contributing/core-recipes.md
          - contributing/tool-recipes.md
          - contributing/testing.md
          - contributing/releasing.md
      - Profiles:
          - contributing/benchmark-scenarios.md
          - contributing/cpu-profile.md
          - contributing/memory.md
      - Internals:
          - internals/decisions.md
          - internals/layers.md
          - internals/tables.md
          - internals/lifecycle.md
          - internals/replication.md
          - internals/raft-safety.md
          - internals/pysyncobj-defects.md
          - internals/membership.md
          - internals/model.md
          - internals/storage.md
          - internals/replay.md
          - internals/sealing.md
          - internals/values.md
          - internals/history.md
          - internals/workspaces.md
          - internals/restore.md
          - internals/streams.md
          - internals/topics.md
          - internals/watches.md
          - internals/authentication.md
          - internals/simulator.md
          - internals/chaos.md
