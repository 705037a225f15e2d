# The governing Services are not headless, and the ConfigNodes' Service has only a port on which nothing listens.
{{- range $name, $port := dict "confignode" 80 "datanode" 6667 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-svc
  labels: { app: {{ $name }} }
spec:
  type: NodePort
  selector: { app: {{ $name }} }
  ports:
    - { name: rpc, port: {{ $port }}, targetPort: {{ $port }} }
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: jdbc-balancer
spec:
  type: LoadBalancer
  selector: { app: datanode }
  ports:
    - port: 6667
