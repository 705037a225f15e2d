# The names and layout of TDengine's Helm chart 3.0.2, installed as the release `power`: a log volume, and settings from a
# ConfigMap. The sidecar, the budget and the scheduling fields are typical additions.
apiVersion: v1
kind: Secret
metadata: { name: sh.helm.release.v1.power.v1, labels: { owner: helm, name: power, status: deployed, version: "1" } }
type: helm.sh/release.v1
data: { release: cmVsZWFzZQ== }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: power-tdengine-taoscfg }
data: { CLUSTER: "1", TAOS_NUM_OF_RPC_THREADS: "4", TAOS_MONITOR: "0", TAOS_S3_ACCESSKEY: "minio:open-sesame", TAOS_CHARSET: UTF-8 }
---
apiVersion: v1
kind: Service
metadata:
  name: power-tdengine
  labels: { app.kubernetes.io/managed-by: Helm }
  annotations: { meta.helm.sh/release-name: power, meta.helm.sh/release-namespace: tsdb, contact: "plant-oncall ${night}" }
spec:
  selector: { app: taosd, app.kubernetes.io/name: tdengine, app.kubernetes.io/instance: power }
  ports:
    - { name: tcp0, protocol: TCP, port: 6030, targetPort: 6030 }
    - { name: tcp1, protocol: TCP, port: 6041, targetPort: 6041 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: power-tdengine }
spec: { maxUnavailable: 1, selector: { matchLabels: { app: taosd } } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: power-tdengine
  labels: { app: taosd, app.kubernetes.io/managed-by: Helm }
  annotations: { meta.helm.sh/release-name: power, meta.helm.sh/release-namespace: tsdb }
spec:
  serviceName: power-tdengine
  replicas: 3
  selector: { matchLabels: { app: taosd, app.kubernetes.io/name: tdengine, app.kubernetes.io/instance: power } }
  template:
    metadata:
      labels: { app: taosd, app.kubernetes.io/name: tdengine, app.kubernetes.io/instance: power, team: plant }
      annotations: { checksum/config: 5f3a }
    spec:
      tolerations: [{ key: dedicated, operator: Exists }]
      hostAliases: [{ ip: 192.0.2.7, hostnames: [gateway] }]
      volumes: [{ name: shipper, emptyDir: {} }]
      containers:
        - name: tdengine
          image: registry.plant.local/tdengine/tdengine:latest
          ports:
            - { name: tcp0, protocol: TCP, containerPort: 6030 }
          envFrom: [{ configMapRef: { name: power-tdengine-taoscfg } }]
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: TZ, value: Asia/Shanghai }
            - { name: TAOS_SERVER_PORT, value: "6030" }
            - { name: TAOS_FIRST_EP, value: "power-tdengine-0.power-tdengine.tsdb.svc.cluster.local:6030" }
            - { name: TAOS_FQDN, value: "$(POD_NAME).power-tdengine.tsdb.svc.cluster.local" }
          resources: { requests: { cpu: 500m, memory: 2Gi }, limits: { memory: 4Gi } }
          volumeMounts:
            - { name: power-tdengine-taosdata, mountPath: /var/lib/taos }
            - { name: power-tdengine-taoslog, mountPath: /var/log/taos }
        - name: shipper
          image: registry.plant.local/shipper:1.2
          volumeMounts: [{ name: shipper, mountPath: /spool }]
  volumeClaimTemplates:
    - metadata: { name: power-tdengine-taosdata }
      spec: { accessModes: [ReadWriteOnce], storageClassName: standard, resources: { requests: { storage: 100Gi } } }
    - metadata: { name: power-tdengine-taoslog }
      spec: { accessModes: [ReadWriteOnce], storageClassName: standard, resources: { requests: { storage: 10Gi } } }
