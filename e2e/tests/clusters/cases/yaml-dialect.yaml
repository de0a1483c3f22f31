# Input on which YAML parsers disagree. It must be read exactly as kubectl reads it.
---
apiVersion: example.com/v1
kind: Scalars
metadata: {name: scalars}
booleans: [y, N, yes, No, ON, off, True, FALSE, yEs, "on", 'no']
nulls: [~, null, Null, NULL, nUll, "null", ""]
integers: [0, -0, +1, 0644, -0644, 0o17, 0x1F, -0x1f, 0b101, 1_000, 089, 9223372036854775807, "0644"]
floats: [1.0, 1.10, .5, -.5, 1., 1e3, 1e+06, 1.5e-7, 1e30, 12345e6, 123456789012345678901234567890]
strings: [1.2.3, 1e999, 0x, 0x+1, +inf, nan, _1, ._1, ., +, 100m, 1Gi, 2001-01-01, é]
tags: [!!str 1, !!int "1", !!float 1, !!bool "yes", !!binary aGk=, !custom 1, ! 1]
block:
- =
- <<
- 12:30:45
- 2001-12-14T21:59:43.10Z
- http://example.com/#a
-
- !!str
- "\x41\u00e9\t\e\
  b"
- |+
  kept

- >-
  folded
    indented

  text
- |
  ---
  	tab
- |
- plain
  continued
keys: {80: a, 0x10: b, on: c, n: d, 1.5: e, "<<": f, "null": g}
duplicate: {a: 1}
duplicate: {b: 2}
tab:	value	# comment
unindented:
  flow: [
  a,
  b
]
  quoted: "a
b"
--- # comment
---
apiVersion: example.com/v1
kind: AllowList
metadata: {name: merges}
first: &first {a: 1, b: 1}
second: &second {b: 2, c: 2}
before: {<<: *first, a: 3}
after: {a: 3, <<: *first}
several: {<<: [*first, {}, *second]}
---
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: ConfigMap, metadata: {name: item}}
---
apiVersion: v1
kind: ConfigMapList
items:
- metadata: {name: untyped}
---
apiVersion: v1
kind: ConfigMapList
items:
---
{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name":"json"}}
