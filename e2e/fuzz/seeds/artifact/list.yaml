apiVersion: v1
kind: List
items:
- &a {apiVersion: v1, kind: A, 80: [0644, on, 1e3, !!binary YQ==]}
- <<: [*a]
  b: |
    text
---
{"kind": "B"}
