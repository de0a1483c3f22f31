apiVersion: v2
name: greeter
description: The chart from which helm.yaml is rendered
version: 1.0.0
