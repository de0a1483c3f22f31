kind: Deployment
replicas: 2
tag: v1
debug: true
mode: a
existingSecret: ""
