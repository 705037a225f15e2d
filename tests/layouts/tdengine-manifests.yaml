# The names and layout of TDengine's Kubernetes manual: a ClusterIP governing Service, and the data at the volume's root.
apiVersion: v1
kind: Service
metadata: { name: taosd, labels: { app: tdengine } }
spec:
  selector: { app: tdengine }
  ports:
    - { name: tcp6030, protocol: TCP, port: 6030, targetPort: 6030 }
    - { name: tcp6041, protocol: TCP, port: 6041, targetPort: tcp6041 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: tdengine, labels: { app: tdengine } }
spec:
  serviceName: taosd
  replicas: 3
  updateStrategy: { type: RollingUpdate }
  selector: { matchLabels: { app: tdengine } }
  template:
    metadata: { labels: { app: tdengine } }
    spec:
      terminationGracePeriodSeconds: 30
      containers:
        - name: tdengine
          image: tdengine/tdengine:3.3.6.6
          ports:
            - { name: tcp6030, protocol: TCP, containerPort: 6030 }
            - { name: tcp6041, protocol: TCP, containerPort: 6041 }
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: SERVICE_NAME, value: taosd }
            - { name: STS_NAME, value: tdengine }
            - { name: STS_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: TZ, value: Asia/Shanghai }
            - { name: TAOS_SERVER_PORT, value: "6030" }
            - { name: TAOS_FIRST_EP, value: "$(STS_NAME)-0.$(SERVICE_NAME).$(STS_NAMESPACE).svc.cluster.local:$(TAOS_SERVER_PORT)" }
            - { name: TAOS_FQDN, value: "$(POD_NAME).$(SERVICE_NAME).$(STS_NAMESPACE).svc.cluster.local" }
          volumeMounts:
            - { name: taosdata, mountPath: /var/lib/taos }
          readinessProbe: { exec: { command: [taos-check] } }
  volumeClaimTemplates:
    - metadata: { name: taosdata }
      spec: { accessModes: [ReadWriteOnce], storageClassName: standard, resources: { requests: { storage: 5Gi } } }
