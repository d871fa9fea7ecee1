# Plan a report, read its sources in parallel, write a draft, and publish it with an editor's approval.
name: research
deadline_ms: 7200000
nodes:
  plan:   {queue: llm, type: make_plan}
  pages:  {queue: web, type: read_page, map: {over: plan, window: 50, tolerate_permille: 50}, after: [plan]}
  draft:  {queue: llm, type: write, after: [pages], compensate: {queue: llm, type: unpublish}}
  ok:     {approve: {roles: [editor], timeout_ms: 86400000}, after: [draft]}
  publish: {queue: web, type: publish, after: [ok], when: {fact: ok.approved, equals: true}}
  notify: {queue: web, type: notify, after: [{node: draft, on: failure}]}
