# The sample application. Tests replace the name, the kind and the request rate.
apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME, namespace: shop}
spec:
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      volumes: [{name: state, emptyDir: {}}]
      containers:
      - name: app
        image: registry.example.com/checkout:v1
        env: [{name: REQUESTS_PER_SECOND, value: "RATE"}]
        ports: [{name: http, containerPort: 8080}]
        resources: {limits: {memory: 48Mi}}
        volumeMounts: [{name: state, mountPath: /state}]
        readinessProbe: {httpGet: {path: /ready, port: http}, periodSeconds: 5, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {name: NAME, namespace: shop}
spec:
  selector: {app: NAME}
  ports: [{name: http, port: 80, targetPort: http}]
